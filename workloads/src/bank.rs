//! A bank: transfers between accounts, and reads of all balances.
//!
//! The accounts are `k0` to `k7`, each with an initial balance of ten.

use crate::Edge;
use crate::catalog::{SINGLE_LEVEL, SupportedSettings, WorkloadInfo};
use crate::final_phase::final_calls;
use crate::keys::KeyUse;
use crate::main_phase::{CallInputs, MainCalls, main_phase};
use checkers::Bank;
use history::{Call, CallKind, Key, ProcessId};

pub(crate) const INFO: WorkloadInfo = WorkloadInfo {
    name: "bank",
    about: "transfers between eight accounts, and reads of all balances",
    calls: &[CallKind::Transfer, CallKind::Balances],
    edges: &[Edge::SameAccount, Edge::ZeroAmount, Edge::NegativeAmount],
    options: SupportedSettings::None,
    levels: || vec![SINGLE_LEVEL],
    main: |settings, _, rng| main_phase(Transfers, KeyUse::DEFAULT, settings, rng),
    finale: |_| final_calls(|_| vec![Call::Balances; READS]),
    checkers: |_| vec![Box::new(checker())],
};

/// The number of accounts in the workload `bank`. Their keys are 0 to 7.
pub const ACCOUNTS: u64 = 8;
/// The initial balance of each account in the workload `bank`.
pub const INITIAL: i64 = 10;
/// The maximum amount of a transfer.
const MOST: u64 = 5;
/// The number of reads in the final phase.
const READS: usize = 10;

fn checker() -> Bank {
    let accounts = (0..ACCOUNTS).map(Key).collect();
    Bank { total: Some(ACCOUNTS as i64 * INITIAL), accounts: Some(accounts), overdraft: false }
}

struct Transfers;

impl MainCalls for Transfers {
    /// As many reads as transfers.
    fn next_call(&mut self, inputs: &mut CallInputs<'_>) -> Option<(ProcessId, Call)> {
        let call = if inputs.rng.coin(0.5) {
            Call::Balances
        } else {
            let from = inputs.rng.below(ACCOUNTS);
            let other = (from + inputs.rng.between(1, ACCOUNTS - 1)) % ACCOUNTS;
            // `edge(40)` is true 40 times in a thousand, but only if the system supports all edge cases.
            let to = if inputs.edge(40) { from } else { other };
            let amount = if inputs.rng.permille(20) { 0 } else { inputs.rng.between(1, MOST) as i64 };
            let amount = if inputs.edge(40) { -amount } else { amount };
            Call::Transfer { from: Key(from), to: Key(to), amount }
        };
        Some((inputs.free_process(), call))
    }
}
