//! Records which places the programs of nodes reach, and holds a thread at a place for which a fault waits.
//!
//! * A *place* is a named point in a program, such as the entry of a function (`function:NAME`) or a system
//!   call with its callers (`sync:NAME`).
//! * An *ambush* is a fault that waits for a place. When a thread gets there, that is a *hit*: the thread is
//!   *held* for a while, and the hit is reported to the controller, the program that injects faults.
//! * A *survey* lists the places that the servers have reached.
//! * An *image* is an executable or a library with its table of functions.
//!
//! Until a thread is held, nothing here takes virtual time or a random number. So a run with a further ambush
//! is the same up to its hit.

mod ambushes;
mod breakpoints;
mod interpreted;
mod stacks;
pub mod templates;

pub use breakpoints::{Passage, Program};
pub use interpreted::install_hooks;

use super::code::{Image, Origin};
use super::place_data::{Ambush, Catalogued, Depth, PlaceHit, Survey, Visit, Watch};
use super::requests::Host;
use ambushes::Ambushes;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// A program counts as a server if one of its processes is this many nanoseconds old when it writes or sends.
/// Other programs are tools and probes.
const AGE_OF_SERVERS: u64 = 1_000_000_000;
/// The largest number of places of a run other than functions. Text with random words would make ever more.
const MAX_OTHERS: usize = 5_000;

#[derive(Debug, Default)]
pub struct Places {
    /// `None` in a world without places.
    watch: Option<Watch>,
    ambushes: Ambushes,
    /// The hits of which the controller does not know yet.
    pub hits: Vec<PlaceHit>,
    now: u64,
    /// When the main phase has begun, while it lasts.
    main_phase: Option<u64>,
    /// The files by their paths, with their numbers in `images` if they have functions.
    numbers: BTreeMap<String, Option<usize>>,
    images: Vec<Known>,
    /// The visited places other than functions of `images`, by the path of their program and their name.
    others: BTreeMap<(Rc<str>, String), (Origin, Seen)>,
    /// The functions that interpreters have declared, by their programs and names.
    declared: BTreeMap<(Rc<str>, String), Catalogued>,
    servers: BTreeSet<Rc<str>>,
    /// The places for which a fault has waited in vain so far.
    unmet: BTreeSet<String>,
}

/// An image, with what this run has seen of it.
#[derive(Debug)]
struct Known {
    image: Image,
    /// The programs that have mapped it.
    programs: BTreeSet<Rc<str>>,
    /// The first visit of each function of the image.
    seen: Vec<Seen>,
}

/// When a place was first visited. The order of the variants matters: the minimum of two visits is kept.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Seen {
    /// First at this time of the main phase, and on this machine.
    At(u64, Host),
    OutsideMainPhase,
    Never,
}

impl Places {
    pub fn new(watch: Option<Watch>) -> Places {
        let ambushes = watch.iter().flat_map(|watch| &watch.ambushes);
        let unmet = ambushes.map(|ambush| ambush.place.clone()).collect();
        Places { watch, unmet, ..Places::default() }
    }

    pub fn are_watched(&self) -> bool {
        self.watch.is_some()
    }

    fn depth(&self) -> Option<Depth> {
        self.watch.as_ref()?.survey
    }

    pub fn set_time(&mut self, now: u64) {
        debug_assert!(now >= self.now, "the time of the world goes back");
        self.now = now;
        self.ambushes.advance(now);
    }

    /// Begins or ends the main phase, in which faults are injected.
    pub fn set_main_phase(&mut self, lasts: bool) {
        self.main_phase = if lasts { Some(self.now) } else { None };
        let planned = match &self.watch {
            Some(watch) if lasts => watch.ambushes.clone(),
            _ => Vec::new(),
        };
        self.ambushes.replace_planned(planned, self.now);
    }

    /// Replaces the ambushes that the controller has requested before.
    pub fn request(&mut self, ambushes: Vec<Ambush>) {
        self.unmet.extend(ambushes.iter().map(|ambush| ambush.place.clone()));
        self.ambushes.replace_requested(ambushes, self.now);
    }

    fn seen_now(&self, host: Host) -> Seen {
        self.main_phase.map_or(Seen::OutsideMainPhase, |begin| Seen::At(self.now - begin, host))
    }

    /// Notes that a program writes or sends. Returns whether the name of that place is needed.
    pub fn wants(&mut self, program: &Program, kind: &str) -> bool {
        if self.now - program.started >= AGE_OF_SERVERS {
            self.servers.insert(Rc::clone(&program.path));
        }
        self.depth().is_some() || self.ambushes.awaits_kind(kind)
    }

    /// Notes that a thread is at a place without a breakpoint. If an ambush hits, returns for how many
    /// nanoseconds the thread is held; 0 holds its whole machine until the fault is injected.
    pub fn reach(
        &mut self,
        program: &Program,
        place: String,
        origin: Origin,
        location: impl FnOnce(&Places) -> String,
    ) -> Option<u64> {
        let is_eligible = origin == Origin::Own && self.servers.contains(&program.path);
        let hit = self.ambushes.count(program.host, |armed| armed.matches(&place, is_eligible));
        let held = hit.map(|ambush| self.report(ambush, program, &place, location(self)));

        if self.depth().is_some() && self.others.len() < MAX_OTHERS {
            let now = self.seen_now(program.host);
            let (_, seen) = self.others.entry((Rc::clone(&program.path), place)).or_insert((origin, now));
            *seen = now.min(*seen);
        }
        held
    }

    /// Like [`Places::reach`], for a line of a log or an assertion.
    pub fn reach_text(&mut self, program: &Program, names: templates::Names) -> Option<u64> {
        // Stored runs may wait for a line by its `former` name (`templates.rs`). The hit is then reported
        // under that name, so that a repeated run has the recorded history.
        if let Some(former) = &names.former {
            let hit = self.ambushes.count(program.host, |armed| {
                armed.matches(former, false)
                    && !names.place.as_ref().is_some_and(|place| armed.matches(place, false))
            });
            if let Some(ambush) = hit {
                return Some(self.report(ambush, program, former, String::new()));
            }
        }
        self.reach(program, names.place?, Origin::Own, |_| String::new())
    }

    fn report(&mut self, ambush: Ambush, program: &Program, place: &str, location: String) -> u64 {
        let held = ambush.held.as_nanos() as u64;
        self.unmet.remove(&ambush.place);
        self.hits.push(PlaceHit { ambush, host: program.host, place: place.to_owned(), location });
        held
    }

    /// Returns the places of faults whose patterns match no function of any program that has run.
    pub fn unknown_functions(&self) -> Vec<&str> {
        // A search takes its names from the programs.
        if self.depth().is_some() {
            return Vec::new();
        }
        let unmet = self.unmet.iter().map(String::as_str);
        unmet
            .filter(|place| {
                place.strip_prefix("function:").is_some_and(|pattern| !self.has_function(pattern))
            })
            .collect()
    }

    /// Returns whether a pattern matches a function of a program that has run.
    fn has_function(&self, pattern: &str) -> bool {
        self.declared.keys().any(|(_, name)| ambushes::is_named(name, pattern))
            || self.images.iter().any(|Known { image, .. }| {
                image.candidates(pattern).any(|function| ambushes::is_named(image.name_of(function), pattern))
            })
    }

    /// Returns what the servers have reached.
    pub fn survey(&self) -> Survey {
        let mut all: BTreeMap<String, (Origin, Seen)> = BTreeMap::new();
        for ((program, place), (origin, seen)) in &self.others {
            if self.servers.contains(program) {
                merge_visit(&mut all, place.clone(), *origin, *seen);
            }
        }

        let mut survey = Survey::default();
        let is_whole = self.depth() == Some(Depth::All);
        for Known { image, seen, .. } in
            self.images.iter().filter(|known| !known.programs.is_disjoint(&self.servers))
        {
            for (number, function) in image.functions.iter().enumerate() {
                if seen[number] != Seen::Never {
                    merge_visit(&mut all, breakpoints::place(image, number), function.origin, seen[number]);
                }
                if is_whole && function.origin == Origin::Own {
                    let entry = Catalogued {
                        module: image.module_of(number).to_owned(),
                        digest: image.digest(number),
                    };
                    survey.add_function(&image.name, image.name_of(number), entry);
                }
            }
        }
        for ((program, name), entry) in &self.declared {
            if is_whole && self.servers.contains(program) {
                survey.add_function(&entry.module, name, entry.clone());
            }
        }

        for (place, (origin, seen)) in all {
            let first = if let Seen::At(time, host) = seen { Some((time / 1_000_000, host)) } else { None };
            survey.places.insert(place, Visit { is_own: origin == Origin::Own, first });
        }
        survey
    }
}

/// Adds a visit of a place. Of several visits, the earliest time and the origin closest to the program count.
fn merge_visit(all: &mut BTreeMap<String, (Origin, Seen)>, place: String, origin: Origin, seen: Seen) {
    let (known_origin, first_seen) = all.entry(place).or_insert((origin, seen));
    *known_origin = origin.min(*known_origin);
    *first_seen = seen.min(*first_seen);
}
