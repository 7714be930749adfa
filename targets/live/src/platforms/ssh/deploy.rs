//! Copies this program to a host, once for each version.
//!
//! The program runs there as the agent. Its file name contains a hash of its content and of its libraries,
//! which are copied into a folder beside it. One shell command reports the size of each file on the host, and
//! only files that are missing or have another size are sent. SFTP is not used for that,
//! because it fails if the login shell prints a greeting.

use super::session::Connection;
use cluster::HarnessError;
use history::typed::shell_word;
use linux::portable_program::PortableProgram;
use std::path::{Path, PathBuf};
use xxhash_rust::xxh3::xxh3_128;

/// How to build a program that runs on any Linux system.
const STATIC: &str = "build a static program: RUSTFLAGS='-C target-feature=+crt-static' cargo build --profile dist \
                      --target $(uname -m)-unknown-linux-gnu, and name it with --static-binary";

/// The exit code of a shell that has found a program, but cannot execute it.
const NOT_EXECUTABLE: i32 = 126;

/// The program that is copied to the hosts, where it runs as the agent. Its file is read once for all hosts.
pub struct AgentProgram {
    path: PathBuf,
    portable: PortableProgram,
    name: String,
    /// The name of the folder with its libraries, which builds with the same libraries share.
    folder: String,
}

impl AgentProgram {
    /// Reads the program to deploy; if `program` is not set, the one that is running.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn load(program: Option<&Path>) -> Result<AgentProgram, HarnessError> {
        let doing = "read the program to copy to the hosts (that of --static-binary, or else this one)";
        let path = match program {
            Some(program) => program.to_owned(),
            None => std::env::current_exe().map_err(|why| HarnessError::new(doing, why))?,
        };
        let read = PortableProgram::read(&path);
        let portable = read.map_err(|why| HarnessError::new(doing, format!("{}: {why}", path.display())))?;

        let of_libraries = portable.libraries.iter().fold(0, |hash, (_, content)| hash ^ xxh3_128(content));
        let name = format!("tribunal-{:032x}", xxh3_128(&portable.content) ^ of_libraries);
        // The name of the folder has the top 28 bits of the hash, as seven hexadecimal digits.
        Ok(AgentProgram { path, portable, name, folder: format!("tribunal-{:07x}", of_libraries >> 100) })
    }

    /// Returns the path of the program on this machine.
    pub fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the program on a host if `directory` is this program's directory there.
    pub fn path_on_host(&self, directory: &str) -> String {
        format!("{directory}/{}", self.name)
    }

    /// Copies the program into `directory` on the host unless it is already there, checks that it runs, and
    /// returns its path.
    ///
    /// Its name contains a hash of its content, and it gets that name only when it is complete. So a program
    /// is copied to a host once, however many runs there are.
    ///
    /// # Errors
    /// If the directory belongs to another user, the disk is full, or the program does not run there.
    pub fn deploy(&self, host: &Connection, directory: &str) -> Result<String, HarnessError> {
        let remote_path = self.path_on_host(directory);
        let doing = format!("deploy Tribunal to {}", host.label());
        let folder = format!("{directory}/{}", self.folder);
        let program =
            self.portable.linked_to(&folder).map_err(|why| HarnessError::new(&doing, why).advise(STATIC))?;
        let libraries =
            self.portable.libraries.iter().map(|(name, content)| (format!("{folder}/{name}"), content));
        let files: Vec<_> = libraries.chain([(remote_path.clone(), &program)]).collect();

        // One command for everything, because each command starts the login shell, which may be slow.
        let quoted_path = shell_word(&remote_path);
        let quoted_directory = shell_word(directory);
        let mut command =
            format!("umask 077; mkdir -p {quoted_directory} && test -O {quoted_directory} && uname -sm");
        if files.len() > 1 {
            command += &format!(" && mkdir -p {0} && test -O {0}", shell_word(&folder));
        }
        for (path, _) in &files {
            command += &format!(" && {{ wc -c < {} || echo absent; }} 2>/dev/null", shell_word(path));
        }
        let output = host.run(&command)?;
        if output.code != 0 {
            let why =
                format!("{directory} cannot be created, or belongs to another user: {}", output.err.trim());
            return Err(
                HarnessError::new(doing, why).advise("choose another directory on the hosts: --remote-dir")
            );
        }

        // The output is a line from `uname`, and then a line with the size of each file.
        let mut lines = output.out.lines();
        let machine = lines.next().unwrap_or_default();
        for (path, content) in &files {
            if lines.next().unwrap_or_default().trim() != content.len().to_string() {
                AgentProgram::send(host, path, content)?;
            }
        }

        let version = host.run(&format!("LC_ALL=C; export LC_ALL; {quoted_path} --version"))?;
        if version.code == NOT_EXECUTABLE && version.err.contains("Permission denied") {
            let why = format!(
                "the host forbids running programs in {directory}, as the mount option noexec does: {}",
                version.err.trim()
            );
            return Err(HarnessError::new(doing, why).advise(
                "choose a directory in which programs may run, such as one in the user's home: --remote-dir DIR",
            ));
        }
        if version.code != 0 {
            let supported = format!("Linux {}", std::env::consts::ARCH);
            let foreign = machine != supported;
            let why = format!("{remote_path} does not run on this host ({machine}): {}", version.err.trim());
            let advice =
                format!("the host is {machine}, but the program is for {supported}: build one for the host");
            return Err(HarnessError::new(doing, why).advise(if foreign {
                advice
            } else {
                STATIC.to_owned()
            }));
        }
        Ok(remote_path)
    }

    /// Uploads a file under a temporary name, and renames it to `remote_path` when it is complete.
    fn send(host: &Connection, remote_path: &str, content: &[u8]) -> Result<(), HarnessError> {
        let draft = shell_word(&format!("{remote_path}.{}", std::process::id()));
        // A lost connection also ends the input, so the size is compared. After an error, the rest of the
        // input is discarded, so that the sender gets to read the error.
        let script = format!(
            "umask 077; cat > {draft} && test $(wc -c < {draft}) -eq {} && chmod 700 {draft} && mv -f {draft} {} \
             || {{ cat > /dev/null; rm -f {draft}; exit 1; }}",
            content.len(),
            shell_word(remote_path)
        );
        let output = host.run_with_input(&script, content)?;
        if output.code == 0 {
            return Ok(());
        }
        Err(HarnessError::new(
            format!("copy Tribunal to {remote_path} on {}", host.label()),
            output.err.trim(),
        )
        .advise("make room there, or choose another directory on the hosts: --remote-dir"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_names_a_missing_program() {
        let error = AgentProgram::load(Some(Path::new("/nowhere/tribunal"))).err().unwrap().to_string();
        assert!(error.contains("/nowhere/tribunal"), "{error}");
    }
}
