//! A link: one direction between two nodes, with its faults and counts of its messages.

use history::LinkFault;

/// The current faults of a link, which is one direction between two nodes. A link without faults has the
/// default values.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct LinkCondition {
    /// Whether the link is cut: it carries nothing.
    pub cut: bool,
    /// What happens to the messages that the link carries, such as delay or loss.
    pub impairment: LinkFault,
}

/// What a link has carried, dropped and impaired so far, as evidence of its faults: messages, packets, or
/// chunks of a stream.
pub type LinkCounts = linux::net::FrameCounts;
