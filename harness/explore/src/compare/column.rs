//! A column of a comparison: a system, perhaps with a variant, as in `raft:nodes=3,pre_vote=off`.

use cluster::HarnessError;
use history::{suggest, typed};
use runner::spec::command::without_option;
use runner::spec::{Target, compose, environment, passwords};
use std::path::Path;
use systems::SystemSpec;

/// The options of `tribunal test` that a variant can have. Any other name is a setting of the system.
const OPTIONS: [&str; 6] = ["nodes", "bug", "image", "static-binary", "disk-model", "snapshot-every"];
/// Further options that a variant can have, unless the system has a setting with that name.
const OPTIONS_OF_LOAD: [&str; 9] = [
    "rate",
    "concurrency",
    "timeout",
    "keys",
    "key-dist",
    "ops-per-key",
    "txn-length",
    "reads",
    "environment",
];
/// The options of a column that add to those of all columns, instead of replacing them.
const REPEATABLE: [&str; 2] = ["--set", "--environment"];

/// One system of a comparison, with the options of its variant.
pub struct Column {
    /// The heading, without passwords.
    pub name: String,
    /// The system as `tribunal test` takes it.
    pub argument: String,
    pub system: SystemSpec,
    /// The options of `tribunal test` that only this column has, each with its value.
    pub options: Vec<[String; 2]>,
}

impl Column {
    /// Reads an argument of `tribunal compare`.
    ///
    /// # Errors
    /// If there is no such system, or the variant is no list of `NAME=VALUE`.
    pub fn parse(text: &str) -> Result<Column, HarnessError> {
        // The path of a definition may have a colon too.
        let (argument, variant) = match text.split_once(':') {
            Some(parts) if !Path::new(text).exists() => parts,
            _ => (text, ""),
        };
        let system = compose::find(argument, &Target::Auto).map_err(|error| HarnessError {
            why: error.why + &suggest::hint(argument, systems::names()),
            ..error
        })?;
        let argument = if let SystemSpec::Protocol(info) = &system { info.name } else { argument }.to_owned();

        let mut options = Vec::new();
        let mut name = argument.clone();
        for part in variant.split(',').map(str::trim).filter(|part| !part.is_empty()) {
            let Some((key, value)) = part.split_once('=') else {
                let why = format!("its variant must be a list of NAME=VALUE, as in {argument}:nodes=3");
                return Err(HarnessError::new(format!("compare {argument}"), why));
            };
            let is_setting = matches!(&system, SystemSpec::Defined(definition) if definition.settings.contains_key(key.trim()));
            let key = typed::name(key);
            let is_option = OPTIONS.contains(&&*key) || (OPTIONS_OF_LOAD.contains(&&*key) && !is_setting);
            let setting = ["--set".to_owned(), part.to_owned()];
            if key == "label" && !is_setting {
                value.trim().clone_into(&mut name);
                continue;
            }
            // `nodes` is a number, or else the zones of the nodes.
            let is_option = is_option && !(key == "nodes" && value.contains(char::is_alphabetic));

            name.push(if name.contains(':') { ',' } else { ':' });
            name.push_str(&passwords::hide(&setting)[1]);
            let is_of_environment =
                environment::SETTINGS.contains(&&*key.replace('_', "-")) || key.contains('/');
            if is_option {
                options.push([format!("--{key}"), value.trim().to_owned()]);
            } else if is_of_environment && !is_setting {
                options.push(["--environment".to_owned(), part.to_owned()]);
            } else {
                options.push(setting);
            }
        }
        Ok(Column { name, argument, system, options })
    }

    /// Returns the command line for the runs of this column. The options of the column replace the `common`
    /// options of the same name, unless that option can be repeated.
    pub fn words(&self, common: &[String]) -> Vec<String> {
        let (common, command) =
            common.split_at(common.iter().position(|word| word == "--").unwrap_or(common.len()));
        let replacing = self.options.iter().filter(|[flag, _]| !REPEATABLE.contains(&flag.as_str()));
        let common = replacing.fold(common.to_vec(), |common, [flag, _]| without_option(&common, flag));
        [&["test".to_owned(), self.argument.clone()], &common[..], self.options.as_flattened(), command]
            .concat()
    }

    pub fn is_protocol(&self) -> bool {
        matches!(self.system, SystemSpec::Protocol(_))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_variant_overrides_common_options_and_hides_its_password() {
        let common = ["--nodes", "5", "--set", "a=1", "--", "pytest", "--nodes"].map(str::to_owned);
        let column = Column::parse("etcd:Nodes=3, image=etcd:3.5,password=sesame").unwrap();
        assert_eq!(column.name, "etcd:Nodes=3,image=etcd:3.5,password=…");
        assert_eq!(
            column.words(&common).join(" "),
            "test etcd --set a=1 --nodes 3 --image etcd:3.5 --set password=sesame -- pytest --nodes"
        );

        assert_eq!(Column::parse("2PC:nodes=3").unwrap().name, "two-phase:nodes=3");
        assert!(Column::parse("raft:3").err().unwrap().why.contains("as in raft:nodes=3"));
    }
}
