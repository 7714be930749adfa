//! The options of `tribunal check` that say what the fields of a foreign history mean.

use cluster::HarnessError;
use formats::{Mapping, read_text};
use std::path::PathBuf;

// A doc comment here would replace the description of `check` in its help.
#[derive(Debug, Clone, Default, clap::Args)]
pub struct MappingArgs {
    /// Say which field and which function means what, such as process=ClientId,function.Fetch=read (see
    /// docs/guides/check.md) [default: guessed from the whole file]
    #[arg(long, value_name = "NAME=VALUE,...")]
    map: Vec<String>,
    /// Read the entries of --map from this file, one on each line
    #[arg(long, value_name = "FILE")]
    map_file: Option<PathBuf>,
}

impl MappingArgs {
    /// Returns the mapping of the file and the options.
    ///
    /// # Errors
    /// If the file cannot be read, or an entry is invalid.
    pub fn read(&self) -> Result<Mapping, HarnessError> {
        let mut mapping = Mapping::default();
        if let Some(path) = &self.map_file {
            let added = read_text(path).and_then(|text| mapping.add(&text));
            added.map_err(|why| HarnessError::new(format!("read {}", path.display()), why))?;
        }
        for entries in &self.map {
            mapping.add(entries).map_err(|why| HarnessError::new("use --map", why))?;
        }
        Ok(mapping)
    }
}
