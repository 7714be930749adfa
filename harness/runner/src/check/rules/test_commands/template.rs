//! The test commands that containers have, and which of them may run together.
//!
//! As in Antithesis, a *template* is a directory of executables, and the prefix of each file name gives its
//! [`Kind`]. Each run uses one template. The *drivers* are the workload: parallel drivers may overlap with
//! each other, a serial driver overlaps with no other driver, and a singleton driver is the only driver of
//! its run. `anytime_` commands may run beside any driver.

use history::Rng;
use std::collections::BTreeMap;
use std::path::PathBuf;

/// How many drivers run at a time, at most.
const MAX_PARALLEL: usize = 4;
/// The probability that an `anytime_` command begins together with the drivers.
const CHANCE_OF_ANYTIME: f64 = 0.3;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    First,
    Parallel,
    Serial,
    Singleton,
    Anytime,
    Eventually,
    Finally,
}

const PREFIXES: [(&str, Kind); 7] = [
    ("first_", Kind::First),
    ("parallel_driver_", Kind::Parallel),
    ("serial_driver_", Kind::Serial),
    ("singleton_driver_", Kind::Singleton),
    ("anytime_", Kind::Anytime),
    ("eventually_", Kind::Eventually),
    ("finally_", Kind::Finally),
];
const DRIVERS: [Kind; 3] = [Kind::Parallel, Kind::Serial, Kind::Singleton];

#[derive(Debug, Clone)]
pub struct Command {
    pub kind: Kind,
    /// `TEMPLATE/FILE`.
    pub name: String,
    /// The folder through which its container takes commands.
    pub folder: PathBuf,
}

impl Command {
    /// Returns whether it runs under faults.
    fn is_work(&self) -> bool {
        DRIVERS.contains(&self.kind) || self.kind == Kind::Anytime
    }
}

/// The commands of one run.
pub struct Template {
    commands: Vec<Command>,
    /// The next driver, which may have to wait for others.
    next: Option<Command>,
    pub rng: Rng,
}

impl Template {
    /// Chooses a template among these files, each with its name and folder.
    pub fn choose(mut files: Vec<(String, PathBuf)>, mut rng: Rng) -> Result<Template, String> {
        let mut templates = BTreeMap::<String, Vec<Command>>::new();
        files.sort();
        for (name, folder) in files {
            let (template, file) = name.split_once('/').unwrap_or_default();
            if template.starts_with("helper_") || file.starts_with("helper_") {
                continue;
            }
            match PREFIXES.into_iter().find(|(prefix, _)| file.starts_with(prefix)) {
                Some((_, kind)) => {
                    templates.entry(template.to_owned()).or_default().push(Command { kind, name, folder })
                }
                None => tracing::warn!("{name} is not run: give it the prefix of a test command, or helper_"),
            }
        }

        if let Some((name, _)) = templates.iter().find(|(_, commands)| !commands.iter().any(Command::is_work))
        {
            return Err(format!("the template {name} has no driver; add one, such as parallel_driver_NAME"));
        }
        let commands = rng.pick(&templates.into_values().collect::<Vec<_>>()).cloned();
        let commands = commands
            .ok_or("no container has one; add /opt/antithesis/test/v1/TEMPLATE/parallel_driver_NAME")?;
        let mut template = Template { commands, next: None, rng };
        template.next = template.draw(&DRIVERS);
        Ok(template)
    }

    /// Returns a random command of one of these kinds.
    pub fn draw(&mut self, kinds: &[Kind]) -> Option<Command> {
        let candidates: Vec<&Command> =
            self.commands.iter().filter(|command| kinds.contains(&command.kind)).collect();
        self.rng.pick(&candidates).copied().cloned()
    }

    /// Returns some commands that may begin while commands of the `running` kinds run.
    pub fn due(&mut self, mut running: Vec<Kind>) -> Vec<Command> {
        let anytime_commands = running.iter().filter(|kind| **kind == Kind::Anytime).count();
        running.retain(|kind| *kind != Kind::Anytime);

        let mut due = Vec::new();
        if let Some(command) = self.draw(&[Kind::Anytime])
            && anytime_commands < 2
            && self.rng.coin(CHANCE_OF_ANYTIME)
        {
            due.push(command);
        }

        // A command takes next to no virtual time, so only those that begin together overlap.
        for _ in 0..self.rng.between(1, 3) {
            let Some(driver) = self.next.take_if(|next| may_join(next.kind, &running)) else { break };
            self.next = self.draw(&[Kind::Parallel, Kind::Serial]);
            if driver.kind == Kind::Singleton {
                self.next = None;
            }
            running.push(driver.kind);
            due.push(driver);
        }
        due
    }
}

/// Returns whether a driver may begin while drivers of the `running` kinds run.
fn may_join(driver: Kind, running: &[Kind]) -> bool {
    let are_parallel = driver == Kind::Parallel && running.iter().all(|kind| *kind == Kind::Parallel);
    running.is_empty() || are_parallel && running.len() < MAX_PARALLEL
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_parallel_drivers_of_one_template_overlap_and_a_singleton_is_the_only_driver() {
        let files = PREFIXES
            .iter()
            .flat_map(|(prefix, _)| ["a", "b"].map(|it| (format!("{it}/{prefix}x"), PathBuf::new())));
        let mut widest = 0;
        let mut singletons = 0;
        for seed in 0..100 {
            let mut template = Template::choose(files.clone().collect(), Rng::new(seed)).unwrap();
            let mut all = Vec::new();
            let mut running = Vec::new();
            for _ in 0..30 {
                let drivers: Vec<_> =
                    template.due(running.clone()).into_iter().filter(|it| it.kind != Kind::Anytime).collect();
                running.extend(drivers.iter().map(|it| it.kind));
                assert!(running.len() < 2 || running.iter().all(|it| *it == Kind::Parallel), "{running:?}");
                widest = widest.max(running.len());
                running.retain(|_| template.rng.coin(0.5));
                all.extend(drivers);
            }
            assert!(all.iter().all(
                |it| it.name[..1] == all[0].name[..1] && (it.kind == Kind::Singleton) == (all.len() == 1)
            ));
            singletons += usize::from(all.len() == 1);
        }
        assert!(widest == MAX_PARALLEL && singletons > 10);
    }
}
