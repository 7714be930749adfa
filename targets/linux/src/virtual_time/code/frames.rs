//! Unwinds stacks and finds functions with `.eh_frame`, which even stripped files have.
//!
//! For each instruction, the section tells how to compute the canonical frame address (CFA): the stack
//! pointer of the caller before its call. The return address is the word below the CFA. Only rules based on
//! `rsp` or `rbp` are supported. Code without an entry is assumed to use frame pointers.

use super::{Elf, section};
use gimli::{
    BaseAddresses, CfaRule, CieOrFde, EhFrame, LittleEndian, RegisterRule, UnwindContext, UnwindSection,
    X86_64,
};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Range;

/// The registers that lead from a function to its caller: `rip`, `rsp` and `rbp`.
#[derive(Debug, Clone, Copy)]
pub struct Frame {
    pub instruction: u64,
    pub stack: u64,
    pub base: u64,
}

#[derive(Debug, Default)]
pub struct Frames {
    /// Where `.eh_frame` is in the file.
    place: Range<usize>,
    bases: BaseAddresses,
    /// The addresses of each function, ascending, with the offset of its entry.
    entries: Vec<(Range<u64>, usize)>,
    rules: RefCell<BTreeMap<u64, Option<Rule>>>,
}

/// The CFA is `offset` plus `rbp` if `is_from_base`, and otherwise plus `rsp`. The caller's `rbp` is saved at
/// `saved_base` from the CFA, or else is unchanged.
#[derive(Debug, Clone, Copy)]
struct Rule {
    is_from_base: bool,
    offset: i64,
    saved_base: Option<i64>,
}

/// The rule for code without an entry, such as that of Go.
const FRAME_POINTERS: Rule = Rule { is_from_base: true, offset: 16, saved_base: Some(-16) };

impl Frames {
    pub fn read(elf: &Elf<'_>) -> Frames {
        let Some((address, place)) = section(elf, ".eh_frame") else { return Frames::default() };
        let table = EhFrame::new(&elf.data()[place.clone()], LittleEndian);
        let bases = BaseAddresses::default().set_eh_frame(address);

        let mut all = table.entries(&bases);
        let mut entries = Vec::new();
        while let Ok(Some(entry)) = all.next() {
            // The entry for the return from a signal begins a byte before its first instruction.
            if let CieOrFde::Fde(entry) = entry
                && let Ok(entry) = entry.parse(EhFrame::cie_from_offset)
                && !entry.is_signal_trampoline()
            {
                entries.push((entry.initial_address()..entry.end_address(), entry.offset()));
            }
        }
        entries.sort_by_key(|(addresses, _)| addresses.start);
        Frames { place, bases, entries, rules: RefCell::default() }
    }

    pub fn functions(&self) -> impl Iterator<Item = Range<u64>> {
        self.entries.iter().map(|(addresses, _)| addresses.clone())
    }

    /// Returns the frame of the caller. `address` is the current instruction as an address of the file, and
    /// `word` reads the thread's stack.
    pub fn caller(
        &self,
        file: &[u8],
        address: u64,
        frame: Frame,
        mut word: impl FnMut(u64) -> Option<u64>,
    ) -> Option<Frame> {
        let rule = (*self.rules.borrow_mut().entry(address).or_insert_with(|| self.rule(file, address)))?;
        let stack =
            if rule.is_from_base { frame.base } else { frame.stack }.checked_add_signed(rule.offset)?;
        let base =
            rule.saved_base.map_or(Some(frame.base), |offset| word(stack.checked_add_signed(offset)?))?;
        Some(Frame { instruction: word(stack.checked_sub(8)?)?, stack, base })
    }

    /// `None` for the outermost function, and for rules that need other registers.
    fn rule(&self, file: &[u8], address: u64) -> Option<Rule> {
        let before =
            &self.entries[..self.entries.partition_point(|(addresses, _)| addresses.start <= address)];
        let Some((_, offset)) = before.last().filter(|(addresses, _)| addresses.contains(&address)) else {
            return Some(FRAME_POINTERS);
        };

        let table = EhFrame::new(&file[self.place.clone()], LittleEndian);
        let mut context = UnwindContext::new();
        let entry = table.fde_from_offset(&self.bases, (*offset).into(), EhFrame::cie_from_offset).ok()?;
        let row = entry.unwind_info_for_address(&table, &self.bases, &mut context, address).ok()?;
        match *row.cfa() {
            CfaRule::RegisterAndOffset { register: register @ (X86_64::RSP | X86_64::RBP), offset } => {
                row.register(X86_64::RA).and_then(saved_at)?;
                let saved_base = row.register(X86_64::RBP).and_then(saved_at);
                Some(Rule { is_from_base: register == X86_64::RBP, offset, saved_base })
            }
            _ => None,
        }
    }
}

/// Returns the offset from the caller's stack at which a register is saved, if it is.
fn saved_at(rule: RegisterRule<usize>) -> Option<i64> {
    if let RegisterRule::Offset(offset) = rule { Some(offset) } else { None }
}
