//! Watches the entries of functions with breakpoints.
//!
//! A function gets a breakpoint if an *ambush* (a fault that waits for it) is armed, or if the *survey* of
//! reached functions has not seen it yet. [`Places::prepare`] inserts the missing breakpoints before a thread
//! runs. [`Places::pass`] removes the breakpoint that a thread has reached, and sets it again only if an
//! ambush still waits for the function.
//!
//! There is no list of breakpoints: a trap at the entry of a function is ours unless the file has one there.

use super::{Known, Places, Seen};
use crate::virtual_time::code::{Image, Origin};
use crate::virtual_time::layout::PROGRAM;
use crate::virtual_time::place_data::Depth;
use crate::virtual_time::requests::Host;
use crate::virtual_time::trace::tracee::{Mapping, Stop, Tracee};
use crate::virtual_time::trace::traps::{self, SignalAction};
use std::fs::{self, File};
use std::ops::Range;
use std::rc::Rc;

/// The program of a process. A process that is forked inherits it, with the breakpoints.
#[derive(Debug, Clone)]
pub struct Program {
    pub(super) path: Rc<str>,
    pub(super) host: Host,
    pub(super) started: u64,
    loaded: Vec<Loaded>,
    pub has_new_code: bool,
    /// The action that the program has set for `SIGTRAP`.
    pub trap_action: Option<SignalAction>,
    /// The process from which it was forked.
    pub parent: Option<Tracee>,
    /// `Ambushes::generation` and `Places::main_phase` when its breakpoints were last updated. The generation
    /// grows whenever more places must be watched, so with an equal one only new code can lack breakpoints.
    generation: u64,
    main_phase: Option<u64>,
    /// The address of the flags with which its interpreter decides whether to report a place.
    pub(super) flags: Option<u64>,
}

/// The code of an image in a process.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Loaded {
    range: Range<u64>,
    image: usize,
    /// The load bias: an address in the process minus the same address in the file.
    bias: u64,
}

/// What a thread does after a breakpoint.
pub enum Passage {
    GoesOn,
    /// An ambush has hit, and the thread is held for this many nanoseconds.
    Held(u64),
    /// Its first instruction has led to this stop.
    Stopped(Stop),
}

pub(super) fn place(image: &Image, function: usize) -> String {
    ["function:", image.name_of(function)].concat()
}

impl Program {
    /// Returns the number of the image that has an address, and the address in its file.
    pub(super) fn locate(&self, address: u64) -> Option<(usize, u64)> {
        let loaded = self.loaded.iter().find(|loaded| loaded.range.contains(&address))?;
        Some((loaded.image, address.wrapping_sub(loaded.bias)))
    }
}

impl Places {
    /// Gives the process of a stopped thread the breakpoints that it lacks.
    pub fn prepare(&mut self, program: &mut Option<Program>, tracee: Tracee, host: Host) {
        let program = program.get_or_insert_with(|| Program {
            path: fs::read_link(format!("/proc/{}/exe", tracee.0))
                .unwrap_or_default()
                .to_string_lossy()
                .into(),
            host,
            started: self.now,
            loaded: Vec::new(),
            has_new_code: true,
            trap_action: None,
            parent: None,
            generation: 0,
            main_phase: None,
            flags: None,
        });
        if !program.has_new_code && program.generation == self.ambushes.generation {
            return;
        }

        let before = program.loaded.clone();
        if std::mem::take(&mut program.has_new_code) {
            // Each program of a node begins as a copy of Tribunal.
            let is_copy = &*program.path == PROGRAM;
            let code = tracee
                .mappings()
                .into_iter()
                .filter(|mapping| mapping.is_code && !mapping.is_shared && mapping.inode != 0 && !is_copy);
            program.loaded = code.filter_map(|mapping| self.load(tracee, mapping, &program.path)).collect();
        }
        for loaded in &program.loaded {
            let functions = self.watched(program, loaded.image, !before.contains(loaded));
            let image = &self.images[loaded.image].image;
            let mut entries = Vec::new();
            for function in functions {
                let address = image.functions[function].addresses.start.wrapping_add(loaded.bias);
                if loaded.range.contains(&address) {
                    entries.push((address, image.code(function)));
                }
            }
            traps::insert(tracee, entries);
        }

        super::interpreted::ask_again(program, tracee);
        program.generation = self.ambushes.generation;
        program.main_phase = self.main_phase;
    }

    fn load(
        &mut self,
        tracee: Tracee,
        Mapping { range, offset, path, .. }: Mapping,
        program: &Rc<str>,
    ) -> Option<Loaded> {
        let number = (*self.numbers.entry(path).or_insert_with_key(|path| {
            let image =
                Image::read(&File::open(format!("/proc/{}/root{path}", tracee.0)).ok()?, path, program)?;
            self.images.push(Known {
                seen: vec![Seen::Never; image.functions.len()],
                image,
                programs: [].into(),
            });
            Some(self.images.len() - 1)
        }))?;

        let known = &mut self.images[number];
        known.programs.insert(Rc::clone(program));
        Some(Loaded {
            bias: range.start.wrapping_sub(offset).wrapping_sub(known.image.shift),
            range,
            image: number,
        })
    }

    /// Returns the functions of an image that need a breakpoint in a program, and may have none.
    fn watched(&mut self, program: &Program, number: usize, is_new: bool) -> Vec<usize> {
        let Known { image, seen, .. } = &self.images[number];
        let mut functions = Vec::new();

        // The survey watches functions again when the main phase begins: what has run during the start may
        // run again under load, and only then can a fault be injected there.
        if let Some(depth) = self.depth()
            && (is_new || program.main_phase < self.main_phase)
        {
            let last = if depth == Depth::All { Origin::Library } else { Origin::Own };
            let now = self.seen_now(program.host);
            functions.extend(
                (0..seen.len())
                    .filter(|function| seen[*function] > now && image.functions[*function].origin <= last),
            );
        }

        let is_server = self.servers.contains(&program.path);
        for armed in &mut self.ambushes.armed {
            if (is_new || armed.generation > program.generation) && armed.watches(program.host) {
                functions.extend(armed.functions(number, image, is_server));
            }
        }
        functions
    }

    /// Handles a `SIGTRAP`; `None` if it is not from one of these breakpoints. `parent` is a thread of the
    /// program's parent.
    pub fn pass(
        &mut self,
        program: &Program,
        tracee: Tracee,
        parent: Option<(Tracee, &Program)>,
    ) -> Option<Passage> {
        let address = traps::address(tracee)?;
        let (number, in_file) = program.locate(address)?;
        let now = self.seen_now(program.host);
        let is_server = self.servers.contains(&program.path);
        let Known { image, seen, .. } = &mut self.images[number];
        let function = image
            .function_at(in_file)
            .filter(|function| image.functions[*function].addresses.start == in_file)?;
        let code = Some(image.code(function)).filter(|code| traps::can_have_one(code))?;

        traps::undo(tracee, address, code[0], program.trap_action);
        seen[function] = now.min(seen[function]);

        let mut is_awaited = false;
        let hit = self.ambushes.count(program.host, |armed| {
            let awaits_function = armed.functions(number, image, is_server).binary_search(&function).is_ok();
            is_awaited |= awaits_function;
            awaits_function
        });
        if let Some(ambush) = hit {
            // Another ambush may wait for the same function, and needs its breakpoint back.
            self.ambushes.generation += 1;
            for armed in &mut self.ambushes.armed {
                if armed.functions(number, image, is_server).binary_search(&function).is_ok() {
                    armed.generation = self.ambushes.generation;
                }
            }
            let place = place(image, function);
            let location = image.location(in_file);
            return Some(Passage::Held(self.report(ambush, program, &place, location)));
        }
        if is_awaited {
            return Some(traps::step_over(tracee, address).map_or(Passage::GoesOn, Passage::Stopped));
        }

        // A server that forks for each connection would pay for the same breakpoint in each child.
        if let Some((parent, its_program)) = parent
            && its_program.locate(address) == Some((number, in_file))
        {
            traps::remove(parent, address, code[0]);
        }
        Some(Passage::GoesOn)
    }
}
