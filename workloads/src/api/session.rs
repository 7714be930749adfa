//! Runs the experiments that `campaign` or `repetition` chooses, and the follow-up requests that they need.
//!
//! The parent module defines *space*, *trial*, *subject*, *twin*, *look*, *symbol* and *at rest*.
//!
//! The session feeds every event into the same [`Evidence`] that the checker builds later. Each subject and
//! each space at rest becomes a [`Task`]. The *assessment* of a task returns its [`Need`]s: the further twins
//! and looks that confirm or dismiss a difference. [`Session::catch_up`] makes those that are due, and
//! assesses again. A look that must wait for background work is timed by the [`CalmClock`].
//!
//! The *epoch* grows whenever a fault that can affect data changes. In a new epoch, the session waits until
//! the system answers, logs in again, and assesses all tasks anew.
//!
//! While the faults wait for a system that seems stuck, the time for experiments stands still, and the
//! session repeats a read and a write on each node. The monitor of progress judges their answers.

use super::Conditions;
use super::script::Clients;
use super::symbols::Answers;
use checkers::own_model::{
    Answer, Assessment, Evidence, Interruption, Need, Outline, Request, Role, Sent, Step, Wait, Write,
    last_writes, pairs, recovery, rest,
};
use history::{Event, Fault, NodeId, Rng, Time};
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

/// How long the session sleeps whenever it waits for something.
const POLL: Duration = Duration::from_millis(50);

/// The largest number of writes to the database that are failed for one request.
const MAX_WRITES: u32 = 40;

/// How long the final phase goes on. The harness allows a minute.
const FINAL_TIME: Duration = Duration::from_secs(50);

/// The largest number of experiments that are repeated after the last fault.
const MAX_REPEATED: usize = 20;

/// The largest number of experiments that are repeated right before the last fault.
const MAX_LAST_TRIALS: usize = 3;

/// How long a request outside the spaces is retried while the system may still be starting.
const STARTUP_TIME: Duration = Duration::from_secs(20);

/// How often a request is sent at most, if a rate limit refuses it.
const TRIES_UNDER_LIMIT: usize = 5;

/// How often a run waits in vain for the effect of a write on the reads.
const WAITS_IN_VAIN: u32 = 2;

/// An experiment, which any space can repeat. Without a pair, its space is compared at rest.
#[derive(Debug, Clone, Default)]
pub struct Trial {
    pub number: u32,
    pub setup: Vec<Step>,
    pub pair: Vec<Step>,
    pub reads: Vec<Step>,
}

/// A space whose assessment is not over.
struct Task {
    trial: Arc<Trial>,
    space: String,
    needs: Vec<Need>,
    /// The epoch of the faults in which the needs were determined.
    epoch: u32,
}

/// A space that is compared at rest, and the experiment that has filled it.
struct KeptSpace {
    space: String,
    trial: Arc<Trial>,
}

/// Sends the requests of experiments, and tracks the assessments that are not over.
pub struct Session {
    clients: Clients,
    pub conditions: Conditions,
    pub evidence: Evidence,
    /// How long servers have asked to wait, in all.
    pub rate_limited: Duration,
    /// The requests of the login, which are repeated in each new epoch.
    pub login: Vec<Step>,
    /// The number of the user's requests that create a space.
    pub setup_steps: usize,
    /// The spaces in which a read has just been refused for lack of a login.
    logged_out: BTreeSet<String>,
    /// The headers of all requests, with symbols. One is left out while its symbols have no values.
    pub headers: BTreeMap<String, String>,
    /// The names of the anomalies so far.
    pub found: BTreeSet<String>,
    /// Whether a space at rest is compared after each fault, and not only after the first that it meets.
    pub compares_after_each_fault: bool,
    tasks: VecDeque<Task>,
    kept: Vec<KeptSpace>,
    /// What the names of all spaces begin with.
    prefix: String,
    /// The number of spaces created so far.
    spaces: u32,
    begin: Time,
    /// The epoch of the last login.
    epoch: u32,
    /// How long the effect of each write takes after the status 202, as far as that was measured.
    pub background: BTreeMap<String, Duration>,
    /// Whether the reads show some writes only later, although these have no status 202.
    has_lagging_reads: bool,
    waits_in_vain: u32,
    /// The answer to the call that completed last, with any status, until `send` takes it.
    last_answer: Option<Answer>,
    /// A read that shows whether the system is back.
    probe: Option<Sent>,
    /// The first write that has succeeded. It needs no earlier write, so a new space can repeat it.
    first_write: Option<Step>,
    /// Whether a read has succeeded, and was then sent to each node.
    has_met_nodes: bool,
    /// How long the faults had waited when the nodes were last probed for that reason.
    probed_delay: Duration,
    clock: CalmClock,
    /// The time on `clock` of the last write or settled look of each space.
    last_activity: BTreeMap<String, Duration>,
    /// The time on `clock` at which the last fault has ended.
    repaired: Duration,
}

/// Counts the time in which no fault has delayed background work.
#[derive(Default)]
struct CalmClock {
    /// The calm time so far.
    time: Duration,
    /// The instant up to which time has been counted, or is to be skipped. It may be in the future.
    counted_until: Time,
    /// Whether a fault of the kind `request` is in force, which stops the clock.
    is_delayed: bool,
}

impl CalmClock {
    fn advance(&mut self, now: Time) {
        if !self.is_delayed && now > self.counted_until {
            self.time += now.since(self.counted_until);
        }
        self.counted_until = self.counted_until.max(now);
    }

    fn observe(&mut self, now: Time, fault: &Fault) {
        if let Some(length) = strike_length(fault) {
            self.counted_until = self.counted_until.max(now + length);
        } else if fault.kind() == history::FaultKind::Request {
            self.is_delayed = !fault.is_repair();
        }
    }
}

/// Returns the duration in an option such as `for=300ms`, if the fault is the hit of a strike: a fault that
/// waits until a thread reaches a given place in its program.
fn strike_length(fault: &Fault) -> Option<Duration> {
    let Fault::Hold { hit: Some(hit), .. } = fault else { return None };
    let length = hit.strike.split([':', '@']).find_map(|option| option.strip_prefix("for="))?;

    let number = length.trim_end_matches(char::is_alphabetic).parse().unwrap_or(0.0);
    let seconds = match length.trim_start_matches(|letter: char| !letter.is_alphabetic()) {
        "ns" => number / 1e9,
        "us" | "µs" => number / 1e6,
        "ms" => number / 1e3,
        "m" => number * 60.0,
        _ => number,
    };
    Some(Duration::try_from_secs_f64(seconds).unwrap_or_default())
}

impl Session {
    pub fn new(clients: Clients, conditions: Conditions, rng: &Rng) -> Session {
        let begin = clients.state().now;
        Session {
            clients,
            conditions,
            evidence: Evidence::default(),
            rate_limited: Duration::ZERO,
            login: Vec::new(),
            setup_steps: 0,
            logged_out: BTreeSet::new(),
            headers: BTreeMap::new(),
            found: BTreeSet::new(),
            compares_after_each_fault: false,
            tasks: VecDeque::new(),
            kept: Vec::new(),
            // With one more letter, the name of a space can end a UUID.
            prefix: format!("f{:05x}", rng.split("spaces").below(1 << 20)),
            spaces: 0,
            begin,
            epoch: 0,
            background: BTreeMap::new(),
            has_lagging_reads: false,
            waits_in_vain: 0,
            last_answer: None,
            probe: None,
            first_write: None,
            has_met_nodes: false,
            probed_delay: Duration::ZERO,
            clock: CalmClock::default(),
            last_activity: BTreeMap::new(),
            repaired: Duration::ZERO,
        }
    }

    pub fn now(&self) -> Time {
        self.clients.state().now
    }

    /// Returns whether pairs can overlap.
    pub fn is_concurrent(&self) -> bool {
        self.clients.state().workers > 1
    }

    /// Returns which share of the time for new experiments is over. The last ones must settle before a fault
    /// at the end.
    pub fn progress(&self) -> f64 {
        let Conditions { time_limit, settle, .. } = self.conditions;
        let time = time_limit.saturating_sub(2 * settle).max(time_limit / 4);
        if self.is_final() { 1.0 } else { self.elapsed().div_duration_f64(time) }
    }

    /// Returns the time since the beginning, without that in which the faults have waited for the system.
    fn elapsed(&self) -> Duration {
        let state = self.clients.state();
        state.now.since(self.begin).saturating_sub(state.delay)
    }

    /// Returns whether the faults have waited for the system since its nodes were last probed.
    fn is_awaited(&self) -> bool {
        self.clients.state().delay > self.probed_delay
    }

    /// Returns whether the time of the final phase is used up.
    fn is_over(&self) -> bool {
        let state = self.clients.state();
        state.finale.is_some_and(|begin| state.now > begin + FINAL_TIME)
    }

    pub fn end_main_phase(&self) {
        self.clients.state().ends_main = true;
    }

    /// Returns the name that `${space}` has in requests which belong to no space.
    pub fn common_space(&self) -> String {
        format!("{}00000", self.prefix)
    }

    /// Returns the name of a space that has not been used yet.
    pub fn new_space(&mut self) -> String {
        self.spaces += 1;
        format!("{}{:05x}", self.prefix, self.spaces)
    }

    /// Returns the node for the request with this index in a pair. The second request goes to the second
    /// node, which may be another replica of an application.
    fn node(&self, index_in_pair: usize) -> NodeId {
        let nodes = &self.clients.state().nodes;
        nodes[index_in_pair % nodes.len()]
    }

    /// Feeds the events since the last call into the evidence and the clock.
    fn follow_events(&mut self) {
        let now = self.now();
        let epoch = self.evidence.epoch;
        self.clock.advance(now);
        let events = std::mem::take(&mut self.clients.state().events);
        for event in events {
            self.evidence.observe(&event);
            match event {
                Event::Complete { outcome, .. } => {
                    self.last_answer = Answer::of_any_status(&outcome);
                    if let Some(time) = self.last_answer.as_ref().and_then(Answer::retry_after) {
                        self.rate_limited += time;
                        self.clients.hold(time);
                    }
                }
                Event::Inject(fault) => self.clock.observe(now, &fault),
                _ => {}
            }
        }
        if epoch != self.evidence.epoch {
            self.repaired = self.clock.time;
        }
    }

    pub async fn pause(&mut self) {
        self.clients.sleep(POLL).await;
        self.follow_events();
    }

    /// Records an outline of the workload in the history, where the checker finds it.
    pub async fn announce(&mut self, outline: Outline) {
        self.clients.call(vec![(self.node(0), outline.call())], Duration::ZERO).await;
        self.follow_events();
    }

    /// Fills in the symbols of a step. An id that this space lacks becomes `null`.
    fn request(&self, space: &str, trial: u32, step: &Step, role: Role) -> Request {
        let known = self.evidence.spaces.get(space);
        let setup = known.into_iter().flat_map(|space| &space.setup);
        let earlier = self.evidence.logins.values().chain(setup);
        let answers: Vec<&Write> = earlier.filter(|write| write.answer.is_success()).collect();

        // A new login changes the headers and cookies, but not the ids of the data.
        let mut credentials = answers.clone();
        let logins = known.into_iter().flat_map(|space| &space.logins);
        credentials.extend(logins.filter(|login| login.answer.is_success()));

        let is_first_login = role == Role::Login && known.is_none();
        let common = if is_first_login { &BTreeMap::new() } else { &self.headers };
        let credentials = Answers { space, all: credentials };
        let sent = Answers { space, all: answers }.request(&step.text, common, &credentials);
        Request { sent, role, space: space.to_owned(), step: step.clone(), trial, ..Request::default() }
    }

    /// Sends a request and waits for its answer. If there is none, pauses and returns `None`.
    async fn send(&mut self, node: NodeId, request: Request) -> Option<Answer> {
        for _ in 0..if request.role == Role::Subject { 1 } else { TRIES_UNDER_LIMIT } {
            self.clients.call(vec![(node, request.call())], Duration::ZERO).await;
            self.follow_events();
            if !self.last_answer.as_ref().is_some_and(Answer::is_limited) {
                break;
            }
        }
        let answer = self.last_answer.take().filter(Answer::is_of_system);
        if request.is_write() && answer.as_ref().is_some_and(Answer::is_success) {
            self.first_write.get_or_insert_with(|| request.step.clone());
        }

        if matches!(request.role, Role::Setup | Role::Twin) && answer.as_ref().is_some_and(Answer::is_queued)
        {
            let time = self.background.get(&request.step.operation).copied();
            self.clients.sleep(time.unwrap_or(self.conditions.settle)).await;
            self.follow_events();
        }
        if !matches!(request.role, Role::Read { wait: Wait::None, .. }) {
            self.last_activity.insert(request.space, self.clock.time);
        }
        if answer.is_none() {
            self.pause().await;
        }
        answer
    }

    /// Measures how long a write, which has just got the status 202, takes until the reads of its space stay
    /// the same. Later requests of this write wait twice as long, in place of `settle`.
    pub async fn measure_background(&mut self, operation: &str, space: &str, trial: &Trial) {
        let settle = self.conditions.settle;
        let begin = self.now();
        let mut seen = Vec::new();
        for divisor in [32, 16, 8, 4, 2, 1] {
            self.clients.sleep((begin + settle / divisor).since(self.now())).await;
            let time = self.now().since(begin);
            seen.push((time, self.read(space, trial).await));
        }

        let last = seen.last().and_then(|(_, answers)| answers.clone());
        let same = seen.iter().rev().take_while(|(_, answers)| answers.is_some() && *answers == last);
        let time = same.last().map_or(settle, |(time, _)| settle.min(2 * *time));
        self.background.insert(operation.to_owned(), time);
    }

    /// Reads a space again and again, until it shows its last write or the time `settle` is over.
    pub async fn await_effect(&mut self, space: &str, trial: &Trial) {
        if self.waits_in_vain >= WAITS_IN_VAIN || self.conditions.speaks_redis {
            return;
        }
        let begin = self.now();
        for divisor in [16, 4, 2, 1] {
            self.clients.sleep((begin + self.conditions.settle / divisor).since(self.now())).await;
            if self.read(space, trial).await.is_none() {
                return;
            }
            if self
                .evidence
                .spaces
                .get(space)
                .is_some_and(|space| !self.evidence.last_changes(space).is_empty())
            {
                self.has_lagging_reads = true;
                return;
            }
        }
        self.waits_in_vain += 1;
    }

    /// Makes a request that belongs to no space. It is repeated for a while, since the system may still be
    /// starting.
    pub async fn ask(&mut self, step: &Step, role: Role) -> Result<Answer, String> {
        let end = self.now() + STARTUP_TIME;
        let space = self.common_space();
        loop {
            let may_be_starting = match self.send(self.node(0), self.request(&space, 0, step, role)).await {
                Some(answer) if answer.is_success() => return Ok(answer),
                Some(answer) => answer.status >= 500,
                None => true,
            };
            if !may_be_starting || self.now() >= end {
                return Err(self.why_refused(step));
            }
            self.pause().await;
        }
    }

    pub fn why_refused(&self, Step { operation, .. }: &Step) -> String {
        let refusal = self.evidence.counts.get(operation).map_or("", |counts| &counts.last_refusal);
        let excerpt: String = refusal.replace('\n', " ").chars().take(300).collect();
        format!("{operation} has failed: {excerpt}")
    }

    /// Makes a write in a space. `index_in_pair` is `None` for a write of the setup, and else for a twin.
    /// `is_drawn` says that the step is newly generated, and no repetition.
    pub async fn write(
        &mut self,
        space: &str,
        trial: u32,
        step: &Step,
        index_in_pair: Option<usize>,
        is_drawn: bool,
    ) -> Option<Answer> {
        let role = if index_in_pair.is_some() { Role::Twin } else { Role::Setup };
        let request = self.request(space, trial, step, role);
        self.send(self.node(index_in_pair.unwrap_or(0)), Request { is_drawn, ..request }).await
    }

    /// Reads a space at once. Returns the answers; `None` if a read has none.
    pub async fn read(&mut self, space: &str, trial: &Trial) -> Option<Vec<Answer>> {
        self.look(space, trial, self.node(0), Wait::None).await
    }

    /// Makes all reads of a trial in a space, and returns their answers. Returns `None` if a read has no
    /// answer, or if the epoch changes. `wait` only labels the reads: the caller has waited.
    async fn look(&mut self, space: &str, trial: &Trial, node: NodeId, wait: Wait) -> Option<Vec<Answer>> {
        let role = Role::Read {
            of: trial.reads.len() as u32,
            wait,
            is_at_rest: trial.pair.is_empty() && wait != Wait::None,
        };
        let mut answers = Vec::new();
        let epoch = self.evidence.epoch;
        for (id, step) in (0..).zip(&trial.reads) {
            let request = self.request(space, trial.number, &Step { id, ..step.clone() }, role);
            let sent = request.sent.clone();
            self.probe.get_or_insert_with(|| sent.clone());
            let answer = self.send(node, request).await?;
            // Only a node that has served can be told from a follower when it refuses all requests later.
            if answer.is_success() && !std::mem::replace(&mut self.has_met_nodes, true) {
                let nodes = self.clients.state().nodes.clone();
                for other in nodes.into_iter().filter(|other| *other != node) {
                    self.repeat_read(other, sent.clone()).await;
                }
            }
            // A space that has settled gets no more writes, so this read keeps succeeding.
            if wait != Wait::None && answer.is_success() {
                self.probe = Some(sent);
            }
            if epoch != self.evidence.epoch {
                return None;
            }
            let known = self.evidence.spaces.get(space);
            if known.is_some_and(|space| space.is_logged_out(step, &answer)) {
                self.logged_out.insert(space.to_owned());
            }
            answers.push(answer);
        }
        Some(answers)
    }

    /// Makes a look. If the session of its space has ended, it logs in again and repeats the look.
    async fn look_logged_in(&mut self, task: &Task, node: NodeId, wait: Wait) -> Option<Vec<Answer>> {
        let answers = self.look(&task.space, &task.trial, node, wait).await?;
        if !self.logged_out.remove(&task.space) {
            return Some(answers);
        }
        let Some(login) = self.login_of(&task.space) else { return Some(answers) };

        self.send(node, self.request(&task.space, task.trial.number, &login, Role::Login)).await?;
        let answers = self.look(&task.space, &task.trial, node, wait).await;
        self.logged_out.remove(&task.space);
        answers
    }

    /// Returns the last step of the user's `setup` whose answer has a cookie, or a value for a header.
    fn login_of(&self, space: &str) -> Option<Step> {
        let setup = self.evidence.spaces.get(space)?.setup.iter().take(self.setup_steps);
        let login = setup.rev().find(|write| {
            let symbol = format!("${{{}/", write.step.id);
            write.answer.cookie.is_some() || self.headers.values().any(|value| value.contains(&symbol))
        });
        login.map(|write| write.step.clone())
    }

    /// Returns a new space that has had the setup of a trial.
    pub async fn prepare(&mut self, trial: &Trial) -> Option<String> {
        let space = self.new_space();
        for step in &trial.setup {
            self.write(&space, trial.number, step, None, false).await?;
        }
        Some(space)
    }

    /// Sends the pair of a trial to a new subject: the request with the index `first` (modulo the length
    /// of the pair), and the other one `gap` later. `wait` precedes the first look at the subject, unless the
    /// status 202 announces background work, or reads lag.
    pub async fn race(&mut self, trial: &Arc<Trial>, first: usize, gap: Duration, wait: Wait) {
        let Some(space) = self.prepare(trial).await else { return };
        let mut calls = Vec::new();
        for (index_in_pair, step) in trial.pair.iter().enumerate() {
            let request = self.request(&space, trial.number, step, Role::Subject);
            calls.push((self.node(index_in_pair), request.call()));
        }
        calls.rotate_left(first % trial.pair.len());
        self.clients.call(calls, gap).await;
        self.follow_events();
        let mut pair = self.evidence.spaces.get(&space).into_iter().flat_map(|space| &space.pair);
        let has_background_work = self.has_lagging_reads || pair.any(|write| write.answer.is_queued());
        self.add_subject(trial, space, if has_background_work { Wait::Settled } else { wait });
    }

    /// Sends the one request of a trial to new subjects, and fails another of its writes to the database each
    /// time. It stops at the progress `until`.
    pub async fn interrupt(&mut self, trial: &Arc<Trial>, until: f64) {
        for failure in
            (1..=MAX_WRITES).flat_map(|nth| [Interruption::Lose(nth), Interruption::LoseReply(nth)])
        {
            let Some(space) = self.prepare(trial).await else { return };
            if self.progress() >= until {
                return;
            }

            // The failure is not meant for the background work of the setup.
            self.pause().await;
            self.clients.call(vec![(self.node(0), failure.call())], Duration::ZERO).await;
            self.pause().await;

            let request = self.request(&space, trial.number, &trial.pair[0], Role::Subject);
            self.send(self.node(0), Request { is_interrupted: true, ..request }).await;
            self.clients.call(vec![(self.node(0), Interruption::Repair.call())], Duration::ZERO).await;
            while self.evidence.is_interrupting() && !self.is_over() {
                self.pause().await;
            }

            // If no write to the database was failed, higher numbers will not be reached either.
            if self.evidence.spaces[&space].failure.is_none() {
                return;
            }
            // A pool may hand out the broken connection once more.
            self.send_probe().await;
            self.add_subject(trial, space, Wait::None);
        }
    }

    /// Schedules the assessment of a subject. It begins with a look after this wait.
    fn add_subject(&mut self, trial: &Arc<Trial>, space: String, wait: Wait) {
        self.last_activity.insert(space.clone(), self.clock.time);
        let needs = vec![Need::Look { space: space.clone(), node: self.node(0), wait }];
        self.tasks.push_back(Task { trial: Arc::clone(trial), space, needs, epoch: self.evidence.epoch });
    }

    /// Schedules the comparison of a space at rest.
    pub fn keep(&mut self, space: String, trial: Arc<Trial>) {
        if !trial.reads.is_empty() {
            self.kept.push(KeptSpace { space: space.clone(), trial: Arc::clone(&trial) });
            let mut task = Task { trial, space, needs: Vec::new(), epoch: 0 };
            self.assess(&mut task);
            self.tasks.push_back(task);
        }
    }

    /// Determines which further requests a task needs, and records its anomaly if it has one.
    fn assess(&mut self, task: &mut Task) {
        task.epoch = self.evidence.epoch;
        task.needs = Vec::new();
        let Some(space) = self.evidence.spaces.get(&task.space) else { return };
        if self.evidence.outline.last_spaces.iter().flatten().any(|name| *name == task.space) {
            task.needs = last_writes::needs(&self.evidence, space);
            return;
        }
        if task.trial.pair.is_empty() {
            task.needs = rest::needs(&self.evidence, space, &self.clients.state().nodes);
            return;
        }
        match pairs::assess(&self.evidence, space) {
            // An anomaly that was already found is not worth further requests.
            Assessment::Open(_, Some(suspected)) if self.found.contains(&suspected) => {}
            Assessment::Open(needs, _) => task.needs = needs,
            Assessment::Differs(anomaly) => {
                self.found.insert(anomaly.name);
            }
            _ => {}
        }
    }

    /// Returns whether a need can be satisfied now. A look waits for calm time after the later of the last
    /// activity in its space and the last fault.
    fn is_due(&self, need: &Need) -> bool {
        let Need::Look { space, wait, .. } = need else { return true };
        let pause = match wait {
            Wait::None => Duration::ZERO,
            Wait::Settled => self.conditions.settle,
            Wait::Again => self.conditions.settle / 2,
            Wait::Long => self.conditions.settle * 4,
        };
        let last_activity = self.last_activity.get(space).copied().unwrap_or_default();
        self.clock.time >= last_activity.max(self.repaired) + pause
    }

    /// Makes the look or the twin that a task needs. Returns `None` if that was cut short.
    async fn satisfy(&mut self, task: &Task, need: &Need) -> Option<Vec<Answer>> {
        match need {
            Need::Look { space, node, wait } if *space == task.space => {
                self.look_logged_in(task, *node, *wait).await
            }
            Need::Look { space, node, wait } => self.look(space, &task.trial, *node, *wait).await,
            Need::Twin(order) => {
                let space = self.prepare(&task.trial).await?;
                // `order` has indexes into the pair as the subject got it, which `race` may have rotated.
                for index in order {
                    let step = self.evidence.spaces[&task.space].pair[*index].step.clone();
                    let index_in_pair = task.trial.pair.iter().position(|original| original.id == step.id);
                    self.write(&space, task.trial.number, &step, index_in_pair, false).await?;
                }
                self.read(&space, &task.trial).await
            }
        }
    }

    /// Waits until no fault is in force and the system answers, and then logs in again.
    async fn await_calm(&mut self) {
        self.probe_if_awaited().await;
        while (!self.evidence.is_calm() || self.epoch != self.evidence.epoch) && !self.is_over() {
            self.pause().await;
            self.probe_if_awaited().await;
            if self.send_probe().await && self.evidence.is_calm() {
                self.epoch = self.evidence.epoch;
                self.repaired = self.clock.time;
                for step in self.login.clone() {
                    // A registration fails the second time.
                    let _refused = self.ask(&step, Role::Login).await;
                }
            }
        }
    }

    /// Repeats the latest successful read of a settled space, or else the first read of the run. Returns
    /// whether the system has answered; `true` if there has been no read yet.
    async fn send_probe(&mut self) -> bool {
        let Some(sent) = self.probe.clone() else { return true };
        self.repeat_read(self.node(0), sent).await
    }

    /// Repeats a read outside of any look. Returns whether the system has answered.
    async fn repeat_read(&mut self, node: NodeId, sent: Sent) -> bool {
        let request = Request {
            sent,
            step: Step { operation: "probe".to_owned(), ..Step::default() },
            ..Request::default()
        };
        self.send(node, request).await.is_some()
    }

    /// Repeats a read and a write on each node if the faults wait for the system. Each write gets a new space
    /// that belongs to no trial.
    async fn probe_if_awaited(&mut self) {
        if !self.is_awaited() {
            return;
        }
        self.probed_delay = self.clients.state().delay;
        let nodes = self.clients.state().nodes.clone();
        for node in nodes {
            if let Some(sent) = self.probe.clone() {
                self.repeat_read(node, sent).await;
            }
            if let Some(step) = self.first_write.clone() {
                let space = self.new_space();
                self.send(node, self.request(&space, 0, &step, Role::Setup)).await;
            }
        }
    }

    /// Makes the requests that are due. Returns whether some tasks still have work pending.
    pub async fn catch_up(&mut self) -> bool {
        self.await_calm().await;
        for mut task in std::mem::take(&mut self.tasks) {
            if task.epoch != self.evidence.epoch {
                self.assess(&mut task);
            }
            let mut goes_on = true;
            while goes_on && task.needs.iter().any(|need| self.is_due(need)) {
                goes_on = self.satisfy_due_needs(&task).await;
                self.assess(&mut task);
            }

            if !task.needs.is_empty() || self.awaits_fault(&task) {
                self.tasks.push_back(task);
            }
        }
        self.tasks.iter().any(|task| !task.needs.is_empty() || task.epoch != self.evidence.epoch)
    }

    /// Makes the requests of a task that are due now. Returns `false` if a fault, the end of the run, a wait
    /// for the system or a missing answer has stopped them.
    async fn satisfy_due_needs(&mut self, task: &Task) -> bool {
        let due: Vec<_> = task.needs.iter().filter(|need| self.is_due(need)).collect();
        for need in due {
            if self.epoch != self.evidence.epoch || self.is_over() || self.is_awaited() {
                return false;
            }
            if self.satisfy(task, need).await.is_none() {
                return false;
            }
        }
        true
    }

    /// Returns whether the space of a task is at rest, and must be compared again after the next fault.
    fn awaits_fault(&self, task: &Task) -> bool {
        let Some(space) = self.evidence.spaces.get(&task.space) else { return false };
        let awaits_later_fault = self.compares_after_each_fault && !space.is_spoiled;
        task.trial.pair.is_empty() && (awaits_later_fault || rest::awaits_fault(&self.evidence, space))
    }

    /// Waits until all assessments so far are over, or for the next fault.
    pub async fn settle(&mut self) {
        let epoch = self.evidence.epoch;
        while self.catch_up().await && epoch == self.evidence.epoch && self.progress() < 1.0 {
            self.pause().await;
        }
    }

    /// Ends all assessments, or records why the workload cannot go on.
    pub async fn finish(&mut self, error: Option<String>) {
        if error.is_some() {
            return self.announce(Outline { error, ..Outline::default() }).await;
        }

        // A last look shows the fields that the writes of other spaces change. Keys of Redis share nothing.
        let node = self.node(0);
        if !self.conditions.speaks_redis {
            for task in self.tasks.iter_mut().filter(|task| task.needs.is_empty()) {
                task.needs.push(Need::Look { space: task.space.clone(), node, wait: Wait::Again });
            }
        }

        if let Some(after) = self.conditions.last_writes {
            self.work_until(after).await;
            self.make_last_writes().await;
        }

        let mut has_repeated = false;
        loop {
            let is_final = self.is_final();
            // New writes come before the last looks, because they may overwrite old data.
            if is_final && !has_repeated {
                has_repeated = true;
                self.await_calm().await;
                if self.evidence.epoch > 0 && self.epoch == self.evidence.epoch {
                    self.show_recovery().await;
                }
            }
            let has_pending = self.catch_up().await;
            if (is_final && !has_pending) || self.is_over() {
                break;
            }
            self.pause().await;
        }
        self.send_probe().await;
    }

    fn is_final(&self) -> bool {
        self.clients.state().finale.is_some()
    }

    /// Goes on with the assessments until the time limit, and then repeats experiments until `end`. These
    /// are not compared: they only give the faults of that time something to act on.
    async fn work_until(&mut self, end: Duration) {
        let end_of_assessments = end.min(self.conditions.time_limit);
        while self.elapsed() < end_of_assessments && !self.is_final() {
            self.catch_up().await;
            self.pause().await;
        }

        let trials = self.covering_trials();
        let mut turns = trials.iter().cycle();
        while self.elapsed() < end && !self.is_final() {
            self.probe_if_awaited().await;
            if let Some(trial) = turns.next() {
                self.prepare(trial).await;
            }
            self.pause().await;
        }
    }

    /// Repeats experiments in new spaces, and then announces these, which sets off the last fault.
    /// [`last_writes`] explains how they are compared.
    async fn make_last_writes(&mut self) {
        self.await_calm().await;
        if self.is_final() {
            return;
        }

        let mut trials = self.covering_trials();
        trials.truncate(MAX_LAST_TRIALS);
        let mut written = Vec::new();
        for trial in &trials {
            if let Some(space) = self.prepare(trial).await {
                self.read(&space, trial).await;
                written.push((space, trial));
            }
        }
        // Reads take time, so one more space gets none. Redis has no such space, because the same commands
        // may leave other data in each.
        if !self.conditions.speaks_redis
            && let Some(trial) = trials.last()
            && let Some(space) = self.prepare(trial).await
        {
            written.push((space, trial));
        }

        let last_spaces = Some(written.iter().map(|(space, _)| space.clone()).collect());
        for (space, trial) in written {
            let epoch = self.evidence.epoch;
            self.tasks.push_back(Task { trial: Arc::clone(trial), space, needs: Vec::new(), epoch });
        }
        self.clients.hurry();
        self.announce(Outline { last_spaces, ..self.evidence.outline.clone() }).await;
    }

    /// Returns some of the experiments at rest, which together have each write that succeeded in one.
    fn covering_trials(&self) -> Vec<Arc<Trial>> {
        let mut covered = BTreeSet::new();
        let mut trials = Vec::new();
        for KeptSpace { space, trial } in &self.kept {
            let Some(space) = self.evidence.spaces.get(space) else { continue };
            let successes = space.setup.iter().filter(|write| write.answer.is_success());
            let operations: BTreeSet<&String> = successes.map(|write| &write.step.operation).collect();
            if space.is_kept() && !operations.is_subset(&covered) && trials.len() < MAX_REPEATED {
                covered.extend(operations);
                trials.push(Arc::clone(trial));
            }
        }
        trials
    }

    /// Repeats experiments from before the last fault.
    async fn show_recovery(&mut self) {
        let mut trials = self.covering_trials();
        // It takes two new spaces to show that a field counts the data of all.
        if let [only] = &trials[..] {
            trials.push(Arc::clone(only));
        }

        // After a failover, another node may be the one that accepts writes.
        let nodes = self.clients.state().nodes.clone();
        for node in nodes {
            if self.repeat_all(&trials, node).await || self.is_over() {
                return;
            }
        }
    }

    /// Repeats experiments on a node, each in a new space. Returns whether one has its earlier result.
    async fn repeat_all(&mut self, trials: &[Arc<Trial>], node: NodeId) -> bool {
        let mut repeated = Vec::new();
        for trial in trials {
            let space = self.new_space();
            let mut is_answered = true;
            for step in &trial.setup {
                let request = self.request(&space, trial.number, step, Role::Setup);
                if self.send(node, request).await.is_none() {
                    is_answered = false;
                    break;
                }
            }
            if is_answered {
                repeated.push((space, trial));
            }
            if self.is_over() {
                break;
            }
        }

        for pause in [Duration::ZERO, self.conditions.settle] {
            self.clients.sleep(pause).await;
            let mut has_agreed = false;
            for (space, trial) in &repeated {
                self.look(space, trial, node, Wait::None).await;
                let space = self.evidence.spaces.get(space);
                has_agreed |= space.is_some_and(|space| recovery::agrees(&self.evidence, space));
            }
            if has_agreed {
                return true;
            }
        }
        false
    }
}
