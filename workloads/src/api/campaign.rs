//! Chooses the experiments of a run.
//!
//! A *survey* makes serial writes in one space and reads it after each. That shows which fields a write
//! changes, and which writes it needs before it. Pairs are then enumerated: each write against itself, and
//! against the writes that change the same fields.

use super::draw::{Drawer, Drawn, Scene, Variation};
use super::ids::Made;
use super::operation::{Described, Operation};
use super::session::{Session, Trial};
use super::templates::Templates;
use super::{ApiWorkload, openapi, redis_commands};
use checkers::own_model::{Outline, Role, Step};
use history::Rng;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

/// The number of writes of a survey.
const SURVEY_WRITES: usize = 16;

/// The number of pairs between two later surveys.
const PAIRS_PER_SURVEY: u32 = 30;

/// The share of a run after which no more writes to the database are failed.
const END_OF_INTERRUPTIONS: f64 = 0.7;

/// How often a refused write is drawn again.
const TRIES: usize = 3;

struct Campaign<'s> {
    session: &'s mut Session,
    templates: Templates,
    drawer: Drawer,
    /// The answers to the login.
    scene: Scene,
    /// What is known of each write.
    knowledge: Vec<Knowledge>,
    /// How often each pair of writes was tried.
    tried: BTreeMap<[usize; 2], u32>,
    trials: u32,
    /// Why the setup has failed, unless it has ever succeeded.
    setup_error: Option<String>,
    has_set_up: bool,
}

#[derive(Clone, Default)]
struct Knowledge {
    tries: u32,
    successes: u32,
    /// The fewest writes after which it has changed a read.
    recipe: Option<Vec<usize>>,
    /// How often a refusal has seemed to change one.
    suspicions: u32,
}

/// A serial space in which requests are drawn.
struct Episode {
    space: String,
    trial: Trial,
    scene: Scene,
    /// Whether a request had no answer.
    is_broken: bool,
}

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
    // A template replaces the operation of its name.
    for (own, more) in [(&mut templates.writes, described.writes), (&mut templates.reads, described.reads)] {
        own.extend(
            more.into_iter().filter(|it| own.iter().all(|own| own.name != it.name)).collect::<Vec<_>>(),
        );
    }
    templates.writes.retain(|it| templates.reads.iter().all(|read| read.name != it.name));
    let [writes, reads] = [&templates.writes, &templates.reads]
        .map(|all| all.iter().map(|it| it.name.clone()).collect::<Vec<_>>());
    if writes.is_empty() || reads.is_empty() {
        return Err(format!(
            "`include` leaves {} writes and {} reads, but both are needed",
            writes.len(),
            reads.len()
        ));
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
    let knowledge = vec![Knowledge::default(); outline.writes.len()];
    let scene = Scene::default();
    let tried = BTreeMap::new();
    let mut campaign = Campaign {
        session,
        templates,
        drawer,
        scene,
        knowledge,
        tried,
        trials: 0,
        setup_error: None,
        has_set_up: false,
    };
    campaign.log_in(outline).await?;
    campaign.explore(has_database).await;
    Ok(())
}

pub fn ignored(session: &Session, options: &ApiWorkload) -> Vec<String> {
    let usual = redis_commands::IGNORED.into_iter().filter(|_| session.conditions.speaks_redis);
    options.ignore.iter().map(|it| it.trim_start_matches('.')).chain(usual).map(str::to_owned).collect()
}

async fn fetch_description(session: &mut Session, options: &ApiWorkload) -> Result<Described, String> {
    let step = |text: &str| Step { id: 0, operation: text.to_owned(), text: text.to_owned() };
    if let Some(path) = &options.openapi {
        return openapi::read(&session.ask(&step(&format!("GET {path}")), Role::Other).await?.body, options);
    }
    if options.include.is_none() {
        return Ok(Described::default());
    }
    let docs = session
        .ask(&step("COMMAND DOCS"), Role::Other)
        .await
        .map_err(|why| why + "; it needs Redis 7 or later")?;
    let table = session.ask(&step("COMMAND"), Role::Other).await?;
    let [docs, table] = [docs, table].map(|it| serde_json::from_str(&it.body).unwrap_or_default());
    Ok(redis_commands::read(&docs, &table, options))
}

/// Returns whether an operation deletes from a collection of the same name, but with a shorter path.
fn deletes_higher(operation: &str, collection: &str) -> bool {
    let other = operation.strip_prefix("DELETE").and_then(|it| it.trim_end_matches('/').rsplit_once('/'));
    other.is_some_and(|(other, _)| {
        other.len() < collection.len() && other.rsplit('/').next() == collection.rsplit('/').next()
    })
}

fn lacks_value(operation: &Operation) -> String {
    format!("no earlier answer has an id or a token that {} needs; name it in `values`", operation.name)
}

impl Campaign<'_> {
    /// Logs in, and tries the setup.
    async fn log_in(&mut self, mut outline: Outline) -> Result<(), String> {
        for (id, operation) in (0..).zip(&self.templates.login) {
            let text =
                self.drawer.draw(operation, &self.scene, None).ok_or_else(|| lacks_value(operation))?.text;
            let step = Step { id, operation: operation.name.clone(), text };
            let answer =
                serde_json::from_str(&self.session.ask(&step, Role::Login).await?.body).unwrap_or_default();
            self.scene.made.push(Made { step: id, operation: step.operation.clone(), answer });
            self.session.login.push(step);
        }

        while self.begin().await.is_broken && self.session.progress() < 0.5 && self.trials < 100 {
            self.session.catch_up().await;
        }
        if let Some(why) = self.setup_error.take().filter(|_| !self.has_set_up) {
            return Err(format!("in `setup`, {why}"));
        }
        if let Some(header) =
            self.templates.headers.iter().find(|it| !self.session.headers.contains_key(&it.name))
        {
            return Err(lacks_value(header));
        }
        outline.headers =
            self.session.conditions.headers.clone().into_iter().chain(self.session.headers.clone()).collect();
        self.session.announce(outline).await;
        Ok(())
    }

    async fn explore(&mut self, has_database: bool) {
        // Redis executes one command at a time.
        while self.session.conditions.speaks_redis && self.session.progress() < 1.0 {
            self.fill().await;
            self.session.catch_up().await;
        }

        for _ in 0..2 + self.knowledge.len() / 6 {
            if self.session.progress() < 0.3 {
                self.survey().await;
                self.session.catch_up().await;
            }
        }
        self.session.settle().await;

        // A failure could also hit the background work of a pair, so these experiments have a time of their
        // own.
        if has_database && self.session.is_concurrent() {
            let mut writes: Vec<_> =
                (0..self.knowledge.len()).filter(|it| self.knowledge[*it].successes > 0).collect();
            self.drawer.rng.shuffle(&mut writes);
            for (round, write) in
                (0..3).flat_map(|round| writes.iter().map(move |it| (round, *it))).collect::<Vec<_>>()
            {
                if self.session.progress() < END_OF_INTERRUPTIONS {
                    self.try_interruptions(write, round).await;
                    self.session.catch_up().await;
                }
            }
            self.session.settle().await;
        }

        let mut turn = 0;
        while self.session.progress() < 1.0 {
            turn += 1;
            match self.next_pair(turn).filter(|_| turn % PAIRS_PER_SURVEY > 0) {
                Some(pair) => self.try_pair(pair).await,
                None => self.survey().await,
            }
            self.session.catch_up().await;
        }
    }

    /// Begins a space with the requests of `setup`.
    async fn begin(&mut self) -> Episode {
        self.trials += 1;
        let trial = Trial { number: self.trials, ..Trial::default() };
        let mut episode =
            Episode { space: self.session.new_space(), trial, scene: self.scene.clone(), is_broken: false };
        for operation in self.templates.setup.clone() {
            self.complete_headers(&episode.scene);
            let drawn = self.drawer.draw(&operation, &episode.scene, None);
            let why = match &drawn {
                Some(drawn) if self.send(&mut episode, &operation.name, drawn, Role::Other).await => continue,
                Some(_) => self.session.why_refused(&Step { operation: operation.name, ..Step::default() }),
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
    async fn send(&mut self, episode: &mut Episode, operation: &str, drawn: &Drawn, role: Role) -> bool {
        let Episode { space, trial, scene, is_broken } = episode;
        let id = (self.templates.login.len() + trial.setup.len() + trial.pair.len()) as u32;
        let step = Step { id, operation: operation.to_owned(), text: drawn.text.clone() };
        let place = trial.pair.len();

        // The second request of a pair is meant to conflict with the first.
        let counts = role != Role::Other && place == 0;
        let answer = self
            .session
            .write(space, trial.number, &step, Some(place).filter(|_| role == Role::Twin), counts)
            .await;
        *is_broken |= answer.is_none();
        let answer = answer.unwrap_or_default();
        if !*is_broken && place == 0 {
            self.drawer.learn(drawn, scene, answer.is_success());
        }

        if role == Role::Twin {
            trial.pair.push(step);
            return answer.is_success();
        }
        trial.setup.push(step);
        if answer.is_success() {
            // `DELETE /issues/1/labels/2` deletes no label.
            let collection =
                operation.strip_prefix("DELETE").and_then(|it| it.trim_end_matches('/').rsplit_once('/'));
            if collection.is_some_and(|(path, _)| {
                self.templates.writes.iter().all(|it| !deletes_higher(&it.name, path))
            }) {
                scene.deleted.extend(
                    drawn.text.split([' ', '?']).nth(1).map(|it| it.trim_end_matches('/').to_owned()),
                );
            }
            scene.made.push(Made {
                step: id,
                operation: operation.to_owned(),
                answer: serde_json::from_str(&answer.body).unwrap_or_default(),
            });
        }
        answer.is_success()
    }

    /// Draws a write and makes it. Returns whether it has succeeded; `None` if it cannot be made yet.
    async fn attempt(&mut self, episode: &mut Episode, write: usize) -> Option<bool> {
        let operation = &self.templates.writes[write];
        let drawn = self.drawer.draw(operation, &episode.scene, None).filter(|_| !episode.is_broken)?;
        let has_succeeded = self.send(episode, &operation.name.clone(), &drawn, Role::Setup).await;
        self.knowledge[write].tries += 1;
        self.knowledge[write].successes += u32::from(has_succeeded);
        Some(has_succeeded)
    }

    /// Chooses the reads of an episode, and makes them.
    async fn read(&mut self, episode: &mut Episode, is_wanted: impl Fn(&Operation) -> bool) {
        let mut all = BTreeMap::new();
        for operation in self.templates.reads.iter().filter(|it| is_wanted(it)) {
            all.extend(
                self.drawer
                    .variants(operation, &episode.scene)
                    .into_iter()
                    .map(|it| (it.text.clone(), (&operation.name, it))),
            );
        }
        let step = |(operation, drawn): &(&String, Drawn)| Step {
            id: 0,
            operation: (*operation).clone(),
            text: drawn.text.clone(),
        };
        episode.trial.reads = all.values().map(step).collect();

        let successes =
            if episode.is_broken { None } else { self.session.read(&episode.space, &episode.trial).await };
        episode.is_broken = successes.is_none();
        for ((_, drawn), has_succeeded) in all.values().zip(successes.unwrap_or_default()) {
            self.drawer.learn(drawn, &mut Scene::default(), has_succeeded);
            // Redis refuses a read only for its syntax, or for the type of its key.
            if !has_succeeded && self.session.conditions.speaks_redis {
                episode.trial.reads.retain(|it| it.text != drawn.text);
            }
        }
    }

    /// Chooses one of the writes that have seldom succeeded, unless they always fail.
    fn rare_write(&mut self, factor: impl Fn(&Operation) -> f64) -> usize {
        let weight = |(it, operation): (&Knowledge, _)| {
            let uses = 1.0
                + f64::from(it.successes) * if it.recipe.is_some() { 1.0 } else { 0.5 }
                + f64::from(it.tries) / 3.0;
            factor(operation) / (uses * uses)
        };
        self.drawer
            .weighted(&self.knowledge.iter().zip(&self.templates.writes).map(weight).collect::<Vec<_>>())
    }

    /// Makes writes of one group in a space, which is then compared at rest.
    async fn fill(&mut self) {
        let weight = |it: &Operation| (it.decisions() as f64 + 1.0).powi(2);
        let mut episode = self.begin().await;
        let mut write = self.rare_write(weight);
        let group = self.templates.writes[write].group.clone();
        for _ in 0..self.drawer.rng.pick(&[1, 3, 10, 30, 60]).copied().unwrap_or(1) {
            self.attempt(&mut episode, write).await;
            write = self.rare_write(|it| weight(it) * if it.group == group { 1.0 } else { 0.01 });
        }
        self.read(&mut episode, |it| it.group == group || it.group.is_empty()).await;
        self.session.keep(episode.space, Arc::new(episode.trial));
    }

    /// Returns a rare write, and then what should precede it: one that it may undo, and those that create its
    /// objects.
    fn with_prerequisites(&mut self, scene: &Scene) -> Vec<usize> {
        let write = self.rare_write(|_| 1.0);
        let path = |it: usize| self.templates.writes[it].name.split([' ', '?']).nth(1).unwrap_or_default();
        let parent = path(write).rsplit_once('/').map(|it| it.0);
        let is_sibling = |it: &usize| {
            *it != write
                && (path(*it) == path(write) || path(write).ends_with('}') && Some(path(*it)) == parent)
        };
        let siblings: Vec<_> = (0..self.knowledge.len()).filter(is_sibling).collect();

        let known = &self.knowledge[write];
        let may_need_one = known.recipe.is_none()
            && (known.tries > 0 || self.templates.writes[write].name.starts_with("DELETE"));
        let mut all: Vec<_> = [write]
            .into_iter()
            .chain(self.drawer.rng.pick(&siblings).copied().filter(|_| may_need_one))
            .collect();
        let mut next = 0;
        while let Some(later) = all.get(next).copied() {
            let creators = self.creators(later, scene, self.templates.writes[later].fields().count() < 6);
            all.extend(
                creators
                    .into_iter()
                    .filter(|it| !all[next..].contains(it) && all.len() < 8)
                    .collect::<Vec<_>>(),
            );
            next += 1;
        }
        all
    }

    /// Returns the writes that create the objects which the required or all fields of a write name, and which
    /// a scene lacks.
    fn creators(&self, write: usize, scene: &Scene, are_all: bool) -> Vec<usize> {
        let writes = &self.templates.writes;
        let creator = |kind: String| {
            let all = (0..writes.len())
                .filter(|it| super::ids::created_by(&writes[*it].name).as_ref() == Some(&kind));
            all.min_by_key(|it| writes[*it].name.len()).filter(|it| *it != write)
        };
        self.drawer.missing_kinds(&writes[write], scene, are_all).into_iter().filter_map(creator).collect()
    }

    async fn survey(&mut self) {
        // The writes with an effect, each with its step and the fields that it has changed.
        let mut episode = self.begin().await;
        let mut done = Vec::<(usize, u32, BTreeSet<(String, String)>)>::new();
        self.read(&mut episode, |_| true).await;
        let end = episode.trial.setup.len() + SURVEY_WRITES;
        let mut planned = Vec::new();
        for _ in 0..20 * SURVEY_WRITES {
            if planned.is_empty() && episode.trial.setup.len() < end {
                planned = self.with_prerequisites(&episode.scene);
            }
            let Some(write) = planned.pop().filter(|_| self.session.progress() < 1.0) else { break };
            let Some(has_succeeded) = self.attempt(&mut episode, write).await else { continue };
            let last = self.session.evidence.spaces.get(&episode.space).and_then(|it| it.setup.last());
            if last.is_some_and(|it| (401..=405).contains(&it.answer.status)) {
                continue;
            }
            self.read(&mut episode, |_| true).await;

            let evidence = &self.session.evidence;
            let Some((space, last)) =
                evidence.spaces.get(&episode.space).and_then(|it| Some((it, it.setup.last()?)))
            else {
                continue;
            };
            let changes = evidence.last_changes(space);
            let known = &mut self.knowledge[write];
            if changes.is_empty() || episode.is_broken {
                continue;
            }
            if has_succeeded {
                let is_needed = |(_, id, other): &&(usize, u32, BTreeSet<_>)| {
                    last.step.text.contains(&format!("${{{id}/")) || !other.is_disjoint(&changes)
                };
                let recipe: Vec<_> = done.iter().filter(is_needed).map(|it| it.0).collect();
                known.recipe = [known.recipe.take(), Some(recipe)].into_iter().flatten().min_by_key(Vec::len);
                done.push((write, last.step.id, changes));
            } else if (400..500).contains(&last.answer.status)
                && known.suspicions < 3
                && self.session.is_concurrent()
            {
                (known.suspicions, self.trials) = (known.suspicions + 1, self.trials + 1);
                let mut alone = Trial { number: self.trials, ..episode.trial.clone() };
                alone.pair.extend(alone.setup.pop());
                // With twins before and after the subject, a field that follows the time shows as noise.
                if let Some(twin) = self.session.prepare(&alone).await {
                    self.session.read(&twin, &alone).await;
                }
                self.session.race(&Arc::new(alone), 0, Duration::ZERO, true).await;
            }
        }

        // An equal space shows which fields are noise.
        let trial = Arc::new(episode.trial);
        if episode.is_broken || trial.setup.is_empty() {
            self.session.pause().await;
        } else if let Some(equal) = self.session.prepare(&trial).await {
            self.session.keep(equal, Arc::clone(&trial));
            self.session.keep(episode.space, trial);
        }
    }

    /// Returns the reads and the fields that a write changes.
    fn footprint(&self, write: usize) -> BTreeSet<&str> {
        let changes = self.session.evidence.footprint(&self.templates.writes[write].name).unwrap_or_default();
        changes.into_iter().flat_map(|(read, field)| [&**read, field]).collect()
    }

    /// Returns the pair that was tried least for how much its writes have in common. Most races are those of
    /// a write with itself, so these pairs come first, and get every second turn.
    fn next_pair(&mut self, turn: u32) -> Option<[usize; 2]> {
        let mut known: Vec<_> =
            (0..self.knowledge.len()).filter(|it| self.knowledge[*it].successes > 0).collect();
        self.drawer.rng.shuffle(&mut known);
        let tries = |pair: [usize; 2]| f64::from(self.tried.get(&pair).copied().unwrap_or(0));
        let least = |pairs: Vec<(f64, [usize; 2])>| pairs.into_iter().min_by(|a, b| a.0.total_cmp(&b.0));

        // A write with more effects has more ways to race. One that keeps a count also shows a race that
        // would otherwise be harmless.
        let footprints: BTreeMap<_, _> = known.iter().map(|it| (*it, self.footprint(*it))).collect();
        let of_itself = |it: &usize| {
            let write = &self.templates.writes[*it];
            let effects = (footprints[it].len() as f64 + 1.0).sqrt().min(3.0);
            let is_creation = super::ids::created_by(&write.name).is_some() && write.name.starts_with("POST");
            let of_count = if self.session.evidence.keeps_count(&write.name) { 5 } else { 1 };
            // Each two fields of an update are a pair of their own.
            let factor = if is_creation { 1 } else { write.optional_fields().clamp(of_count, 10) };
            (tries([*it; 2]) / (effects * factor as f64), [*it; 2])
        };
        let (load, own) = least(known.iter().map(of_itself).collect())?;
        if load == 0.0 || turn % 2 == 1 {
            return Some(own);
        }

        let pairs =
            known.iter().flat_map(|one| known.iter().map(move |other| [*one, *other])).filter(|[a, b]| a < b);
        let related = pairs.filter_map(|pair| {
            let [one, other] = pair.map(|it| &footprints[&it]);
            let common = one.intersection(other).count() as f64;
            if common > 0.0 {
                Some(((tries(pair) + 1.0) * ((one.len() + other.len()) as f64 / common).sqrt(), pair))
            } else {
                None
            }
        });
        Some(least(related.collect()).map_or(own, |it| it.1))
    }

    /// Adds a write to a list after those of its recipe, unless it is there.
    fn add_with_recipe(&self, write: usize, depth: usize, list: &mut Vec<usize>) {
        for earlier in self.knowledge[write].recipe.iter().flatten().filter(|_| depth < 3) {
            self.add_with_recipe(*earlier, depth + 1, list);
        }
        if depth > 0 && !list.contains(&write) {
            list.push(write);
        }
    }

    /// Returns the writes that precede a pair: those that it needs, and from its second round on some related
    /// ones.
    fn preparation(&mut self, pair: [usize; 2], round: u32) -> Vec<usize> {
        let own = &self.footprint(pair[0]) | &self.footprint(pair[1]);
        let weight = |it: usize| match self.footprint(it).intersection(&own).count() {
            _ if self.knowledge[it].successes == 0 => 0.0,
            0 => 0.1,
            _ if self.templates.writes[it].name.starts_with("DELETE") => 0.1,
            _ => 1.0,
        };
        let weights: Vec<_> = (0..self.knowledge.len()).map(weight).collect();

        let mut list = Vec::new();
        for write in pair {
            self.add_with_recipe(write, 0, &mut list);
        }
        // With a second object, a write can also race with itself for what both have in common.
        if pair[0] == pair[1] && round % 4 >= 2 {
            list.extend(self.creators(pair[0], &self.scene, false).last());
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

    async fn make_all(&mut self, episode: &mut Episode, writes: Vec<usize>) {
        for write in writes {
            for _ in 0..TRIES {
                if self.attempt(episode, write).await != Some(false) {
                    break;
                }
            }
        }
    }

    /// Lets a first twin find a request of a write that succeeds, and fails each of its writes to the
    /// database.
    async fn try_interruptions(&mut self, write: usize, round: u32) {
        let mut episode = self.begin().await;
        let preparation = self.preparation([write; 2], round);
        self.make_all(&mut episode, preparation).await;

        let operation = self.templates.writes[write].name.clone();
        let Some(drawn) = self.draw_with_objects(&mut episode, write, Some(Variation::Wide)).await else {
            return;
        };
        if !episode.is_broken && self.send(&mut episode, &operation, &drawn, Role::Twin).await {
            self.read(&mut episode, |_| true).await;
            if !episode.is_broken && !episode.trial.reads.is_empty() {
                self.session.interrupt(&Arc::new(episode.trial), END_OF_INTERRUPTIONS).await;
            }
        }
    }

    /// Makes the next round of a pair of writes. Each round of a write with itself varies something else, so
    /// a refusal must not skip it.
    async fn try_pair(&mut self, pair: [usize; 2]) {
        let round = self.tried.get(&pair).copied().unwrap_or(0);
        self.tried.insert(pair, round + 1);
        for _ in 0..if pair[0] == pair[1] { TRIES } else { 1 } {
            if self.try_round(pair, round).await {
                break;
            }
        }
    }

    /// Lets a first twin find two requests for a pair of writes, and sends these to subjects. Returns whether
    /// it has found them.
    async fn try_round(&mut self, mut pair: [usize; 2], round: u32) -> bool {
        self.drawer.rng.shuffle(&mut pair);
        let mut episode = self.begin().await;
        let preparation = self.preparation(pair, round);
        self.make_all(&mut episode, preparation).await;

        let is_split = pair[0] == pair[1]
            && !(round as usize).is_multiple_of(self.templates.writes[pair[0]].optional_fields().clamp(1, 5));
        let Some(first) =
            self.draw_with_objects(&mut episode, pair[0], is_split.then_some(Variation::Wide)).await
        else {
            return false;
        };
        first.favour(&mut episode.scene);
        let operation = &self.templates.writes[pair[1]];
        let second = match first.choices.keys().cycle().nth((round - round / 4) as usize) {
            _ if pair[0] != pair[1] => self.draw_with_objects(&mut episode, pair[1], None).await,
            _ if is_split => self.drawer.draw(operation, &episode.scene, Some(Variation::Complement(&first))),
            Some(place) if !round.is_multiple_of(4) => {
                self.drawer.draw(operation, &episode.scene, Some(Variation::OneChange(&first, place)))
            }
            _ => Some(first.clone()),
        };
        let Some(second) = second.filter(|_| !episode.is_broken) else { return false };

        let [one, other] = pair.map(|it| self.templates.writes[it].name.clone());
        let begin = self.session.now();
        if !self.send(&mut episode, &one, &first, Role::Twin).await {
            return false;
        }
        self.send(&mut episode, &other, &second, Role::Twin).await;
        let duration = self.session.now().since(begin) / 2;

        // A footprint may lack what a write changes only sometimes, or in the background.
        let is_thorough = round % 4 == 1 || pair.iter().any(|it| self.footprint(*it).is_empty());
        let changed: BTreeSet<_> =
            pair.iter().flat_map(|it| self.footprint(*it)).map(str::to_owned).collect();
        self.read(&mut episode, |it| is_thorough || is_split || changed.contains(&it.name)).await;
        if !episode.is_broken && !episode.trial.reads.is_empty() {
            let trial = Arc::new(episode.trial);
            self.session.race(&trial, 0, Duration::ZERO, true).await;

            // Equal requests reach their critical steps together. Of different ones, either may need a head
            // start.
            let head_starts: &[f64] = match (pair[0] == pair[1], is_split) {
                (true, false) => &[0.0, 0.0, 0.3],
                (true, true) => &[0.5, 0.5, 1.0, 1.0],
                _ => &[0.5],
            };
            for (first, longest) in (1..).zip(head_starts) {
                let gap = duration.mul_f64(longest * self.drawer.rng.fraction());
                self.session.race(&trial, first, gap, false).await;
            }
        }
        true
    }
}
