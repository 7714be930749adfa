//! `tribunal generate`: shell completions and manual pages, for packages.

use crate::cli::args::{command, test_options};
use crate::cli::exit::Exit;
use crate::cli::terminal;
use clap_complete::Shell;
use cluster::HarnessError;
use std::io;
use std::path::Path;

/// Writes the shell completions and manual pages into `directory`. Returns `Exit::Usage` if that fails,
/// otherwise `Exit::Valid`.
pub fn generate(directory: &Path) -> Exit {
    match write(directory) {
        Ok(()) => Exit::Valid,
        Err(error) => {
            let doing = format!("write completions and manual pages into {}", directory.display());
            terminal::fail(&HarnessError::new(doing, error), Exit::Usage)
        }
    }
}

fn write(directory: &Path) -> io::Result<()> {
    std::fs::create_dir_all(directory)?;
    for shell in [Shell::Bash, Shell::Zsh, Shell::Fish] {
        clap_complete::generate_to(shell, &mut test_options::listed_in(command()), "tribunal", directory)?;
    }
    clap_mangen::generate_to(command(), directory)
}
