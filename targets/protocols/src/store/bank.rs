//! A bank: a few accounts with transfers between them.

use crate::Bug;
use history::{FailReason, Key};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// A bank with the accounts `k0` to `k7`, on which the bank workload makes transfers. No balance becomes
/// negative, and the total is constant.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bank {
    balances: BTreeMap<Key, i64>,
}

impl Bank {
    /// The number of accounts.
    pub const ACCOUNTS: u64 = 8;
    /// The initial balance of each account.
    pub const INITIAL_BALANCE: i64 = 10;

    pub(super) fn balances(&self) -> Vec<(Key, Option<i64>)> {
        self.balances.iter().map(|(key, balance)| (*key, Some(*balance))).collect()
    }

    /// Transfers an amount from one account to another. Fails if the balance is too low. `bug` is the planted
    /// bug.
    pub(super) fn transfer(
        &mut self,
        from: Key,
        to: Key,
        amount: i64,
        bug: Option<Bug>,
    ) -> Result<(), FailReason> {
        let (Some(&source), Some(&target)) = (self.balances.get(&from), self.balances.get(&to)) else {
            return Err(FailReason::Other("no such account".to_owned()));
        };
        if amount < 0 {
            return Err(FailReason::Other("the amount is negative".to_owned()));
        }
        // Planted bug overdraws: the balance is not checked.
        if source < amount && bug != Some(Bug::Overdraws) {
            return Err(FailReason::Other("the balance is too low".to_owned()));
        }
        // Planted bug transfer-to-self: the second balance replaces the first, so the amount is gained.
        if from != to || bug == Some(Bug::TransferToSelf) {
            // The sum of all accounts is far below the limit of the type.
            self.balances.insert(from, source - amount);
            self.balances.insert(to, target + amount);
        }
        Ok(())
    }

    /// Planted bug snapshot-forgets-accounts: resets the second half of the accounts to their initial
    /// balance.
    pub(super) fn forget_half(&mut self) {
        for (_, balance) in self.balances.iter_mut().skip(Bank::ACCOUNTS as usize / 2) {
            *balance = Bank::INITIAL_BALANCE;
        }
    }
}

impl Default for Bank {
    fn default() -> Bank {
        Bank { balances: (0..Bank::ACCOUNTS).map(|key| (Key(key), Bank::INITIAL_BALANCE)).collect() }
    }
}
