//! Names a system call by the functions that have led to it.
//!
//! The stack of the calling thread is unwound, and the innermost functions of the program's own code (not of
//! its libraries) are kept. The name is the kind of access, a colon, and these functions from the outermost
//! to the innermost, separated by slashes. If there are no such functions, the name is derived from the
//! subject of the call: its file or its receiver. An image is a loaded program or library.

use super::{Places, Program, templates};
use crate::virtual_time::code::{Frame, Origin};
use crate::virtual_time::layout::PROGRAM;
use crate::virtual_time::trace::system_call::SystemCall;
use crate::virtual_time::trace::tracee::Tracee;
use history::Access;

/// The largest number of functions in the name of a call.
const NAMED_FRAMES: usize = 3;
/// The largest number of frames that are unwound to find these functions.
const MAX_FRAMES: usize = 24;
const PAGE: u64 = 4096;

/// A function on a stack.
struct Caller {
    image: usize,
    function: usize,
    /// The address of its call, in the file of the image.
    address: u64,
}

/// Reads the stack of a thread, a page at a time.
struct StackReader {
    tracee: Tracee,
    /// The address of `bytes`, which were read last.
    begin: u64,
    bytes: Vec<u8>,
}

impl StackReader {
    fn word(&mut self, address: u64) -> Option<u64> {
        // An address below `begin` wraps around, so one comparison checks both ends of the buffer.
        if address.wrapping_sub(self.begin) >= self.bytes.len() as u64 {
            self.bytes = self.tracee.bytes(address, (PAGE - address % PAGE) as usize)?;
            self.begin = address;
        }
        let offset = (address - self.begin) as usize;
        Some(u64::from_ne_bytes(*self.bytes[offset..].first_chunk()?))
    }
}

impl Places {
    /// Notes that a thread is about to make a call on a file or to a receiver. The name of the call is a
    /// *place*, a point for which a fault can wait. Returns how long the thread is held, if a fault waits
    /// here.
    pub fn reach_call(
        &mut self,
        program: &Program,
        tracee: Tracee,
        call: &SystemCall,
        access: Access,
        subject: &str,
    ) -> Option<u64> {
        let callers = self.callers(program, tracee, call);
        let names: Vec<_> = callers
            .iter()
            .rev()
            .map(|caller| self.images[caller.image].image.name_of(caller.function))
            .collect();

        // Interpreted programs have no such functions.
        let name = if names.is_empty() { templates::of_subject(access, subject) } else { names.join("/") };
        self.reach(program, [access.name(), ":", &name].concat(), Origin::Own, |places| {
            match callers.first() {
                Some(Caller { image, address, .. }) => {
                    format!("{}, {subject}", places.images[*image].image.location(*address))
                }
                None => subject.to_owned(),
            }
        })
    }

    /// Describes the innermost own functions on a stack; `None` if the program is Tribunal itself.
    pub fn stack(&self, program: &Program, tracee: Tracee, call: &SystemCall) -> Option<String> {
        if &*program.path == PROGRAM {
            return None;
        }
        let mut text = String::new();
        for Caller { image, function, address } in self.callers(program, tracee, call) {
            let image = &self.images[image].image;
            text += &format!(" in {} ({})", image.name_of(function), image.location(address));
        }
        Some(text)
    }

    /// Returns the innermost own functions on a stack.
    fn callers(&self, program: &Program, tracee: Tracee, call: &SystemCall) -> Vec<Caller> {
        let mut reader = StackReader { tracee, begin: 0, bytes: Vec::new() };
        let (stack, base) = call.stack();
        let mut next = Some(Frame { instruction: call.address(), stack, base });

        let mut callers = Vec::new();
        for _ in 0..MAX_FRAMES {
            let Some(frame) = next else { break };
            // A frame holds a return address. One byte earlier lies within the call instruction.
            let Some((number, address)) = program.locate(frame.instruction.wrapping_sub(1)) else { break };
            let image = &self.images[number].image;
            next = image.caller(address, frame, |address| reader.word(address));

            if let Some(function) = image.function_at(address)
                && image.functions[function].origin == Origin::Own
            {
                callers.push(Caller { image: number, function, address });
            }
            if callers.len() == NAMED_FRAMES {
                break;
            }
        }
        callers
    }
}
