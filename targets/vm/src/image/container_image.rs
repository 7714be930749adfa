//! The files of a container image as those of a virtual machine.

use crate::image::initramfs::Initramfs;
use cluster::HarnessError;
use live::DockerOptions;
use std::fs;
use std::io;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

/// A container image, unpacked in a temporary directory of this host.
#[derive(Debug)]
pub struct ContainerImage {
    files: TempDir,
    /// The environment variables that containers of this image have.
    pub env: Vec<(String, String)>,
    /// The file of this program.
    pub program: PathBuf,
}

impl ContainerImage {
    /// Unpacks the image with this name.
    ///
    /// # Errors
    /// If the engine does not have the image and cannot pull it.
    pub fn unpack(name: &str, engine: &DockerOptions) -> Result<ContainerImage, HarnessError> {
        let program = engine.program_file()?;
        let files =
            TempDir::new().map_err(|error| HarnessError::new(format!("unpack the image {name}"), error))?;
        let env = engine.unpack_image(name, files.path())?;
        Ok(ContainerImage { files, env, program })
    }

    /// Adds all files of the image to a virtual machine.
    ///
    /// # Errors
    /// If a file cannot be read.
    pub fn add_to(&self, machine: &mut Initramfs) -> io::Result<()> {
        add_directory(machine, self.files.path(), Path::new("/"))
    }
}

fn add_directory(machine: &mut Initramfs, from: &Path, to: &Path) -> io::Result<()> {
    machine.add_directory(to, fs::metadata(from)?.permissions().mode() & 0o7777);
    for entry in fs::read_dir(from)? {
        let entry = entry?;
        let path = entry.path();
        let name = to.join(entry.file_name());
        let kind = entry.file_type()?;
        if kind.is_dir() {
            add_directory(machine, &path, &name)?;
        } else if kind.is_symlink() {
            machine.add_link(&name, &fs::read_link(&path)?);
        } else if kind.is_file() {
            machine.add_copy(&name, &path);
        }
    }
    Ok(())
}
