//! Chooses the experiments of a run. The parent module defines *space*, *trial*, *subject* and *twin*.
//!
//! 1. A *survey* makes serial writes in one space and reads it after each. That shows the *footprint* of a
//!    write, which is the reads and fields that it changes, and its *recipe*, the writes that it needs first.
//! 2. If a database is configured, each write is repeated while its writes to the database fail one by one.
//! 3. For the rest of the run, *pairs* are raced: first each write against itself and against the other
//!    writes of its object, then also against the writes whose footprints overlap with its own. A first twin
//!    finds two concrete requests, which subjects then get concurrently. Further surveys are mixed in.
//!
//! Redis executes one command at a time, so there the run only fills spaces and compares them at rest.
//! Throughout this file, a write is identified by its index in `Templates::writes`.

use super::draw::{Drawer, Drawn, Scene, Variation};
use super::ids::Made;
use super::operation::{CURRENT_TAG, Described, Operation};
use super::session::{Session, Trial};
use super::templates::Templates;
use super::{ApiWorkload, objects, openapi, redis_commands};
use checkers::own_model::values::ETAG;
use checkers::own_model::{Answer, Outline, Progress, Role, Step, Wait};
use history::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The number of writes of a survey.
const SURVEY_WRITES: usize = 16;

/// The number of pairs between two later surveys.
const PAIRS_PER_SURVEY: u32 = 30;

/// The share of a run after which no more faults are injected into writes to the database.
const END_OF_INTERRUPTIONS: f64 = 0.7;

/// How often a write is drawn at most, if the system refuses it.
const TRIES: usize = 3;

/// The length at which a write and its prerequisites get no further prerequisite.
const MAX_PREREQUISITES: usize = 8;

/// How many levels of recipes within recipes are followed.
const MAX_RECIPE_DEPTH: usize = 3;

/// The share of a run that the first surveys may take.
const END_OF_FIRST_SURVEYS: f64 = 0.3;

/// The share of a run that they may take while some write was never tried.
const END_OF_SURVEYS_FOR_ALL: f64 = 0.6;

/// The number of refusals of a write after which a survey no longer reads whether a refusal has an effect.
const OBSERVED_REFUSALS: u32 = 2;

/// The number of tries after which a write that has never succeeded gets no additional surveys.
const PATIENCE: u32 = 12;

/// The most times that a refused write is repeated because it seemed to change a read.
const MAX_SUSPICIONS: u32 = 3;

/// The state of the search for experiments.
struct Campaign<'s> {
    session: &'s mut Session,
    templates: Templates,
    drawer: Drawer,
    /// The answers to the login.
    scene: Scene,
    /// What is known of each write.
    knowledge: Vec<Knowledge>,
    /// The different writes that can meet in one object.
    of_one_object: Vec<[usize; 2]>,
    /// How long the first round of each pair has taken so far, in all.
    time_of_first_rounds: Duration,
    /// How often each pair of writes was tried.
    tried: BTreeMap<[usize; 2], u32>,
    /// The number of trials so far, which is also the number of the latest one.
    trials: u32,
    /// Why the setup has failed, unless it has ever succeeded.
    setup_error: Option<String>,
    has_set_up: bool,
}

/// What the run has shown about one write.
#[derive(Clone, Default)]
struct Knowledge {
    tries: u32,
    successes: u32,
    /// How often no request could be generated, for lack of an id.
    without_id: u32,
    /// The fewest earlier writes after which this write has changed a read.
    recipe: Option<Vec<usize>>,
    /// How often this write was refused, but seemed to change a read.
    suspicions: u32,
}

impl Knowledge {
    /// Returns how much the write has been used. A success counts more once its effect has been seen.
    fn uses(&self) -> f64 {
        let weight_of_success = if self.recipe.is_some() { 1.0 } else { 0.5 };
        1.0 + f64::from(self.successes) * weight_of_success + f64::from(self.tries + self.without_id) / 3.0
    }

    /// Returns whether further surveys may yet make the write succeed.
    fn is_pending(&self) -> bool {
        self.successes == 0 && self.tries + 3 * self.without_id < PATIENCE
    }
}

/// A write of a survey that has changed a read.
struct Effect {
    write: usize,
    /// The id of the step that has made the write.
    step: u32,
    /// Each read that has changed, with the changed field.
    changes: BTreeSet<(String, String)>,
}

/// A pair of writes that could be tried next.
struct Candidate {
    pair: [usize; 2],
    /// How often the pair was tried, relative to how promising it is.
    load: f64,
}

fn least_loaded(candidates: Vec<Candidate>) -> Option<Candidate> {
    candidates.into_iter().min_by(|a, b| a.load.total_cmp(&b.load))
}

/// A space in which new requests are drawn and sent one at a time. They are recorded as a trial, which other
/// spaces can repeat.
struct Episode {
    space: String,
    trial: Trial,
    scene: Scene,
    /// Whether the episode cannot go on: a request had no answer, the setup failed, or a fault interrupted
    /// the reads.
    is_broken: bool,
}

/// Collects the operations, logs in, and runs experiments until the time for them is over.
pub async fn run(
    session: &mut Session,
    options: ApiWorkload,
    mut templates: Templates,
    described: Option<Described>,
    rng: Rng,
) -> Result<(), String> {
    let described = match described {
        Some(described) => described,
        None => fetch_description(session, &options).await?,
    };
    add_described(&mut templates.writes, described.writes);
    add_described(&mut templates.reads, described.reads);
    templates.writes.retain(|write| templates.reads.iter().all(|read| read.name != write.name));

    let writes = names(&templates.writes);
    let reads = names(&templates.reads);
    if writes.is_empty() || reads.is_empty() {
        return Err(format!(
            "`include` leaves {} writes and {} reads, but both are needed",
            writes.len(),
            reads.len()
        ));
    }

    let creators = [names(&templates.setup), writes.clone()].concat();
    for operations in [&mut templates.writes, &mut templates.reads] {
        objects::find_sources(operations, &creators);
    }

    let outline = Outline {
        ignore: ignored(session, &options),
        skipped: described.skipped,
        reads,
        writes,
        ..Outline::default()
    };
    let has_database = options.database.is_some();
    let drawer =
        Drawer::new(options, &described.base, &[&templates.setup[..], &templates.writes].concat(), rng);
    let mut campaign = Campaign {
        session,
        of_one_object: objects::pairs(&templates.writes),
        time_of_first_rounds: Duration::ZERO,
        templates,
        drawer,
        scene: Scene::default(),
        knowledge: vec![Knowledge::default(); outline.writes.len()],
        tried: BTreeMap::new(),
        trials: 0,
        setup_error: None,
        has_set_up: false,
    };
    campaign.log_in(outline).await?;
    campaign.explore(has_database).await;
    if !campaign.session.conditions.speaks_redis {
        let outline =
            Outline { progress: Some(campaign.progress()), ..campaign.session.evidence.outline.clone() };
        campaign.session.announce(outline).await;
    }
    Ok(())
}

/// Adds the operations of a description to the templates. A template replaces the operation of its name.
fn add_described(templates: &mut Vec<Operation>, mut described: Vec<Operation>) {
    described.retain(|operation| templates.iter().all(|template| template.name != operation.name));
    templates.extend(described);
}

fn names(operations: &[Operation]) -> Vec<String> {
    operations.iter().map(|operation| operation.name.clone()).collect()
}

/// Returns the fields of answers that are never compared.
pub fn ignored(session: &Session, options: &ApiWorkload) -> Vec<String> {
    let mut fields: Vec<_> =
        options.ignore.iter().map(|field| field.trim_start_matches('.').to_owned()).collect();
    if session.conditions.speaks_redis {
        fields.extend(redis_commands::IGNORED.map(str::to_owned));
    }
    fields
}

/// Requests the OpenAPI document or the table of Redis commands from a node.
async fn fetch_description(session: &mut Session, options: &ApiWorkload) -> Result<Described, String> {
    if let Some(path) = &options.openapi {
        let document = fetch(session, &format!("GET {path}")).await?;
        return openapi::read(&document, options);
    }
    if options.include.is_none() {
        return Ok(Described::default());
    }

    let docs = fetch(session, "COMMAND DOCS").await.map_err(|why| why + "; it needs Redis 7 or later")?;
    let table = fetch(session, "COMMAND").await?;
    let docs = serde_json::from_str(&docs).unwrap_or_default();
    let table = serde_json::from_str(&table).unwrap_or_default();
    Ok(redis_commands::read(&docs, &table, options))
}

/// Makes a request that is no part of an experiment, and returns the body of its answer.
async fn fetch(session: &mut Session, request: &str) -> Result<String, String> {
    let step = Step { id: 0, operation: request.to_owned(), text: request.to_owned() };
    Ok(session.ask(&step, Role::Other).await?.body)
}

/// Returns the path in a text such as `GET /issues?page=2`.
fn path_of(request: &str) -> Option<&str> {
    request.split([' ', '?']).nth(1)
}

/// Returns the path of a `DELETE` operation without its last segment.
fn deletes_from(operation: &str) -> Option<&str> {
    let path = operation.strip_prefix("DELETE")?;
    let (collection, _) = path.trim_end_matches('/').rsplit_once('/')?;
    Some(collection)
}

/// Returns whether an operation deletes from a collection of the same name, but with a shorter path.
fn deletes_higher(operation: &str, collection: &str) -> bool {
    let Some(other) = deletes_from(operation) else { return false };
    other.len() < collection.len() && other.rsplit('/').next() == collection.rsplit('/').next()
}

/// Returns how strongly `fill` prefers a write. One with more decisions needs more tries.
fn complexity(operation: &Operation) -> f64 {
    (operation.decisions() as f64 + 1.0).powi(2)
}

/// Returns the body of an answer that is no success.
fn refusal(answer: &Answer) -> Option<&str> {
    if answer.is_success() { None } else { Some(&answer.body) }
}

fn lacks_value(operation: &Operation) -> String {
    format!("no earlier answer has an id or a token that {} needs; name it in `values`", operation.name)
}

impl Campaign<'_> {
    /// Logs in, and tries the setup.
    async fn log_in(&mut self, mut outline: Outline) -> Result<(), String> {
        for (id, operation) in (0..).zip(&self.templates.login) {
            let drawn =
                self.drawer.draw(operation, &self.scene, None).ok_or_else(|| lacks_value(operation))?;
            let step = Step { id, operation: operation.name.clone(), text: drawn.text };
            let answer = self.session.ask(&step, Role::Login).await?;
            self.scene.made.push(Made::new(id, &step.operation, &answer, &self.session.common_space()));
            self.session.login.push(step);
        }

        // Retry the setup until it succeeds, for at most half of the run or 100 attempts.
        while self.begin().await.is_broken && self.session.progress() < 0.5 && self.trials < 100 {
            self.session.catch_up().await;
        }
        if let Some(why) = self.setup_error.take()
            && !self.has_set_up
        {
            return Err(format!("in `setup`, {why}"));
        }
        for header in &self.templates.headers {
            if !self.session.headers.contains_key(&header.name) {
                return Err(lacks_value(header));
            }
        }

        outline.headers = self.session.conditions.headers.clone();
        outline.headers.extend(self.session.headers.clone());
        self.session.announce(outline).await;
        Ok(())
    }

    /// Runs the stages that the module documentation lists.
    async fn explore(&mut self, has_database: bool) {
        // Redis executes one command at a time.
        while self.session.conditions.speaks_redis && self.session.progress() < 1.0 {
            self.fill().await;
            self.session.catch_up().await;
        }

        // An interface with more writes gets more surveys before the first pair.
        for _ in 0..2 + self.knowledge.len() / 6 {
            if self.session.progress() < END_OF_FIRST_SURVEYS {
                self.survey().await;
                self.session.catch_up().await;
            }
        }
        while self.knowledge.iter().any(Knowledge::is_pending)
            && self.session.progress() < END_OF_SURVEYS_FOR_ALL
        {
            self.survey().await;
            self.session.catch_up().await;
        }
        self.session.settle().await;

        // An injected database failure could also hit the background work of a pair, so these experiments
        // finish before the first pair.
        if has_database && self.session.is_concurrent() {
            let writes = self.shuffled_successful_writes();
            for round in 0..3 {
                for &write in &writes {
                    if self.session.progress() < END_OF_INTERRUPTIONS {
                        self.try_interruptions(write, round).await;
                        self.session.catch_up().await;
                    }
                }
            }
            self.session.settle().await;
        }

        let mut turn = 0;
        while self.session.progress() < 1.0 {
            turn += 1;
            match self.next_pair(turn) {
                Some(pair) if !turn.is_multiple_of(PAIRS_PER_SURVEY) => self.try_pair(pair).await,
                _ => self.survey().await,
            }
            self.session.catch_up().await;
        }
    }

    /// Returns the pairs that a run must try, as far as both writes satisfy `is_usable`. Most races are those
    /// of a write with itself, so these pairs come first.
    fn required_pairs(&self, is_usable: fn(&Knowledge) -> bool) -> Vec<[usize; 2]> {
        let with_themselves = (0..self.knowledge.len()).map(|write| [write; 2]);
        let all = with_themselves.chain(self.of_one_object.iter().copied());
        all.filter(|pair| pair.iter().all(|write| is_usable(&self.knowledge[*write]))).collect()
    }

    /// Returns what the experiments have covered, and estimates the time for the rest.
    fn progress(&self) -> Progress {
        let pairs = self.required_pairs(|known| known.successes > 0 || known.is_pending());
        let tried = pairs.iter().filter(|pair| self.tries(**pair) > 0).count();
        let time_limit = self.session.conditions.time_limit;
        let for_pair =
            self.time_of_first_rounds.checked_div(self.tried.len() as u32).unwrap_or(time_limit / 10);
        // Surveys and confirmations take about as long again as the pairs.
        let time = time_limit + 2 * for_pair * (pairs.len() - tried) as u32;

        let writes = self.templates.writes.iter().zip(&self.knowledge);
        let without_id = writes.filter(|(_, known)| known.tries == 0 && known.without_id > 0);
        let without_id = without_id.map(|(write, _)| write.name.clone()).collect();
        let was_held_back = self.session.rate_limited > time_limit / 5;
        Progress { pairs: pairs.len(), tried, seconds_for_all: time.as_secs(), without_id, was_held_back }
    }

    /// Returns the writes that have ever succeeded, in random order.
    fn shuffled_successful_writes(&mut self) -> Vec<usize> {
        let mut writes: Vec<_> =
            (0..self.knowledge.len()).filter(|&write| self.knowledge[write].successes > 0).collect();
        self.drawer.rng.shuffle(&mut writes);
        writes
    }

    /// Begins a space with the requests of `setup`.
    async fn begin(&mut self) -> Episode {
        self.trials += 1;
        let trial = Trial { number: self.trials, ..Trial::default() };
        let mut episode =
            Episode { space: self.session.new_space(), trial, scene: self.scene.clone(), is_broken: false };
        for operation in self.templates.setup.clone() {
            self.complete_headers(&episode.scene);
            let why = match self.drawer.draw(&operation, &episode.scene, None) {
                Some(drawn) => {
                    if self.send(&mut episode, &drawn, Role::Other).await {
                        continue;
                    }
                    self.session.why_refused(&Step { operation: operation.name, ..Step::default() })
                }
                None => lacks_value(&operation),
            };
            self.setup_error = Some(why);
            return Episode { is_broken: true, ..episode };
        }
        self.complete_headers(&episode.scene);
        self.has_set_up = true;
        episode
    }

    /// Adds the headers whose values the login or the setup has returned by now.
    fn complete_headers(&mut self, scene: &Scene) {
        for header in &self.templates.headers {
            if !self.session.headers.contains_key(&header.name)
                && let Some(drawn) = self.drawer.draw(header, scene, None)
            {
                self.session.headers.insert(header.name.clone(), drawn.text);
            }
        }
    }

    /// Makes a drawn write as a part of the setup, of the pair, or of the user's `setup`. Returns whether it
    /// has succeeded.
    async fn send(&mut self, episode: &mut Episode, drawn: &Drawn, role: Role) -> bool {
        let drawn = &self.with_current_tag(episode, drawn.clone()).await;
        let operation = drawn.operation.as_str();
        let step = self.next_step(episode, operation, drawn.text.clone());
        let id = step.id;
        let Episode { space, trial, scene, is_broken } = episode;
        let pair_index = trial.pair.len();

        // The second request of a pair is meant to conflict with the first, so its refusal teaches nothing.
        let counts = role != Role::Other && pair_index == 0;
        let index_in_pair = if role == Role::Twin { Some(pair_index) } else { None };
        let answer = self.session.write(space, trial.number, &step, index_in_pair, counts).await;
        *is_broken |= answer.is_none();
        let answer = answer.unwrap_or_default();
        if !*is_broken && pair_index == 0 {
            self.drawer.learn(drawn, scene, refusal(&answer));
        }

        if role == Role::Twin {
            trial.pair.push(step);
            return answer.is_success();
        }
        trial.setup.push(step);
        if answer.is_success() {
            if self.deletes_object(operation)
                && let Some(path) = path_of(&drawn.text)
            {
                scene.deleted.push(path.trim_end_matches('/').to_owned());
            }
            let made = Made::new(id, operation, &answer, space);
            let is_anonymous = !made.has_id();
            let is_only_name = made.answer.is_string();
            scene.made.push(made);
            if is_anonymous {
                self.find_id(episode, drawn, "").await;
            } else if is_only_name {
                self.find_id(episode, drawn, &format!("/${{{id}/}}")).await;
            }
        }
        answer.is_success()
    }

    fn next_step(&self, Episode { trial, .. }: &Episode, operation: &str, text: String) -> Step {
        let id = (self.templates.login.len() + trial.setup.len() + trial.pair.len()) as u32;
        Step { id, operation: operation.to_owned(), text }
    }

    /// Makes a read a step of the setup, so that later steps can use its answer. It is the included read with
    /// the longest path that begins the path of a write. With `is_exact`, the paths must be equal.
    async fn read_for(
        &mut self,
        episode: &mut Episode,
        write: &Drawn,
        is_exact: bool,
    ) -> Option<(u32, Answer)> {
        let pattern = super::operation::path_pattern(&write.operation);
        let begins = |path: &str| pattern == path || (!is_exact && pattern.starts_with(&format!("{path}/")));
        let read = self
            .templates
            .reads
            .iter()
            .filter(|read| begins(&read.path()))
            .max_by_key(|read| read.path().len())?;
        if episode.is_broken || !episode.trial.pair.is_empty() {
            return None;
        }

        // Shorten the write's own path, which has the ids and the base, to that of the read. A symbol such as
        // `${3/id}` contains a slash, but is one segment.
        let mut path = path_of(&write.text)?;
        for _ in 0..pattern.matches('/').count() - read.path().matches('/').count() {
            let trimmed = path.trim_end_matches('/');
            let start = if trimmed.ends_with('}') { trimmed.rfind("${")? } else { trimmed.len() };
            path = &trimmed[..trimmed[..start].rfind('/')?];
        }
        let slash = if read.name.ends_with('/') { "/" } else { "" };
        let step = self.next_step(episode, &read.name, format!("GET {}{slash}", path.trim_end_matches('/')));

        let answer = self.session.write(&episode.space, episode.trial.number, &step, None, false).await;
        episode.is_broken |= answer.is_none();
        let id = step.id;
        episode.trial.setup.push(step);
        Some((id, answer?))
    }

    /// Reads the tag of the object of a write that has `If-Match`, and returns the write with its symbol.
    async fn with_current_tag(&mut self, episode: &mut Episode, mut write: Drawn) -> Drawn {
        if !write.text.contains(CURRENT_TAG) {
            return write;
        }
        self.read_for(episode, &write, false).await;

        // If the read has no tag, an earlier write may have returned one.
        let setup =
            self.session.evidence.spaces.get(&episode.space).into_iter().flat_map(|space| &space.setup);
        let tagged = setup
            .rev()
            .find(|earlier| earlier.answer.is_success() && earlier.answer.headers.contains_key("etag"));
        let tag = tagged.map_or("*".to_owned(), |earlier| format!("${{{}/{ETAG}}}", earlier.step.id));
        write.text = write.text.replace(CURRENT_TAG, &tag);
        write
    }

    /// Reads the id of a new object, if another operation needs it. The read has the path of the creation
    /// and this `ending`: nothing for the list of the collection, or the name of the object.
    async fn find_id(&mut self, episode: &mut Episode, creation: &Drawn, ending: &str) {
        let operations = self.templates.writes.iter().chain(&self.templates.reads);
        let is_needed = operations
            .flat_map(Operation::fields)
            .filter_map(|field| field.source.as_ref())
            .any(|source| source.operation == creation.operation);
        if !is_needed {
            return;
        }

        let mut like = creation.clone();
        if !ending.is_empty() {
            like.operation = format!("{}/{{name}}", like.operation.trim_end_matches('/'));
            like.text =
                format!("GET {}{ending}", path_of(&like.text).unwrap_or_default().trim_end_matches('/'));
        }
        if let Some((id, answer)) = self.read_for(episode, &like, true).await
            && answer.is_success()
        {
            episode.scene.made.push(Made::new(id, &creation.operation, &answer, &episode.space));
        }
    }

    /// Returns whether an operation deletes the object that it names. `DELETE /issues/1/labels/2` deletes no
    /// label if there is also `DELETE /labels/2`.
    fn deletes_object(&self, operation: &str) -> bool {
        let Some(collection) = deletes_from(operation) else { return false };
        !self.templates.writes.iter().any(|write| deletes_higher(&write.name, collection))
    }

    /// Draws a write and makes it. Returns whether it has succeeded; `None` if it cannot be made yet.
    async fn attempt(&mut self, episode: &mut Episode, write: usize) -> Option<bool> {
        let operation = &self.templates.writes[write];
        if episode.is_broken {
            return None;
        }
        let Some(drawn) = self.drawer.draw(operation, &episode.scene, None) else {
            self.knowledge[write].without_id += 1;
            return None;
        };

        let has_succeeded = self.send(episode, &drawn, Role::Setup).await;
        self.knowledge[write].tries += 1;
        if has_succeeded {
            self.knowledge[write].successes += 1;
        }
        Some(has_succeeded)
    }

    /// Chooses the reads of an episode, and makes them.
    async fn read(&mut self, episode: &mut Episode, is_wanted: impl Fn(&Operation) -> bool) {
        let requests = self.choose_reads(episode, is_wanted);
        let answers =
            if episode.is_broken { None } else { self.session.read(&episode.space, &episode.trial).await };
        episode.is_broken = answers.is_none();
        for (drawn, answer) in requests.iter().zip(answers.unwrap_or_default()) {
            self.drawer.learn(drawn, &mut Scene::default(), refusal(&answer));
            // Redis refuses a read only for its syntax, or for the type of its key.
            if !answer.is_success() && self.session.conditions.speaks_redis {
                episode.trial.reads.retain(|read| read.text != drawn.text);
            }
        }
    }

    /// Replaces the reads of an episode, and returns the new ones.
    fn choose_reads(&mut self, episode: &mut Episode, is_wanted: impl Fn(&Operation) -> bool) -> Vec<Drawn> {
        let mut by_text = BTreeMap::new();
        for operation in self.templates.reads.iter().filter(|operation| is_wanted(operation)) {
            for drawn in self.drawer.variants(operation, &episode.scene) {
                by_text.insert(drawn.text.clone(), drawn);
            }
        }
        let requests: Vec<Drawn> = by_text.into_values().collect();
        episode.trial.reads = requests
            .iter()
            .map(|drawn| Step { id: 0, operation: drawn.operation.clone(), text: drawn.text.clone() })
            .collect();
        requests
    }

    /// Chooses one of the writes that have seldom succeeded, unless they always fail.
    fn rare_write(&mut self, factor: impl Fn(&Operation) -> f64) -> usize {
        let mut weights = Vec::new();
        for (known, operation) in self.knowledge.iter().zip(&self.templates.writes) {
            let uses = known.uses();
            // In a large interface, chance alone would take long to reach the last writes.
            let urgency = if known.is_pending() { 20.0 } else { 1.0 };
            weights.push(urgency * factor(operation) / (uses * uses));
        }
        self.drawer.weighted(&weights)
    }

    /// Makes writes in a new space, mostly of one group (a Redis data type). The space is then compared at
    /// rest.
    async fn fill(&mut self) {
        let mut episode = self.begin().await;
        let mut write = self.rare_write(complexity);
        let group = self.templates.writes[write].group.clone();
        let count = self.drawer.rng.pick(&[1, 3, 10, 30, 60]).copied().unwrap_or(1);
        for _ in 0..count {
            self.attempt(&mut episode, write).await;
            write = self.rare_write(|next| complexity(next) * if next.group == group { 1.0 } else { 0.01 });
        }
        self.read(&mut episode, |read| read.group == group || read.group.is_empty()).await;
        self.session.keep(episode.space, Arc::new(episode.trial));
    }

    /// Returns a rarely used write, followed by the writes that should precede it: a sibling that it may
    /// undo, and the writes that create its objects. The caller makes them in reverse order.
    fn with_prerequisites(&mut self, scene: &Scene) -> Vec<usize> {
        let write = self.rare_write(|_| 1.0);
        let siblings = self.siblings(write);
        let sibling = self.drawer.rng.pick(&siblings);

        let known = &self.knowledge[write];
        let may_need_sibling = known.recipe.is_none()
            && (known.tries > 0 || self.templates.writes[write].name.starts_with("DELETE"));
        let mut writes = vec![write];
        if may_need_sibling && let Some(&sibling) = sibling {
            writes.push(sibling);
        }

        let mut next = 0;
        while next < writes.len() && writes.len() < MAX_PREREQUISITES {
            let later = writes[next];
            let has_few_fields = self.templates.writes[later].fields().count() < 6;
            let mut creators = self.creators(later, scene, has_few_fields);
            creators.retain(|creator| !writes[next..].contains(creator));
            writes.extend(creators);
            next += 1;
        }
        writes
    }

    /// Returns the other writes with the same path. For `/labels/{id}`, the writes of `/labels` count too.
    fn siblings(&self, write: usize) -> Vec<usize> {
        let path = path_of(&self.templates.writes[write].name).unwrap_or_default();
        let parent = path.rsplit_once('/').map(|(parent, _)| parent);

        let mut siblings = Vec::new();
        for (other, operation) in self.templates.writes.iter().enumerate() {
            let other_path = path_of(&operation.name).unwrap_or_default();
            let is_parent = path.ends_with('}') && Some(other_path) == parent;
            if other != write && (other_path == path || is_parent) {
                siblings.push(other);
            }
        }
        siblings
    }

    /// Returns the writes that create the objects which a write names and a scene lacks. Without
    /// `with_optional`, only the required fields of the write count.
    fn creators(&self, write: usize, scene: &Scene, with_optional: bool) -> Vec<usize> {
        let missing = self.drawer.missing(&self.templates.writes[write], scene, with_optional);
        let creators = missing.iter().filter_map(|(field, kind)| {
            let source = field.source.as_ref().map(|source| &source.operation);
            self.templates
                .writes
                .iter()
                .position(|write| Some(&write.name) == source)
                .or_else(|| self.creator(kind))
        });
        let mut creators: Vec<usize> = creators.filter(|&creator| creator != write).collect();
        creators.dedup();
        creators
    }

    /// Returns the write with the shortest name that creates this kind of object.
    fn creator(&self, kind: &str) -> Option<usize> {
        let writes = &self.templates.writes;
        (0..writes.len())
            .filter(|&write| super::ids::created_by(&writes[write].name).as_deref() == Some(kind))
            .min_by_key(|&write| writes[write].name.len())
    }

    /// Makes serial writes in one space and reads it after each, to learn their effects and their recipes.
    async fn survey(&mut self) {
        let mut episode = self.begin().await;
        let mut effects = Vec::<Effect>::new();
        self.read(&mut episode, |_| true).await;
        let end = episode.trial.setup.len() + SURVEY_WRITES;
        let mut planned = Vec::new();
        // The loop is bounded, because a planned write may turn out to be impossible to draw.
        for _ in 0..20 * SURVEY_WRITES {
            if planned.is_empty() && episode.trial.setup.len() < end {
                planned = self.with_prerequisites(&episode.scene);
            }
            let Some(write) = planned.pop() else { break };
            if self.session.progress() >= 1.0 {
                break;
            }

            let Some(has_succeeded) = self.attempt_and_read(&mut episode, write).await else { continue };
            let evidence = &self.session.evidence;
            let Some(space) = evidence.spaces.get(&episode.space) else { continue };
            let Some(last) = space.last_setup_write() else { continue };
            let changes = evidence.last_changes(space);
            let known = &mut self.knowledge[write];
            if changes.is_empty() || episode.is_broken {
                continue;
            }
            if has_succeeded {
                // The recipe has the earlier writes whose answer this write uses, or that changed one of the
                // same fields.
                let mut recipe = Vec::new();
                for earlier in &effects {
                    let uses_its_answer = last.step.text.contains(&format!("${{{}/", earlier.step));
                    if uses_its_answer || !earlier.changes.is_disjoint(&changes) {
                        recipe.push(earlier.write);
                    }
                }
                if known.recipe.as_ref().is_none_or(|shortest| recipe.len() < shortest.len()) {
                    known.recipe = Some(recipe);
                }
                effects.push(Effect { write, step: last.step.id, changes });
            } else if (400..500).contains(&last.answer.status)
                && known.suspicions < MAX_SUSPICIONS
                && self.session.is_concurrent()
            {
                known.suspicions += 1;
                self.repeat_refusal(&episode.trial).await;
            }
        }

        // A second space with the same writes shows the *noise*: fields that differ anyway, such as ids.
        let trial = Arc::new(episode.trial);
        if episode.is_broken || trial.setup.is_empty() {
            self.session.pause().await;
        } else if let Some(equal) = self.session.prepare(&trial).await {
            self.session.keep(equal, Arc::clone(&trial));
            self.session.keep(episode.space, trial);
        }
    }

    /// Makes a write of a survey and reads the space. Returns whether the write has succeeded; `None` if the
    /// space was not read. A refusal that needs no read is cheap, so the write is then drawn again.
    async fn attempt_and_read(&mut self, episode: &mut Episode, write: usize) -> Option<bool> {
        let operation = self.templates.writes[write].name.clone();
        for _ in 0..TRIES {
            // After a status 202, the session sleeps for the operation's time in `background`. An unmeasured
            // operation gets zero for this attempt, so that `measure_background` can begin at once.
            let is_unmeasured = !self.session.background.contains_key(&operation);
            if is_unmeasured {
                self.session.background.insert(operation.clone(), Duration::ZERO);
            }
            let has_succeeded = self.attempt(episode, write).await;
            if is_unmeasured {
                self.session.background.remove(&operation);
            }

            let has_succeeded = has_succeeded?;
            let answer = &self.session.evidence.spaces.get(&episode.space)?.last_setup_write()?.answer;
            let (status, is_queued) = (answer.status, answer.is_queued());
            if is_queued && is_unmeasured && !episode.is_broken {
                self.choose_reads(episode, |_| true);
                self.session.measure_background(&operation, &episode.space, &episode.trial).await;
            }

            // With these statuses, the server has refused the request before it could change anything.
            let known = &self.knowledge[write];
            let is_invalid =
                [400, 422].contains(&status) && known.tries - known.successes > OBSERVED_REFUSALS;
            let is_harmless = (401..=405).contains(&status) || (is_invalid && known.successes == 0);
            if !is_harmless {
                self.read(episode, |_| true).await;
                let is_unseen =
                    self.session.evidence.footprint(&operation).is_some_and(|changes| changes.is_empty());
                if has_succeeded && is_unseen && !is_queued && !episode.is_broken {
                    self.session.await_effect(&episode.space, &episode.trial).await;
                }
                return Some(has_succeeded);
            }
        }
        None
    }

    /// Repeats the last write of a survey as an experiment of its own, because the write was refused but
    /// seemed to change a read.
    async fn repeat_refusal(&mut self, survey: &Trial) {
        self.trials += 1;
        let mut alone = Trial { number: self.trials, ..survey.clone() };
        if let Some(refused) = alone.setup.pop() {
            alone.pair.push(refused);
        }

        // With twins before and after the subject, a field that follows the time shows as noise.
        if let Some(twin) = self.session.prepare(&alone).await {
            self.session.read(&twin, &alone).await;
        }
        self.session.race(&Arc::new(alone), 0, Duration::ZERO, Wait::Settled).await;
    }

    /// Returns the reads and the fields that a write changes.
    fn footprint(&self, write: usize) -> BTreeSet<&str> {
        let changes = self.session.evidence.footprint(&self.templates.writes[write].name).unwrap_or_default();
        changes.into_iter().flat_map(|(read, field)| [&**read, field]).collect()
    }

    /// Returns the pair that was tried least for how much its writes have in common. No pair is repeated
    /// before each required one was tried. Later, a write with itself gets every second turn.
    fn next_pair(&mut self, turn: u32) -> Option<[usize; 2]> {
        let mut untried = self.required_pairs(|known| known.successes > 0);
        untried.retain(|pair| self.tries(*pair) == 0);
        if untried.iter().any(|[one, other]| one == other) {
            untried.retain(|[one, other]| one == other);
        }
        if let Some(pair) = self.drawer.rng.pick(&untried) {
            return Some(*pair);
        }

        let writes = self.shuffled_successful_writes();
        let footprints: BTreeMap<_, _> = writes.iter().map(|&write| (write, self.footprint(write))).collect();

        let with_themselves = writes.iter().map(|write| self.against_itself(*write, &footprints[write]));
        let with_itself = least_loaded(with_themselves.collect())?;
        if turn % 2 == 1 {
            return Some(with_itself.pair);
        }

        // Rate each two different writes. The more their footprints overlap, the lower the load.
        let mut related = Vec::new();
        for one in &writes {
            for other in writes.iter().filter(|other| one < *other) {
                let common = footprints[one].intersection(&footprints[other]).count();
                let pair = [*one, *other];
                let common = common + usize::from(self.of_one_object.contains(&pair));
                if common == 0 {
                    continue;
                }
                let total = footprints[one].len() + footprints[other].len() + 1;
                let load = (f64::from(self.tries(pair)) + 1.0) * (total as f64 / common as f64).sqrt();
                related.push(Candidate { pair, load });
            }
        }
        Some(least_loaded(related).unwrap_or(with_itself).pair)
    }

    /// Rates the pair of a write with itself.
    fn against_itself(&self, write: usize, footprint: &BTreeSet<&str>) -> Candidate {
        let operation = &self.templates.writes[write];
        // A write with more effects has more ways to race.
        let effects = (footprint.len() as f64 + 1.0).sqrt().min(3.0);
        let is_creation =
            super::ids::created_by(&operation.name).is_some() && operation.name.starts_with("POST");
        // A write that keeps a count also shows a race that would otherwise be harmless.
        let least_factor = if self.session.evidence.keeps_count(&operation.name) { 5 } else { 1 };
        // Each two fields of an update are a pair of their own.
        let factor = if is_creation { 1 } else { operation.optional_fields().clamp(least_factor, 10) };

        let pair = [write; 2];
        Candidate { pair, load: f64::from(self.tries(pair)) / (effects * factor as f64) }
    }

    /// Returns how often a pair was tried.
    fn tries(&self, pair: [usize; 2]) -> u32 {
        self.tried.get(&pair).copied().unwrap_or(0)
    }

    /// Adds the writes of a write's recipe to a list, and then, unless `depth` is 0, the write itself. No
    /// write is added twice.
    fn add_with_recipe(&self, write: usize, depth: usize, list: &mut Vec<usize>) {
        if depth < MAX_RECIPE_DEPTH
            && let Some(recipe) = &self.knowledge[write].recipe
        {
            for &earlier in recipe {
                self.add_with_recipe(earlier, depth + 1, list);
            }
        }
        if depth > 0 && !list.contains(&write) {
            list.push(write);
        }
    }

    /// Returns how strongly a write is preferred in the preparation of a pair with this footprint.
    fn relevance(&self, write: usize, of_pair: &BTreeSet<&str>) -> f64 {
        if self.knowledge[write].successes == 0 {
            return 0.0;
        }
        let is_deletion = self.templates.writes[write].name.starts_with("DELETE");
        if is_deletion || self.footprint(write).is_disjoint(of_pair) { 0.1 } else { 1.0 }
    }

    /// Returns the writes that precede a pair: those that it needs, and from its second round on some related
    /// ones.
    fn preparation(&mut self, pair: [usize; 2], round: u32) -> Vec<usize> {
        let of_pair = &self.footprint(pair[0]) | &self.footprint(pair[1]);
        let weights: Vec<_> =
            (0..self.knowledge.len()).map(|write| self.relevance(write, &of_pair)).collect();

        let mut list = Vec::new();
        for write in pair {
            self.add_with_recipe(write, 0, &mut list);
        }
        // With a second object, a write can also race with itself for what both have in common.
        if pair[0] == pair[1]
            && round % 4 >= 2
            && let Some(creator) = self.creators(pair[0], &self.scene, false).pop()
        {
            list.push(creator);
        }
        for _ in 0..self.drawer.rng.below(u64::from(round.min(3)) + 1) {
            let further = self.drawer.weighted(&weights);
            self.add_with_recipe(further, 0, &mut list);
            list.push(further);
        }
        list
    }

    /// Draws a request of a pair. If the episode lacks objects that it could name, these are created first.
    async fn draw_with_objects(
        &mut self,
        episode: &mut Episode,
        write: usize,
        variation: Option<Variation<'_>>,
    ) -> Option<Drawn> {
        let mut creators = Vec::new();
        for creator in self.creators(write, &episode.scene, variation.is_some()) {
            self.add_with_recipe(creator, 1, &mut creators);
        }
        self.make_all(episode, creators).await;
        self.drawer.draw(&self.templates.writes[write], &episode.scene, variation)
    }

    /// Makes each of these writes, and draws it again if the system refuses it, up to [`TRIES`] times in all.
    async fn make_all(&mut self, episode: &mut Episode, writes: Vec<usize>) {
        for write in writes {
            for _ in 0..TRIES {
                if self.attempt(episode, write).await != Some(false) {
                    break;
                }
            }
        }
    }

    /// Draws a request of a write in a first twin. If it succeeds, repeats it in subjects, with a failure of
    /// another of its writes to the database each time.
    async fn try_interruptions(&mut self, write: usize, round: u32) {
        let mut episode = self.begin().await;
        let preparation = self.preparation([write; 2], round);
        self.make_all(&mut episode, preparation).await;

        let Some(drawn) = self.draw_with_objects(&mut episode, write, Some(Variation::Wide)).await else {
            return;
        };
        if !episode.is_broken && self.send(&mut episode, &drawn, Role::Twin).await {
            self.read(&mut episode, |_| true).await;
            if !episode.is_broken && !episode.trial.reads.is_empty() {
                self.session.interrupt(&Arc::new(episode.trial), END_OF_INTERRUPTIONS).await;
            }
        }
    }

    /// Makes the next round of a pair of writes. Each round of a write with itself varies something else, so
    /// a refusal must not skip it.
    async fn try_pair(&mut self, pair: [usize; 2]) {
        let round = self.tries(pair);
        self.tried.insert(pair, round + 1);
        let attempts = if pair[0] == pair[1] || round == 0 { TRIES } else { 1 };
        let begin = self.session.now();
        for _ in 0..attempts {
            if self.try_round(pair, round).await {
                break;
            }
        }
        if round == 0 {
            self.time_of_first_rounds += self.session.now().since(begin);
        }
    }

    /// Lets a first twin find two requests for a pair of writes, and sends these to subjects. Returns whether
    /// it has found them.
    async fn try_round(&mut self, mut pair: [usize; 2], round: u32) -> bool {
        self.drawer.rng.shuffle(&mut pair);
        let mut episode = self.begin().await;
        let preparation = self.preparation(pair, round);
        self.make_all(&mut episode, preparation).await;

        // In a split round, two requests of one write set different optional fields. All rounds but one in
        // each `period` are split, so a write with at most one optional field has none.
        let is_same_write = pair[0] == pair[1];
        let period = self.templates.writes[pair[0]].optional_fields().clamp(1, 5);
        // An update begins with such a round, since two equal updates cannot lose each other.
        let is_update = !self.templates.writes[pair[0]].name.starts_with("POST");
        let is_split = is_same_write && !(round as usize + usize::from(is_update)).is_multiple_of(period);
        let variation = if is_split { Some(Variation::Wide) } else { None };
        let Some(first) = self.draw_with_objects(&mut episode, pair[0], variation).await else {
            return false;
        };
        first.favour(&mut episode.scene);

        let operation = &self.templates.writes[pair[1]];
        // Every fourth round sends equal requests. The other rounds change each choice in turn.
        let changed_place = first.choices.keys().cycle().nth((round - round / 4) as usize);
        let second = if !is_same_write {
            self.draw_with_objects(&mut episode, pair[1], None).await
        } else if is_split {
            self.drawer.draw(operation, &episode.scene, Some(Variation::Complement(&first)))
        } else if let Some(place) = changed_place
            && !round.is_multiple_of(4)
        {
            self.drawer.draw(operation, &episode.scene, Some(Variation::OneChange(&first, place)))
        } else {
            Some(first.clone())
        };
        let Some(second) = second else { return false };
        // Both clients read their tags before either writes. Equal requests stay equal.
        let is_equal = first.text == second.text;
        let first = self.with_current_tag(&mut episode, first).await;
        let second = if is_equal { first.clone() } else { self.with_current_tag(&mut episode, second).await };
        if episode.is_broken {
            return false;
        }

        let begin = self.session.now();
        if !self.send(&mut episode, &first, Role::Twin).await {
            return false;
        }
        let middle = self.session.now();
        self.send(&mut episode, &second, Role::Twin).await;
        let durations = [middle.since(begin), self.session.now().since(middle)];

        // A footprint may lack what a write changes only sometimes, or in the background.
        let is_thorough = round % 4 == 1 || pair.iter().any(|write| self.footprint(*write).is_empty());
        let changed: BTreeSet<_> =
            pair.iter().flat_map(|write| self.footprint(*write)).map(str::to_owned).collect();
        self.read(&mut episode, |read| is_thorough || is_split || changed.contains(&read.name)).await;
        if !episode.is_broken && !episode.trial.reads.is_empty() {
            let trial = Arc::new(episode.trial);
            self.session.race(&trial, 0, Duration::ZERO, Wait::Settled).await;

            // Equal requests reach their critical steps together. Of different ones, either may need a head
            // start. The slower one gets it first, since it leaves the other more room. Each number is one
            // more race, and its longest head start as a share of the leading request's duration.
            let head_starts: &[f64] = match (is_same_write, is_split) {
                (true, false) => &[0.0, 0.0, 0.3],
                (true, true) => &[0.5, 0.5, 1.0, 1.0],
                _ => &[0.5],
            };
            let slower = usize::from(durations[1] > durations[0]);
            for (turn, longest) in (slower + round as usize..).zip(head_starts) {
                let leader = turn % 2;
                let gap = durations[leader].mul_f64(longest * self.drawer.rng.fraction());
                self.session.race(&trial, leader, gap, Wait::None).await;
            }
        }
        true
    }
}
