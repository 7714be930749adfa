//! Names a system call by the functions that have led to it.

use super::{Places, Program, templates};
use crate::virtual_time::code::{Frame, Origin};
use crate::virtual_time::layout::PROGRAM;
use crate::virtual_time::trace::system_call::SystemCall;
use crate::virtual_time::trace::tracee::Tracee;
use history::internal::Access;

/// So many of the program's own functions name a call, and they are looked for among so many frames.
const NAMED_FRAMES: usize = 3;
const MAX_FRAMES: usize = 24;
const PAGE: u64 = 4096;

impl Places {
    /// Like [`Places::reach`], for a call on a file or to a receiver.
    pub fn reach_call(
        &mut self,
        program: &Program,
        (tracee, call): (Tracee, &SystemCall),
        access: Access,
        subject: &str,
    ) -> Option<u64> {
        let callers = self.callers(program, tracee, call);
        let names: Vec<_> =
            callers.iter().rev().map(|(image, it, _)| self.images[*image].image.name_of(*it)).collect();

        // Interpreted programs have no such functions.
        let name = if names.is_empty() { templates::of_subject(access, subject) } else { names.join("/") };
        self.reach(program, ([access.name(), ":", &name].concat(), Origin::Own), |places| {
            match callers.first() {
                Some((image, _, address)) => {
                    format!("{}, {subject}", places.images[*image].image.location(*address))
                }
                None => subject.to_owned(),
            }
        })
    }

    /// Describes the innermost own functions on a stack; `None` if the program is Tribunal itself.
    pub fn stack(&self, program: &Program, tracee: Tracee, call: &SystemCall) -> Option<String> {
        let frame = |(image, function, address): (usize, usize, u64)| {
            let image = &self.images[image].image;
            format!(" in {} ({})", image.name_of(function), image.location(address))
        };
        if &*program.path == PROGRAM {
            return None;
        }
        Some(self.callers(program, tracee, call).into_iter().map(frame).collect())
    }

    /// Returns the innermost own functions on a stack, each with its image before it and the address of its
    /// call after it.
    fn callers(&self, program: &Program, tracee: Tracee, call: &SystemCall) -> Vec<(usize, usize, u64)> {
        let mut read = (0, Vec::new());
        let mut word = |address: u64| {
            if address.wrapping_sub(read.0) >= read.1.len() as u64 {
                read = (address, tracee.bytes(address, (PAGE - address % PAGE) as usize)?);
            }
            Some(u64::from_ne_bytes(*read.1[(address - read.0) as usize..].first_chunk()?))
        };

        let (stack, base) = call.stack();
        let mut next = Some(Frame { instruction: call.address(), stack, base });
        let frames = std::iter::from_fn(|| {
            let frame = next?;
            let (image, address) = program.locate(frame.instruction.wrapping_sub(1))?;
            next = self.images[image].image.caller(address, frame, &mut word);
            Some((image, address))
        });

        let own = frames.take(MAX_FRAMES).filter_map(|(number, address)| {
            let image = &self.images[number].image;
            Some((
                number,
                image.function_at(address).filter(|it| image.functions[*it].origin == Origin::Own)?,
                address,
            ))
        });
        own.take(NAMED_FRAMES).collect()
    }
}
