//! The syntax of a whole scenario: its first lines, its blocks, and its limits.

use super::expectation::Expectation;
use super::life_cycle::parse_whole;
use super::line::{Results, parse_line, parse_times, split_comment};
use super::nodes::parse_nodes;
use super::waits::LONGEST_TIME;
use super::{Each, Length, Line, Mistake, Scenario, Step, StepWait, Subject, Until, Wait, WrittenLine};
use crate::spec::setup;
use history::wording::shortened;
use history::{Call, CallKind};
use std::time::Duration;

/// The most lines with steps.
const MAX_STEPS: usize = 2_000;
/// The most steps, bytes of steps, and calls, once the repetitions are written out.
const MAX_REPEATED_STEPS: usize = 20_000;
const MAX_REPEATED_BYTES: usize = 8 << 20;
const MAX_CALLS: u64 = 1_000_000;
/// The number of characters of the longest message, which may quote a long line.
const MAX_MESSAGE: usize = 500;

impl Scenario {
    /// Parses the text of a scenario.
    pub fn parse(text: &str) -> Result<Scenario, Mistake> {
        let mut parser = Parser::default();
        let mut last_line = 1;
        for (index, whole) in text.lines().enumerate() {
            last_line = index + 1;
            parser.add_line(last_line, whole)?;
        }
        parser.close_blocks("")?;

        let mut scenario = parser.scenario;
        // A comment below all steps is about the whole scenario too.
        scenario.likely_mistake = scenario.likely_mistake.or(parser.likely_mistake);
        if scenario.lines.is_empty() {
            return Err(Mistake::new(last_line, "the file has no step"));
        }
        scenario.complete_calls();
        scenario.imply_expectations();
        scenario.apply_longer_steps();
        Ok(scenario)
    }

    /// Gives the calls their keys, and lets `elements` expect a set, whose order the system chooses, if the
    /// scenario has sets.
    fn complete_calls(&mut self) {
        let has_sets = self.call_kinds().contains(&CallKind::Add);
        for line in &mut self.lines {
            let Step::Call { call, expectation, .. } = &mut line.step else { continue };
            self.key_names.extend(call.place_keys(self.has_load));
            if has_sets
                && matches!(call.shape(), Call::Elements { .. })
                && let Some(expectation) = expectation
            {
                expectation.ignore_order();
            }
        }
    }

    /// Lets each command without an expectation need a success, unless a later condition is about its result.
    fn imply_expectations(&mut self) {
        let mut examined = Results::new();
        for line in self.lines.iter_mut().rev() {
            let is_examined = line.result.as_ref().is_some_and(|name| examined.remove(name));
            match &mut line.step {
                Step::Condition { subject: Subject::Result(name), .. } => {
                    examined.insert(name.clone());
                }
                Step::Command { expectation: expectation @ None, .. } if !is_examined => {
                    *expectation = Some(Expectation::implied());
                }
                _ => {}
            }
        }
    }
}

impl Mistake {
    pub(super) fn new(line: usize, why: impl std::fmt::Display) -> Mistake {
        Mistake { line, why: shortened(why, MAX_MESSAGE) }
    }
}

#[derive(Default)]
struct Parser {
    scenario: Scenario,
    results: Results,
    /// The blocks that the next line may belong to, with the innermost last.
    blocks: Vec<Block>,
    size: Size,
    /// The likely mistake of the next step.
    likely_mistake: Option<String>,
}

/// The steps below a line `repeat N:`.
struct Block {
    line: usize,
    /// The white space before the word `repeat`.
    indent: String,
    times: u32,
    /// What it is repeated for, in place of `times`.
    each: Option<Each>,
    /// The index of its first step.
    first: usize,
}

/// What the steps so far add up to.
#[derive(Default)]
struct Size {
    steps: usize,
    bytes: usize,
    calls: u64,
    time: Duration,
}

impl Size {
    fn add(&mut self, line: &Line) -> Result<(), String> {
        self.steps += 1;
        self.bytes += line.text.len();
        self.calls += u64::from(line.step.times());
        let lasting = match line.step {
            Step::Wait(Wait::Time { longest, .. }) => Some(longest),
            _ if line.in_background => None,
            _ => line.lasting,
        };
        if let Some(Length::Fixed(time)) = lasting {
            self.time += time;
        }

        let excess = if self.steps > MAX_REPEATED_STEPS || self.bytes > MAX_REPEATED_BYTES {
            format!("{MAX_REPEATED_STEPS} steps of {} MiB in all", MAX_REPEATED_BYTES >> 20)
        } else if self.calls > MAX_CALLS {
            format!("{MAX_CALLS} calls and commands; for more, use `start load`")
        } else if self.time > LONGEST_TIME {
            "a day of waits".to_owned()
        } else {
            return Ok(());
        };
        Err(format!("with its repetitions, a scenario has at most {excess}"))
    }
}

impl Parser {
    fn add_line(&mut self, number: usize, whole: &str) -> Result<(), Mistake> {
        let (text, comment) = split_comment(whole);
        if text.is_empty() {
            self.add_comment(comment);
            return Ok(());
        }
        let indent = &whole[..whole.len() - whole.trim_start().len()];
        self.close_blocks(indent)?;

        let added = match self.add_heading(text, whole) {
            Ok(false) => self.add_step(number, indent, text),
            other => other.map(drop),
        };
        added.map_err(|why| Mistake::new(number, why))
    }

    fn add_comment(&mut self, comment: &str) {
        let scenario = &mut self.scenario;
        if let Some(mistake) = comment.strip_prefix("Likely mistake:") {
            let mistake = Some(mistake.trim().trim_end_matches('.').to_owned());
            if scenario.written.is_empty() {
                scenario.likely_mistake = mistake;
            } else {
                self.likely_mistake = mistake;
            }
        } else if scenario.title.is_none() && scenario.written.is_empty() && !comment.is_empty() {
            scenario.title = Some(comment.to_owned());
        }
    }

    /// Adds one of the lines that precede all steps. Returns whether it is one.
    fn add_heading(&mut self, text: &str, whole: &str) -> Result<bool, String> {
        let scenario = &mut self.scenario;
        let words: Vec<&str> = text.split_whitespace().collect();
        match words[..] {
            [_, second, ..] if second.starts_with('=') => return Ok(false),
            ["test", _, ..] if !scenario.written.is_empty() || scenario.test.is_some() => {
                return Err("`test` must precede all steps, and can be given only once".to_owned());
            }
            ["test", _, ..] => {
                scenario.test = Some(shlex::split(whole.trim()).ok_or("a quotation mark is not closed")?);
            }
            ["load"] if !scenario.written.is_empty() => {
                return Err("`load` must precede all steps; to begin it later, write `start load`".to_owned());
            }
            ["nodes", _] | ["stopped", _, ..] if !scenario.written.is_empty() => {
                return Err(format!("`{}` must precede all steps", words[0]));
            }
            ["nodes", _] if scenario.nodes.is_some() => return Err("`nodes` is given twice".to_owned()),
            ["nodes", count] => scenario.nodes = Some(parse_node_count(count)?),
            ["nodes"] => return Err("give the number of nodes, as in `nodes 3`".to_owned()),
            ["stopped", _, ..] => scenario.stopped.extend(parse_nodes(&words[1..].join(" "))?),
            ["load"] => {
                scenario.has_load = true;
                scenario.begins_with_load = true;
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn add_step(&mut self, number: usize, indent: &str, text: &str) -> Result<(), String> {
        let scenario = &mut self.scenario;
        if scenario.written.len() == MAX_STEPS {
            return Err(format!("a scenario has at most {MAX_STEPS} steps; repeat some with `repeat 100:`"));
        }
        let depth = self.blocks.len();
        let likely_mistake = self.likely_mistake.take();
        scenario.written.push(WrittenLine { number, depth, text: text.to_owned(), likely_mistake });

        if let Some(count) = text.strip_prefix("repeat ").filter(|rest| !rest.contains('=')) {
            let count = count.trim_end_matches(':').trim_end().trim_end_matches("times");
            let each = count.strip_prefix("for each ").map(parse_each).transpose()?;
            if each.is_some() && self.blocks.iter().any(|block| block.each == each) {
                return Err("this block is within another one of its kind".to_owned());
            }
            let times = if each.is_some() { 1 } else { parse_times(count)? };
            scenario
                .lines
                .extend(each.map(|each| Line::new(number, text.to_owned(), Step::BeginRound(each))));
            let first = scenario.lines.len();
            self.blocks.push(Block { line: number, indent: indent.to_owned(), times, each, first });
            return Ok(());
        }

        let lines = parse_whole(number, text, scenario);
        for line in lines.unwrap_or_else(|| parse_line(number, text, &self.results))? {
            if awaits_round(&line) && self.blocks.iter().all(|block| block.each != Some(Each::Step)) {
                return Err(
                    "give the step a number, or indent the line below `repeat for each step:`".to_owned()
                );
            }
            self.size.add(&line)?;
            self.results.extend(line.result.clone());
            if let Step::Name { name, .. } = &line.step {
                self.results.remove(name);
            }
            scenario.has_load |= line.step == Step::Load(true);
            scenario.lines.push(line);
        }
        Ok(())
    }

    /// Writes out the repetitions of the blocks to which a line with this indentation does not belong.
    fn close_blocks(&mut self, indent: &str) -> Result<(), Mistake> {
        let lines = &mut self.scenario.lines;
        while let Some(block) = self.blocks.pop_if(|block| indent.len() <= block.indent.len()) {
            let body = block.first..lines.len();
            if body.is_empty() {
                return Err(Mistake::new(block.line, "indent the steps that are to be repeated"));
            }
            if block.each == Some(Each::Step) && !lines[body.clone()].iter().any(awaits_round) {
                return Err(Mistake::new(block.line, "the block needs a line `wait step`"));
            }
            if block.each.is_some() {
                lines.push(Line { step: Step::EndRound, ..lines[block.first - 1].clone() });
            }
            for index in (1..block.times).flat_map(|_| body.clone()) {
                let copy = Line { is_repeated: true, longer: Duration::ZERO, ..lines[index].clone() };
                self.size.add(&copy).map_err(|why| Mistake::new(block.line, why))?;
                lines.push(copy);
            }
        }
        match self.blocks.last() {
            Some(block) if !indent.starts_with(&block.indent) => {
                Err(Mistake::new(block.line, "indent its steps with either tabs or spaces"))
            }
            _ => Ok(()),
        }
    }
}

fn parse_each(text: &str) -> Result<Each, String> {
    match text.trim() {
        "step" => Ok(Each::Step),
        "quorum" => Ok(Each::Quorum),
        _ => Err("a block can be repeated `for each step` or `for each quorum`".to_owned()),
    }
}

fn awaits_round(line: &Line) -> bool {
    matches!(line.step, Step::Wait(Wait::Steps(StepWait { until: Until::Round, .. })))
}

fn parse_node_count(text: &str) -> Result<u16, String> {
    let count = text.parse().ok().filter(|count| (1..=setup::MAX_NODES).contains(count));
    count.ok_or_else(|| format!("{text:?} is no number of nodes; a cluster has 1 to {}", setup::MAX_NODES))
}
