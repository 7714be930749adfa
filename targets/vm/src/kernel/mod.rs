//! The kernel of a virtual machine, and its modules.
//!
//! The machine has no `modprobe`. So the host resolves the dependencies of modules from their `.modinfo`
//! sections, unpacks them, and lists them in the order in which the guest has to load them.

pub mod kernel_image;
pub mod processor;

use crate::kernel::kernel_image::{KernelImage, unpack};
use cluster::HarnessError;
use processor::Processor;
use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use tempfile::NamedTempFile;

/// A Linux kernel in a file of the host.
#[derive(Debug)]
pub struct Kernel {
    /// The processor of the machines that boot it.
    pub processor: &'static Processor,
    /// The file that the virtual machine boots: that of the kernel, or an unpacked copy.
    pub file: PathBuf,
    /// The kernel's release, such as `6.1.0-18-amd64`.
    pub release: String,
    /// Its modules by name.
    modules: BTreeMap<String, PathBuf>,
    /// Keeps the unpacked copy.
    _unpacked: Option<NamedTempFile>,
}

/// Says how to get a kernel without installing it.
fn how_to_get(processor: &Processor) -> String {
    format!(
        "Name one with --kernel FILE. On Debian, this unpacks one without installing it:\n  \
        apt-get download $(apt-cache depends --recurse --important {} | grep -E '^linux-(image|binary|modules)-[0-9]')\n  \
        for deb in linux-*.deb; do dpkg-deb -x $deb linux; done   # --kernel $(find linux -name 'vmlinuz*' -type f)",
        processor.kernel_package
    )
}

fn unusable(file: &Path, processor: &Processor, why: String) -> HarnessError {
    HarnessError::new(format!("use the kernel {}", file.display()), why).advise(how_to_get(processor))
}

impl Kernel {
    /// Finds the kernel to boot on this processor: `given`, or else the file that the environment variable
    /// `TRIBUNAL_KERNEL` names, or else the file in `/boot` that was changed last.
    ///
    /// # Errors
    /// If this kernel or its modules are missing or unreadable. The error says how to get a kernel.
    pub fn find(given: Option<&Path>, processor: &'static Processor) -> Result<Kernel, HarnessError> {
        let named = std::env::var_os("TRIBUNAL_KERNEL").filter(|file| !file.is_empty()).map(PathBuf::from);
        let file = match given.map(Path::to_owned).or(named) {
            Some(file) => file,
            None => newest().ok_or_else(|| {
                let why = "there is no kernel in /boot";
                HarnessError::new("start a virtual machine", why).advise(how_to_get(processor))
            })?,
        };

        let image = File::open(&file).and_then(processor.read_kernel);
        let image = image.map_err(|error| unusable(&file, processor, error.to_string()))?;
        let Some(KernelImage { release, unpacked }) = image else {
            let why = format!("it is not a kernel for {} processors", processor.name);
            return Err(unusable(&file, processor, why));
        };

        let Some(folder) = modules_of(&file, &release) else {
            let why = format!("its modules, lib/modules/{release}, are not beside its folder or in /");
            return Err(unusable(&file, processor, why));
        };
        let mut modules = BTreeMap::new();
        list_modules(&folder, &mut modules).map_err(|error| unusable(&file, processor, error.to_string()))?;

        let unpacked = unpacked.map(|contents| write_unpacked(&contents)).transpose()?;
        let file = unpacked.as_ref().map_or(file, |unpacked| unpacked.path().to_owned());
        Ok(Kernel { processor, file, release, modules, _unpacked: unpacked })
    }

    /// Returns the names and contents of these modules and those that they need, in the order in which they
    /// must be loaded. Modules without a file are left out, because they are built into the kernel.
    ///
    /// # Errors
    /// If a module cannot be read.
    pub fn modules(&self, names: &[&str]) -> Result<Vec<(String, Vec<u8>)>, HarnessError> {
        let mut seen = BTreeSet::new();
        let mut ordered = Vec::new();
        for name in names {
            self.collect(name, &mut seen, &mut ordered)?;
        }
        Ok(ordered)
    }

    /// Appends a module to `ordered`, after the modules that it needs (depth first).
    fn collect(
        &self,
        name: &str,
        seen: &mut BTreeSet<String>,
        ordered: &mut Vec<(String, Vec<u8>)>,
    ) -> Result<(), HarnessError> {
        let name = name.replace('-', "_");
        let Some(path) = self.modules.get(&name) else { return Ok(()) };
        if !seen.insert(name.clone()) {
            return Ok(());
        }

        let content = read_module(path).map_err(|error| {
            HarnessError::new(format!("read the kernel module {}", path.display()), error)
        })?;
        // The kernel would request the implementation of an algorithm from modprobe. The generic one suits
        // every processor.
        let soft = soft_dependencies(&content).into_iter().flat_map(|name| [format!("{name}_generic"), name]);
        for needed in soft.chain(dependencies(&content)) {
            self.collect(&needed, seen, ordered)?;
        }
        ordered.push((name, content));
        Ok(())
    }
}

/// Returns the kernel in `/boot` that was changed last.
fn newest() -> Option<PathBuf> {
    let kernels = fs::read_dir("/boot").ok()?.flatten();
    let kernels = kernels.filter(|file| file.file_name().to_string_lossy().starts_with("vmlinuz-"));
    kernels
        .max_by_key(|file| (file.metadata().and_then(|file| file.modified()).ok(), file.file_name()))
        .map(|file| file.path())
}

fn write_unpacked(kernel: &[u8]) -> Result<NamedTempFile, HarnessError> {
    let written = NamedTempFile::new().and_then(|mut file| file.write_all(kernel).map(|()| file));
    written.map_err(|error| {
        HarnessError::new(format!("unpack the kernel in {}", std::env::temp_dir().display()), error)
    })
}

/// Returns the directory with the modules of a kernel: of an unpacked package, or of the host.
fn modules_of(file: &Path, release: &str) -> Option<PathBuf> {
    let file = file.canonicalize().ok()?;
    let roots = file.ancestors().skip(2).take(1).chain([Path::new("/")]);
    let folders = roots
        .flat_map(|root| ["lib/modules", "usr/lib/modules"].map(|folder| root.join(folder).join(release)));
    // Fedora keeps the kernel beside its modules.
    folders.chain(file.parent().map(Path::to_owned)).find(|folder| folder.join("kernel").is_dir())
}

fn list_modules(folder: &Path, modules: &mut BTreeMap<String, PathBuf>) -> io::Result<()> {
    let mut entries = fs::read_dir(folder)?.collect::<io::Result<Vec<_>>>()?;
    // Of modules with the same name, the last one counts: those in `updates` replace the kernel's own, as for
    // depmod.
    entries.sort_by_key(fs::DirEntry::file_name);
    for entry in entries {
        if entry.file_type()?.is_dir() {
            list_modules(&entry.path(), modules)?;
        } else if let Some((name, "ko" | "ko.xz" | "ko.zst" | "ko.gz")) =
            entry.file_name().to_str().and_then(|name| name.split_once('.'))
        {
            modules.insert(name.replace('-', "_"), entry.path());
        }
    }
    Ok(())
}

/// Reads a module, which may be compressed.
fn read_module(path: &Path) -> io::Result<Vec<u8>> {
    let program = match path.extension().and_then(|extension| extension.to_str()) {
        Some("xz") => "xz",
        Some("zst") => "zstd",
        Some("gz") => "gzip",
        _ => return fs::read(path),
    };
    unpack(program, File::open(path)?)
}

/// Returns the values of a field of a module: its section `.modinfo` has texts such as `depends=a,b`.
fn field(module: &[u8], name: &str) -> Vec<String> {
    let key = format!("\0{name}=");
    let places = memchr::memmem::find_iter(module, key.as_bytes());
    let values = places.filter_map(|place| module[place + key.len()..].split(|byte| *byte == 0).next());
    values.map(|text| String::from_utf8_lossy(text).into_owned()).collect()
}

/// Returns the modules with symbols that a module needs.
fn dependencies(module: &[u8]) -> Vec<String> {
    let lists = field(module, "depends");
    lists.iter().flat_map(|list| list.split(',')).filter(|name| !name.is_empty()).map(str::to_owned).collect()
}

/// Returns the modules or algorithms that must be loaded before a module: `softdep=pre: a b post: c`
/// (modprobe.d(5)).
fn soft_dependencies(module: &[u8]) -> Vec<String> {
    let lists = field(module, "softdep");
    let before = lists.iter().flat_map(|list| {
        let words = list.split_whitespace().skip_while(|word| *word != "pre:");
        words.skip(1).take_while(|word| *word != "post:")
    });
    before.map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kernel::processor::{ARM64, X86_64};
    use tempfile::TempDir;

    /// Writes a kernel of which only the header exists, with modules beside it.
    fn unpacked_package(folder: &Path) -> PathBuf {
        let mut kernel = vec![0; 0x300];
        kernel[0x202..0x206].copy_from_slice(b"HdrS");
        kernel[0x20e] = 0x80;
        kernel[0x280..0x28d].copy_from_slice(b"6.1.0-test (x");
        let modules = folder.join("lib/modules/6.1.0-test/kernel/net");
        fs::create_dir_all(&modules).unwrap();
        fs::create_dir(folder.join("boot")).unwrap();
        for (name, needs) in
            [("veth", ""), ("nf_tables", "nfnetlink,lib-crc"), ("nfnetlink", ""), ("lib-crc", "")]
        {
            fs::write(modules.join(format!("{name}.ko")), format!("\x7fELF\0depends={needs}\0name={name}\0"))
                .unwrap();
        }
        fs::write(folder.join("boot/vmlinuz"), kernel).unwrap();
        folder.join("boot/vmlinuz")
    }

    #[test]
    fn modules_are_loaded_after_those_that_they_need() {
        let folder = TempDir::new().unwrap();
        let kernel = Kernel::find(Some(&unpacked_package(folder.path())), &X86_64).unwrap();
        assert_eq!(kernel.release, "6.1.0-test");
        let modules = kernel.modules(&["nf_tables", "veth", "built_in", "nfnetlink"]).unwrap();
        let names: Vec<&str> = modules.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["nfnetlink", "lib_crc", "nf_tables", "veth"]);
    }

    #[test]
    fn updated_modules_replace_those_of_the_kernel() {
        let folder = TempDir::new().unwrap();
        let kernel = unpacked_package(folder.path());
        for place in ["build", "extra", "misc", "net", "source", "updates"] {
            let modules = folder.path().join("lib/modules/6.1.0-test").join(place);
            fs::create_dir(&modules).unwrap();
            fs::write(modules.join("veth.ko"), place).unwrap();
        }
        let kernel = Kernel::find(Some(&kernel), &X86_64).unwrap();
        assert_eq!(kernel.modules(&["veth"]).unwrap(), [("veth".to_owned(), b"updates".to_vec())]);
    }

    #[test]
    fn other_files_are_refused_with_advice() {
        let folder = TempDir::new().unwrap();
        let kernel = unpacked_package(folder.path());
        fs::remove_dir_all(folder.path().join("lib")).unwrap();
        let refused = Kernel::find(Some(&kernel), &X86_64).unwrap_err().to_string();
        assert!(refused.contains("lib/modules/6.1.0-test") && refused.contains("--kernel FILE"), "{refused}");
        fs::write(&kernel, "text").unwrap();
        let refused = Kernel::find(Some(&kernel), &X86_64).unwrap_err().to_string();
        assert!(refused.contains("not a kernel"), "{refused}");
    }

    #[test]
    fn a_kernel_for_another_processor_is_refused_with_advice_for_this_one() {
        let folder = TempDir::new().unwrap();
        let kernel = unpacked_package(folder.path());
        let refused = Kernel::find(Some(&kernel), &ARM64).unwrap_err().to_string();
        assert!(
            refused.contains("not a kernel for ARM64") && refused.contains("linux-image-cloud-arm64"),
            "{refused}"
        );
    }

    #[test]
    fn soft_dependencies_are_loaded_first() {
        let folder = TempDir::new().unwrap();
        let kernel = unpacked_package(folder.path());
        for (name, fields) in [
            ("lib-crc", "\0softdep=pre: crc32c built-in post: veth\0softdep=pre: nfnetlink\0depends=\0"),
            ("crc32c_generic", "\0alias=crc32c\0"),
            ("crc32c-intel", "\0alias=crc32c\0"),
        ] {
            fs::write(folder.path().join(format!("lib/modules/6.1.0-test/kernel/net/{name}.ko")), fields)
                .unwrap();
        }
        let modules = Kernel::find(Some(&kernel), &X86_64).unwrap().modules(&["lib_crc"]).unwrap();
        let names: Vec<&str> = modules.iter().map(|(name, _)| name.as_str()).collect();
        assert_eq!(names, ["crc32c_generic", "nfnetlink", "lib_crc"]);
    }
}
