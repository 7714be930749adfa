//! An account that a read returned without a balance.

/// Stands for nil in [`Reply::Balances`](crate::Reply::Balances), which has only numbers.
pub const NO_BALANCE: i64 = i64::MIN;

/// Returns a balance as text, which is `nil` for [`NO_BALANCE`].
pub(crate) fn show(balance: i64) -> String {
    if balance == NO_BALANCE { "nil".to_owned() } else { balance.to_string() }
}
