//! Lets faults wait for *places*, such as the entries of functions, in Python programs.
//!
//! A hook in the interpreter (`sitecustomize.py`) reports each place with a system call. If a fault holds the
//! thread there, the hook sleeps, so that other threads get the GIL. The hook has a flag for each place, and
//! reports the place only while that is set. The supervisor clears the flags of places for which no fault
//! waits.

use super::{Places, Program};
use crate::virtual_time::code::Origin;
use crate::virtual_time::layout::{HOOKS, Layout, RUN};
use crate::virtual_time::place_data::Catalogued;
use crate::virtual_time::trace::tracee::Tracee;
use std::path::Path;
use std::rc::Rc;
use std::{fs, io};

/// The number of flags, one byte each. It must equal `FLAGS` in `sitecustomize.py`.
const FLAGS: usize = 1 << 15;

/// Writes the hook, and puts it on the path of modules of the nodes.
pub fn install_hooks(layout: &mut Layout) -> io::Result<()> {
    let directory = layout.run.join(HOOKS);
    let mut path = Path::new(RUN).join(HOOKS).into_os_string();
    for (_, given) in layout.environment.extract_if(.., |(name, _)| name == "PYTHONPATH") {
        path.extend([":".into(), given]);
    }
    layout.environment.push(("PYTHONPATH".into(), path));

    fs::create_dir_all(&directory)?;
    fs::write(directory.join("sitecustomize.py"), include_str!("sitecustomize.py"))?;
    // A file of this name keeps Python from creating its cache directory. Otherwise the first interpreter
    // would leave compiled code for the others.
    fs::write(directory.join("__pycache__"), "")
}

/// Sets all flags of the hook, so that it reports each place again.
pub(super) fn ask_again(program: &Program, tracee: Tracee) {
    if let Some(address) = program.flags {
        tracee.write(address, &[1; FLAGS]);
    }
}

impl Places {
    /// Handles a report of the hook. Returns for how many nanoseconds a fault holds the thread; `None` if no
    /// fault hits. `flags` is the address of the hook's flags, and `number` the index of this place's flag.
    pub fn reach_reported(
        &mut self,
        program: &mut Program,
        tracee: Tracee,
        report: &str,
        flags: u64,
        number: u64,
    ) -> Option<u64> {
        // A visit has three lines, such as `own`, `function:app.save` and `app.py:12`. A declaration only
        // announces a function of a loaded module, with a digest of its code, for the list of all functions.
        let (origin, place, location) = match report.split('\n').collect::<Vec<_>>()[..] {
            ["own", place, location] => (Origin::Own, place, location),
            ["library", place, location] => (Origin::Library, place, location),
            ["declared", module, name, digest] => {
                let entry = Catalogued { module: module.to_owned(), digest: digest.parse().ok()? };
                self.declared.insert((Rc::clone(&program.path), name.to_owned()), entry);
                return None;
            }
            _ => return None,
        };

        program.flags = Some(flags);
        let held = self.reach(program, place.to_owned(), origin, |_| location.to_owned());
        if !self.ambushes.armed.iter().any(|armed| armed.matches(place, origin == Origin::Own)) {
            tracee.write(flags.wrapping_add(number), &[0]);
        }
        held
    }
}
