//! Keeps the pods of a run from preempting others.
//!
//! Even a pod without a PriorityClass preempts those of a lower priority. The cluster refuses
//! `preemptionPolicy: Never` in a pod unless its class has it, so the run may need a class of its own.

use super::kubectl::Kubectl;
use super::objects::name;
use serde_json::Value;

/// The value of `--allow` with which the pods keep the default priority, and so may preempt others.
pub const ALLOWANCE: &str = "preemption";

/// The PriorityClass of the pods of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Priority {
    /// They need none.
    Default,
    /// The run creates a class with this priority value, and names the class after the run.
    Own(i64),
    /// The pods use this existing class, which never preempts.
    Existing(String),
    /// They would need one, but there is none.
    Missing,
}

impl Priority {
    /// Finds out what the pods need in a cluster, and what the user can get.
    pub fn of(kubectl: &Kubectl) -> Priority {
        Priority::among(kubectl.items("priorityclasses").ok().as_deref(), || {
            kubectl.missing_rights(&["create priorityclasses"]).is_ok_and(|missing| missing.is_empty())
        })
    }

    /// Chooses among the classes of a cluster, which are `None` if the user may not list them.
    fn among(classes: Option<&[Value]>, may_create: impl Fn() -> bool) -> Priority {
        let all = classes.unwrap_or_default();
        let default =
            all.iter().filter(|class| class["globalDefault"] == true).min_by_key(|class| value(class));
        let default_value = default.map_or(0, value);

        // A victim is a pod with a priority below the default, which the run's pods would get. It may have a
        // lower class, or be older than the default class and so have the priority 0.
        let has_victims =
            classes.is_none() || default_value > 0 || all.iter().any(|class| value(class) < default_value);
        if !has_victims || default.is_some_and(never_preempts) {
            return Priority::Default;
        }
        if may_create() {
            return Priority::Own(default_value.min(0));
        }
        let usable = all.iter().filter(|class| never_preempts(class) && value(class) <= default_value);
        match usable.max_by_key(|class| value(class)) {
            Some(class) => Priority::Existing(name(class).to_owned()),
            None => Priority::Missing,
        }
    }

    /// Returns the name of the class for the pods of a run, if they get one.
    pub fn class<'p>(&'p self, run: &'p str) -> Option<&'p str> {
        match self {
            Priority::Own(_) => Some(run),
            Priority::Existing(class) => Some(class),
            Priority::Default | Priority::Missing => None,
        }
    }
}

/// Returns the priority that a class gives its pods.
fn value(class: &Value) -> i64 {
    class["value"].as_i64().unwrap_or(0)
}

fn never_preempts(class: &Value) -> bool {
    class["preemptionPolicy"] == "Never"
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn pods_get_a_class_only_if_some_pod_could_have_a_lower_priority() {
        let high = json!({"value": 1000});
        let low = json!({"value": -5});
        let polite = json!({"metadata": {"name": "batch"}, "value": -1, "preemptionPolicy": "Never"});
        for (classes, with_right, without) in [
            (vec![high.clone()], Priority::Default, Priority::Default),
            (vec![high, low.clone()], Priority::Own(0), Priority::Missing),
            (vec![json!({"value": 10, "globalDefault": true})], Priority::Own(0), Priority::Missing),
            (
                vec![low.clone(), json!({"value": -2, "globalDefault": true})],
                Priority::Own(-2),
                Priority::Missing,
            ),
            (vec![low.clone(), polite], Priority::Own(0), Priority::Existing("batch".to_owned())),
            (
                vec![low, json!({"globalDefault": true, "preemptionPolicy": "Never"})],
                Priority::Default,
                Priority::Default,
            ),
        ] {
            assert_eq!(
                [true, false].map(|may| Priority::among(Some(&classes), || may)),
                [with_right, without],
                "{classes:?}"
            );
        }
        assert_eq!(Priority::among(None, || false), Priority::Missing);
    }
}
