//! Scenarios: files with steps that happen one after the other (docs/reference/scenarios.md).
//!
//! A scenario is data. [`Scenario::parse`] checks its syntax, and `fit.rs` checks it against a system, both
//! before anything starts. `run/parts/scenario/` then takes its steps.

mod applies;
mod calls;
pub mod classics;
mod commands;
mod expectation;
mod faults;
pub mod fields;
mod fit;
pub mod interruptions;
mod life_cycle;
mod line;
mod longer;
mod nodes;
mod operations;
mod parse;
mod secrets;
mod seen;
mod step_checker;
mod template;
#[cfg(test)]
mod tests;
mod text;
pub mod variations;
mod waits;

pub use calls::CallTemplate;
pub use commands::{Body, CommandKind, CommandTemplate, Destination, Driver};
pub use expectation::{Expectation, Expected, Finding, Strength};
pub use faults::{connection_faults, fault_step, with_nodes_and_times};
pub use life_cycle::{JOIN_NEVER_COMPLETES, QUORUM, REMOVAL_NEVER_COMPLETES, meaning_of_failure};
pub use line::is_free_name;
pub use longer::with_longer_delay;
pub use seen::{End, Seen};
pub use step_checker::COUNTER;

use cluster::{HarnessError, Manner, StartChange};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::time::Duration;

/// The extension of scenario files.
pub const EXTENSION: &str = "scenario";
/// The name of the copy in a run directory.
pub const FILE: &str = "steps.scenario";
/// The largest file, in bytes.
const MAX_BYTES: u64 = 256 << 10;

/// The text of a scenario, as a test has it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Source {
    /// The path of its file, or the name of a classic scenario.
    pub file: PathBuf,
    pub text: String,
}

impl Source {
    /// Reads a file, or finds the classic scenario or the variation with this name.
    pub fn read(file: &Path) -> Result<Source, HarnessError> {
        if !file.is_file()
            && let Some(classic) = file.to_str().and_then(variations::find)
        {
            return Ok(classic);
        }
        match super::input::read_text(file, MAX_BYTES) {
            Ok(text) => Ok(Source { file: file.to_owned(), text }),
            Err(why) => {
                let typed = file.to_string_lossy();
                let hint = if typed.contains(',') {
                    "; --scenario takes one file or name, or `classic` for all classic scenarios".to_owned()
                } else {
                    history::suggest::hint(&typed, classics::ALL.iter().map(|classic| classic.name))
                };
                Err(HarnessError::new(format!("read the scenario {typed}"), format!("{why}{hint}")))
            }
        }
    }

    pub fn parse(&self) -> Result<Scenario, HarnessError> {
        let text = super::secrets::revealed(&self.text).map_err(|why| self.error(why))?;
        let text = super::secrets::known().without_pseudonyms(&text);
        Scenario::parse(&text).map_err(|mistake| self.refuse(&mistake))
    }

    /// Returns the error for a mistake in this scenario.
    pub fn refuse(&self, mistake: &Mistake) -> HarnessError {
        self.error(format!("line {}: {}", mistake.line, mistake.why))
            .advise("See docs/reference/scenarios.md for the steps.")
    }

    /// Returns the error for a test that cannot follow this scenario.
    pub fn error(&self, why: String) -> HarnessError {
        HarnessError::new(format!("follow the scenario {}", self.file.display()), why)
    }
}

/// What is wrong with a line of a scenario.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Mistake {
    /// The number of the line, from 1.
    pub line: usize,
    pub why: String,
}

/// A parsed scenario.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Scenario {
    /// The first comment, if it precedes all steps.
    pub title: Option<String>,
    /// What the comment `Likely mistake: …` above all steps says.
    pub likely_mistake: Option<String>,
    /// The words of the line `test`, with which `tribunal replay` runs it.
    pub test: Option<Vec<String>>,
    /// The number of nodes that it is written for.
    pub nodes: Option<u16>,
    /// The nodes that begin stopped.
    pub stopped: Nodes,
    /// Whether the workload makes its usual calls at some time, and whether it does from the beginning.
    pub has_load: bool,
    pub begins_with_load: bool,
    /// The names of its keys that are letters.
    pub key_names: BTreeMap<u64, String>,
    /// The steps in the order in which they are taken, with each repetition of a block.
    pub lines: Vec<Line>,
    /// The lines of the file with steps or with `repeat`.
    pub written: Vec<WrittenLine>,
}

/// A line of the file, without its comment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct WrittenLine {
    pub number: usize,
    /// The number of blocks around it.
    pub depth: usize,
    pub text: String,
    /// What the comment `Likely mistake: …` above it says, unless it is the first step.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub likely_mistake: Option<String>,
}

impl WrittenLine {
    /// Returns a text with the indentation of this line.
    pub fn indent(&self, text: &str) -> String {
        "    ".repeat(self.depth) + text
    }
}

/// A step, with its place in the file.
#[derive(Debug, Clone, PartialEq)]
pub struct Line {
    pub number: usize,
    /// The line without its comment.
    pub text: String,
    pub step: Step,
    /// What its failure means, if it is one of several steps that the line stands for.
    pub meaning: &'static str,
    /// How long the step may take, if the line says that.
    pub limit: Option<Length>,
    /// For how long its expectation must hold (`, for 10s`).
    pub lasting: Option<Length>,
    /// The name of its result.
    pub result: Option<String>,
    /// Whether it is in a later round of a block than the first.
    pub is_repeated: bool,
    /// Whether the next step follows without waiting for this one.
    pub in_background: bool,
    /// How much longer than usual the step takes (`, 70s longer`).
    pub longer: Duration,
    /// Whether its expectation holds only as long as no step takes longer (`, if brief`).
    pub if_brief: bool,
    /// The time that longer steps add to the timeout of its call.
    pub patience: Duration,
    /// Whether the scenario goes on if its call does not come about, because a longer step may prevent that,
    /// or if its fault is skipped.
    pub is_optional: bool,
}

impl Line {
    /// Creates a line without options.
    fn new(number: usize, text: String, step: Step) -> Line {
        Line {
            number,
            text,
            step,
            meaning: "",
            limit: None,
            lasting: None,
            result: None,
            is_repeated: false,
            in_background: false,
            longer: Duration::ZERO,
            if_brief: false,
            patience: Duration::ZERO,
            is_optional: false,
        }
    }

    /// Returns what it expects of its call, command or condition.
    pub fn expectation(&self) -> Option<&Expectation> {
        self.step.expectation()
    }

    /// Returns whether its expectation must be met in time, and not at once.
    pub fn is_eventual(&self) -> bool {
        let is_written = self.expectation().is_some_and(|expected| expected.strength != Strength::Implied);
        is_written && self.limit.is_some() || self.expectation().is_some_and(|expected| expected.is_eventual)
    }

    /// Returns its text without a `must`. A call loses its expectation, and any other step needs its own as a
    /// premise.
    pub fn without_must(&self) -> String {
        let Some((before, rest)) = text::split_at_word(&self.text, "must") else { return self.text.clone() };
        match self.step {
            _ if !self.meaning.is_empty() => format!("{before} -> {rest}"),
            Step::Members { .. } => before.to_owned(),
            Step::Call { .. } if self.in_background => format!("{before} &"),
            Step::Call { .. } => before.to_owned(),
            _ => format!("{before} -> {rest}"),
        }
    }
}

/// Words that stand for nodes: names of the scenario, nodes such as `n2`, roles, or `all`.
pub type Nodes = Vec<String>;

#[derive(Debug, Clone, PartialEq)]
pub enum Step {
    /// Gives a name to some of the nodes `of`, except for the nodes `except`.
    Name {
        name: String,
        pick: Pick,
        of: Nodes,
        except: Nodes,
    },
    /// Sends a call to each of the nodes in turn, `times` times.
    Call {
        to: Target,
        call: CallTemplate,
        times: u32,
        expectation: Option<Expectation>,
    },
    /// Like [`Step::Call`], for a command of the system.
    Command {
        to: Target,
        command: CommandTemplate,
        times: u32,
        expectation: Option<Expectation>,
    },
    /// Looks at the state of something.
    Condition {
        subject: Subject,
        expectation: Expectation,
    },
    /// Ends the command in the background that has this name.
    End(String),
    /// Starts (`true`) or stops the calls of the workload.
    Load(bool),
    /// Changes how these stopped nodes are started.
    ChangeStart(Nodes, StartChange),
    /// Sets how these nodes enter or leave the cluster from now on.
    Manner(Nodes, Manner),
    /// Adds these nodes to the members, or removes them.
    Members {
        joins: bool,
        nodes: Nodes,
        must_complete: bool,
    },
    /// The beginning and the end of a block whose number of rounds shows during the run.
    BeginRound(Each),
    EndRound,
    /// A fault or the repair of a kind, in the notation of faults.
    Fault(String),
    RepairAll,
    Start(Nodes),
    Resume(Nodes),
    /// Cuts all links except those within each of these groups.
    Connect(Vec<Nodes>),
    Wait(Wait),
}

/// What a block is repeated for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Each {
    /// Each step of an operation, and its end.
    Step,
    /// Smallest majorities that together have all members.
    Quorum,
}

/// A wait for the steps of the operation that the line before has begun: its sends, syncs and renames.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StepWait {
    pub until: Until,
    /// The nodes whose steps count.
    pub of: Nodes,
    /// The name for the node that is about to make the step.
    pub name: Option<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Until {
    /// The end of the operation.
    End,
    /// The step with this number, from 1.
    Number(u32),
    /// The step with the number of the round.
    Round,
}

/// Which of some nodes get a name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Pick {
    /// The leader among them, as soon as there is exactly one.
    Leader,
    /// One that the seed chooses.
    One,
    All,
    /// The next node that can join.
    Spare,
}

/// The receivers of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Target {
    /// The node that leads when an attempt is sent, among the nodes `of` except for the nodes `except`.
    Leader {
        of: Nodes,
        except: Nodes,
    },
    Nodes(Nodes),
    /// The place where clients run.
    Clients,
    /// The connection of the statement with this name.
    Session(String),
}

/// What a condition is about.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Subject {
    /// The nodes that report to lead, among the nodes `of` except for the nodes `except`.
    Leader {
        of: Nodes,
        except: Nodes,
    },
    Members,
    /// All that these nodes have logged.
    Log(Nodes),
    Nodes(Nodes),
    /// The call or command with this name.
    Result(String),
}

#[derive(Debug, Clone, PartialEq)]
pub enum Wait {
    /// The end of the call or command with this name.
    Result(String),
    /// A time that the seed draws between these two.
    Time {
        shortest: Length,
        longest: Length,
    },
    Steps(StepWait),
    /// The outcomes of all calls in the background.
    Answers,
    /// The events for which faults in the background wait, and the starts of nodes.
    Faults,
    /// The success of a write of the load that begins during this step.
    Write,
    /// The beginning of a write of the load that the leader coordinates.
    Request,
    /// Such a write that has no outcome yet, whenever it began.
    OpenRequest,
    /// A text in the log of one of these nodes, written since the last call or fault began.
    Log {
        nodes: Nodes,
        text: String,
    },
}

/// A length of time.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Length {
    Fixed(Duration),
    /// A multiple of the time that the system has taken to replace a leader.
    Failovers(f64),
}

impl Length {
    pub fn duration(self, failover: Duration) -> Duration {
        match self {
            Length::Fixed(duration) => duration,
            Length::Failovers(count) => failover.mul_f64(count),
        }
    }
}

impl Step {
    /// Returns whether it injects or repairs faults.
    pub fn is_fault(&self) -> bool {
        matches!(
            self,
            Step::Fault(_)
                | Step::RepairAll
                | Step::Start(_)
                | Step::Resume(_)
                | Step::Connect(_)
                | Step::Members { .. }
        )
    }

    pub fn expectation(&self) -> Option<&Expectation> {
        match self {
            Step::Call { expectation, .. } | Step::Command { expectation, .. } => expectation.as_ref(),
            Step::Condition { expectation, .. } => Some(expectation),
            _ => None,
        }
    }

    /// Returns whether it is a call, a command or a condition, which may take several attempts.
    pub fn is_tried(&self) -> bool {
        matches!(self, Step::Call { .. } | Step::Command { .. } | Step::Condition { .. })
    }

    /// Returns the receivers of its call or command.
    pub fn target(&self) -> Option<&Target> {
        match self {
            Step::Call { to, .. } | Step::Command { to, .. } => Some(to),
            _ => None,
        }
    }

    /// Returns how often each of its nodes gets its call or command.
    pub fn times(&self) -> u32 {
        match self {
            Step::Call { times, .. } | Step::Command { times, .. } => *times,
            _ => 0,
        }
    }

    /// Returns whether it waits for a write of the load.
    pub fn awaits_load(&self) -> bool {
        matches!(self, Step::Wait(Wait::Write | Wait::Request | Wait::OpenRequest))
    }

    /// Returns whether it waits for a leader other than an earlier one, and so measures a failover.
    pub fn awaits_new_leader(&self) -> bool {
        matches!(self, Step::Name { pick: Pick::Leader, of, except, .. } if !except.is_empty() || *of != [ALL])
    }
}

/// The word for all nodes.
pub const ALL: &str = "all";
