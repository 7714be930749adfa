//! `tribunal generate`: shell completions and manual pages, for packages.

use crate::cli::args::{command, test_options};
use crate::cli::exit::{Exit, Failure};
use clap_complete::Shell;
use cluster::HarnessError;
use std::io;
use std::path::Path;

/// Writes the shell completions and manual pages into `directory`. Returns `Exit::Usage` if that fails,
/// otherwise `Exit::Valid`.
pub fn generate(directory: &Path) -> Result<Exit, Failure> {
    let doing = format!("write completions and manual pages into {}", directory.display());
    write(directory).map_err(|error| Failure::usage(HarnessError::new(doing, error)))?;
    Ok(Exit::Valid)
}

fn write(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut test_options::listed_in(command()), "tribunal", directory)?;
    }
    clap_mangen::generate_to(command(), directory)
}
