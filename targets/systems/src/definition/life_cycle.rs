//! The section `[lifecycle]` of a definition: the operations that an administrator can request, and what the
//! system promises about them.

use crate::variables::Variables;
use cluster::AdminRequest;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;

/// The section `[lifecycle]`. Each key is optional.
#[derive(Debug, Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct LifeCycle {
    /// Lets a node take a snapshot.
    pub snapshot: Option<Action>,
    /// Lets the leader hand its role over to the node `node`.
    pub hand_over: Option<Action>,
    /// Adds the node `node` as a member that does not vote.
    pub add_learner: Option<Action>,
    /// Lets the learner `node` vote.
    pub promote: Option<Action>,
    /// Whether a member may lose its data, and start again.
    #[serde(default)]
    pub rejoins_empty: bool,
    /// Whether a node may go on running after its removal.
    #[serde(default)]
    pub removed_may_run: bool,
    /// Whether a majority whose members reach each other accepts writes, whichever other links are cut.
    #[serde(default)]
    pub majority_writes: bool,
}

/// How an operation is requested from a node.
#[derive(Debug, Clone, Serialize, Deserialize)]
#[serde(
    untagged,
    deny_unknown_fields,
    expecting = "write a command such as [\"kvctl\", \"snapshot\"], or a request such as { http = \"POST /snapshot\" }; \
                 `snapshot` can also be { writes = 100 }"
)]
pub enum Action {
    /// A program with its arguments, which runs on the node.
    Command(Vec<String>),
    /// An HTTP request to the node.
    Request {
        /// The method and the path.
        http: String,
        /// The body.
        #[serde(default)]
        body: String,
        /// The name of the port; `None` for that of clients.
        port: Option<String>,
    },
    /// The node takes a snapshot by itself.
    Writes {
        /// After how many writes it does.
        writes: u32,
        /// The settings with which that number is enough.
        #[serde(default)]
        set: BTreeMap<String, serde_json::Value>,
    },
}

impl LifeCycle {
    /// Returns how a request is made; `None` if the section does not say that.
    pub fn action(&self, request: AdminRequest) -> Option<&Action> {
        match request {
            AdminRequest::Snapshot => self.snapshot.as_ref(),
            AdminRequest::HandOver(_) => self.hand_over.as_ref(),
            AdminRequest::AddLearner(_) => self.add_learner.as_ref(),
            AdminRequest::Promote(_) => self.promote.as_ref(),
        }
    }

    /// Returns each action that it has, with its key.
    pub(crate) fn actions(&self) -> impl Iterator<Item = (&'static str, &Action)> {
        let all = [
            ("snapshot", &self.snapshot),
            ("hand_over", &self.hand_over),
            ("add_learner", &self.add_learner),
            ("promote", &self.promote),
        ];
        all.into_iter().filter_map(|(key, action)| Some((key, action.as_ref()?)))
    }

    /// Checks that its keys fit together, and that its templates can be rendered with these variables.
    pub(crate) fn check(&self, has_members: bool, variables: &Variables) -> Result<(), String> {
        if self.add_learner.is_some() != self.promote.is_some() {
            return Err("`add_learner` and `promote` need each other".to_owned());
        }
        if !has_members && (self.promote.is_some() || self.removed_may_run) {
            return Err(
                "`add_learner`, `promote` and `removed_may_run` need the section [members]".to_owned()
            );
        }
        for (key, action) in self.actions() {
            action.check(key, variables).map_err(|why| format!("{key}: {why}"))?;
        }
        Ok(())
    }
}

impl Action {
    fn check(&self, key: &str, variables: &Variables) -> Result<(), String> {
        let subject = (key != "snapshot").then_some(&variables.node);
        match self {
            Action::Command(words) if words.first().is_none_or(|program| program.trim().is_empty()) => {
                Err("the program is empty".to_owned())
            }
            Action::Command(words) => variables.render_command(words, subject).map(drop),
            Action::Request { port: Some(port), .. } if variables.address(port).is_none() => {
                Err(format!("no process has the port {port:?}"))
            }
            Action::Request { http, body, .. } => {
                method_and_path(&variables.render_for(http, subject)?)?;
                variables.render_for(body, subject).map(drop)
            }
            Action::Writes { .. } if subject.is_some() => Err("only `snapshot` can have `writes`".to_owned()),
            Action::Writes { writes, .. } if !(1..=10_000).contains(writes) => {
                Err("`writes` must be from 1 to 10000; lower the limit of the server with `set`".to_owned())
            }
            Action::Writes { set, .. } => {
                match set.keys().find(|name| !variables.settings.contains_key(*name)) {
                    Some(name) => Err(format!("`set` has {name}, which is not in [settings]")),
                    None => Ok(()),
                }
            }
        }
    }
}

/// Splits a text such as `POST /snapshot`.
pub(crate) fn method_and_path(text: &str) -> Result<(http::Method, &str), String> {
    let parts = text.split_once(' ').filter(|(_, path)| path.starts_with('/'));
    let parsed = parts.and_then(|(method, path)| Some((method.parse().ok()?, path)));
    parsed.ok_or_else(|| format!("{text:?} is not like \"POST /snapshot\""))
}
