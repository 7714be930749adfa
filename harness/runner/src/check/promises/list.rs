//! The list of promises, from which every verdict follows.

use checkers::Verdict;
use serde::{Deserialize, Serialize};

/// The label of what is named beside the promises, but is none of them.
pub const LEFT_OUT: &str = "left out";

/// Something that a pass says about the system.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Promise {
    /// A sentence such as "data survives kill".
    pub statement: String,
    #[serde(flatten)]
    pub standing: Standing,
}

/// How a promise has ended.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "standing", content = "reason", rename_all = "kebab-case")]
pub enum Standing {
    /// The promise has held. The text is the evidence.
    Held(String),
    /// The promise was violated. The text is the anomaly.
    Violated(String),
    /// The promise was not tested. The text says what is missing, and how to get it.
    NotTested(String),
}

impl Standing {
    /// Returns the word for this standing in output.
    pub fn label(&self) -> &'static str {
        match self {
            Standing::Held(_) => "valid",
            Standing::Violated(_) => "invalid",
            Standing::NotTested(_) => "not tested",
        }
    }

    /// Returns the evidence, the anomaly, or what is missing.
    pub fn reason(&self) -> &str {
        let (Standing::Held(reason) | Standing::Violated(reason) | Standing::NotTested(reason)) = self;
        reason
    }

    /// Returns the verdict of a list that has only a promise of this standing.
    pub fn verdict(&self) -> Verdict {
        match self {
            Standing::Held(_) => Verdict::Valid,
            Standing::Violated(_) => Verdict::Invalid,
            Standing::NotTested(_) => Verdict::Unknown,
        }
    }
}

/// Converts the evidence for a promise, or an error that says what is missing.
impl From<Result<String, String>> for Standing {
    fn from(evidence: Result<String, String>) -> Standing {
        match evidence {
            Ok(evidence) => Standing::Held(evidence),
            Err(why) => Standing::NotTested(why),
        }
    }
}

/// Something that a reader might expect among the promises, and that the verdict says nothing about.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LeftOut {
    /// Its name, such as "partition".
    pub what: String,
    /// Why it is no promise here.
    pub why: String,
}

/// All that a command has to show before it passes.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct Promises {
    promises: Vec<Promise>,
    left_out: Vec<LeftOut>,
}

impl Promises {
    /// Adds a promise.
    pub fn add(&mut self, statement: impl Into<String>, standing: Standing) {
        self.promises.push(Promise { statement: statement.into(), standing });
    }

    /// Names something that is no promise here: an option has narrowed the list, or the target lacks a fault
    /// of a built-in system.
    pub fn leave_out(&mut self, what: impl Into<String>, why: impl Into<String>) {
        self.left_out.push(LeftOut { what: what.into(), why: why.into() });
    }

    /// Appends another list.
    pub fn extend(&mut self, other: Promises) {
        self.promises.extend(other.promises);
        self.left_out.extend(other.left_out);
    }

    /// Marks each promise that has held as not tested, for this reason.
    pub fn withdraw_held(&mut self, why: &str) {
        for promise in &mut self.promises {
            if matches!(promise.standing, Standing::Held(_)) {
                promise.standing = Standing::NotTested(why.to_owned());
            }
        }
    }

    /// Returns the promises, without what is left out.
    pub fn iter(&self) -> impl Iterator<Item = &Promise> {
        self.promises.iter()
    }

    /// Returns what is left out.
    pub fn left_out(&self) -> &[LeftOut] {
        &self.left_out
    }

    /// Returns whether nothing is promised.
    pub fn is_empty(&self) -> bool {
        self.promises.is_empty()
    }

    /// Returns invalid if a promise is violated. Otherwise returns unknown if one is not tested or nothing is
    /// promised, and valid if each has held.
    pub fn verdict(&self) -> Verdict {
        self.iter().map(|promise| promise.standing.verdict()).max().unwrap_or(Verdict::Unknown)
    }

    /// Returns what the promises that are not tested lack, with each reason once; `None` if all are tested.
    pub fn missing(&self) -> Option<String> {
        let mut reasons: Vec<&str> = Vec::new();
        for promise in self.iter() {
            if let Standing::NotTested(why) = &promise.standing
                && !reasons.contains(&why.as_str())
            {
                reasons.push(why);
            }
        }
        if reasons.is_empty() { None } else { Some(reasons.join("; ")) }
    }

    /// Returns a label and a text for each promise, and then for all that is left out.
    pub fn lines(&self) -> Vec<(&'static str, String)> {
        let mut lines = Vec::new();
        for Promise { statement, standing } in self.iter() {
            lines.push((standing.label(), format!("{statement}: {}", standing.reason())));
        }
        for LeftOut { what, why } in &self.left_out {
            lines.push((LEFT_OUT, format!("{what}: {why}")));
        }
        lines
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_passes_only_if_it_has_promises_and_each_has_held() {
        let mut promises = Promises::default();
        promises.leave_out("partition", "the target has no network of its own");
        assert_eq!(promises.verdict(), Verdict::Unknown);
        promises.add("a", Standing::Held("evidence".to_owned()));
        assert_eq!(promises.verdict(), Verdict::Valid);
        promises.add("b", Standing::NotTested("remedy".to_owned()));
        assert_eq!(promises.verdict(), Verdict::Unknown);
        promises.add("c", Standing::Violated("anomaly".to_owned()));
        promises.add("d", Standing::Held("evidence".to_owned()));
        assert_eq!(promises.verdict(), Verdict::Invalid);

        let json = serde_json::to_value(&promises).unwrap();
        let second = serde_json::json!({"statement": "b", "standing": "not-tested", "reason": "remedy"});
        assert_eq!(json["promises"][1], second);
        assert_eq!(serde_json::from_value::<Promises>(json).unwrap(), promises);
    }
}
