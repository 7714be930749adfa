//! Finds images in an archive of `docker save`, or in an OCI layout, which may be a directory or an archive.
//!
//! An archive of `docker save` has a `manifest.json` that lists the tags, configuration and layers of each
//! image. An OCI layout has an `index.json` with *descriptors*, which refer to files in `blobs/` by their
//! digests. A descriptor leads to a manifest, or to another index with one entry for each platform.
//!
//! A *member* is a file of the archive or directory. A tar file is not unpacked: its members are read in
//! place, by their offsets.

use super::layer::{self, below, decompressed};
use serde_json::Value;
use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom, Take};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// The size of the largest manifest or configuration.
const MAX_JSON: u64 = 16 << 20;
/// How many indexes may lead to a manifest.
const MAX_DEPTH: usize = 4;
/// The annotations with the name of an image.
const NAMES: [&str; 2] = ["io.containerd.image.name", "org.opencontainers.image.ref.name"];

/// The size of a header of tar.
const TAR_HEADER_SIZE: usize = 512;
/// The offset of the word `ustar` in a tar header.
const TAR_MAGIC_OFFSET: u64 = 257;
/// The error for a file that cannot be read as tar.
const DAMAGED: &str = "it is cut off, or is no archive of images; save it again";

/// A source of images: a directory, or a tar file with the position of each member.
pub enum Archive {
    Directory(PathBuf),
    Tar(File, BTreeMap<PathBuf, Extent>),
}

/// Where the content of a member is in an archive.
#[derive(Clone, Copy)]
pub struct Extent {
    offset: u64,
    length: u64,
}

/// A reader that also writes all bytes that it reads into a file.
struct Copying<'f, R> {
    source: R,
    copy: &'f File,
}

impl<R: Read> Read for Copying<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.source.read(buffer)?;
        io::Write::write_all(&mut self.copy, &buffer[..length])?;
        Ok(length)
    }
}

/// One image of an archive.
pub struct Manifest {
    pub config: Value,
    /// The members with its layers, the lowest first.
    layers: Vec<String>,
}

fn items(list: &Value) -> &[Value] {
    list.as_array().map_or(&[], Vec::as_slice)
}

/// Returns the name of an image without the parts that are implied.
fn shortened(name: &str) -> &str {
    let mut name = name.split('@').next().unwrap_or(name);
    for prefix in ["docker.io/", "library/", "localhost/"] {
        name = name.strip_prefix(prefix).unwrap_or(name);
    }
    name.strip_suffix(":latest").unwrap_or(name)
}

/// Returns whether one of the names of an image is the `wanted` one. `None` wants any image.
fn is_named(names: &[Value], wanted: Option<&str>) -> bool {
    let Some(wanted) = wanted else { return true };
    names.iter().filter_map(Value::as_str).any(|name| shortened(name) == shortened(wanted))
}

/// Returns whether an entry of an index is for this processor, or for any.
fn is_runnable(descriptor: &Value) -> bool {
    descriptor["platform"].is_null() || descriptor["platform"]["architecture"] == "amd64"
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_default().to_owned()
}

fn is_tar(file: &File) -> bool {
    let mut magic = [0; 5];
    file.read_exact_at(&mut magic, TAR_MAGIC_OFFSET).is_ok() && magic == *b"ustar"
}

/// Decompresses an archive into a temporary file.
fn decompress(packed: File) -> io::Result<File> {
    let mut file = tempfile::tempfile()?;
    let mut content = decompressed(packed)?;
    io::copy(&mut content.by_ref().take(TAR_HEADER_SIZE as u64), &mut file)?;
    if !is_tar(&file) {
        return Err(io::Error::other(DAMAGED));
    }

    let file_system = nix::sys::statvfs::fstatvfs(&file)?;
    let room = file_system.blocks_available() * file_system.fragment_size() / 2;
    let mut head = vec![0; TAR_HEADER_SIZE];
    file.read_exact_at(&mut head, 0)?;

    // Reading the members copies them. The archive ends with its last member, whatever follows that.
    let rest = Copying { source: content, copy: &file };
    for member in tar::Archive::new(io::Cursor::new(head).chain(rest)).entries()? {
        let member = member?;
        if member.raw_file_position().saturating_add(member.size()) > room {
            return Err(io::Error::other(
                "it would fill more than half of the free space for temporary files; unpack it",
            ));
        }
    }
    file.rewind()?;
    Ok(file)
}

/// Returns the member that has the content for an entry of an index or a manifest.
fn blob(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

impl Archive {
    pub fn open(path: &Path) -> io::Result<Archive> {
        if path.is_dir() {
            return path.canonicalize().map(Archive::Directory);
        }
        let mut file = File::open(path)?;
        if !is_tar(&file) {
            file = decompress(file)?;
        }
        let members = Archive::members(&file).map_err(|_| io::Error::other(DAMAGED))?;
        Ok(Archive::Tar(file, members))
    }

    fn members(file: &File) -> io::Result<BTreeMap<PathBuf, Extent>> {
        let mut members = BTreeMap::new();
        let mut links = Vec::new();
        let length = file.metadata()?.len();
        for entry in tar::Archive::new(file).entries_with_seek()? {
            let entry = entry?;
            if entry.raw_file_position().saturating_add(entry.size()) > length {
                return Err(io::ErrorKind::UnexpectedEof.into());
            }
            match (below(&entry.path()?)?, entry.link_name()?) {
                // Docker writes a repeated layer as a link to `../ID/layer.tar`.
                (name, Some(to)) => links.push((name, to.strip_prefix("..").unwrap_or(&to).to_owned())),
                (name, None) => {
                    members.insert(name, Extent { offset: entry.raw_file_position(), length: entry.size() });
                }
            }
        }

        for (name, to) in links {
            if let Some(extent) = members.get(&to).copied() {
                members.insert(name, extent);
            }
        }
        Ok(members)
    }

    fn member(&self, name: &str) -> io::Result<Take<File>> {
        let path = below(Path::new(name))?;
        match self {
            Archive::Directory(top) => {
                if let Ok(path) = top.join(path).canonicalize()
                    && path.starts_with(top)
                    && path.is_file()
                {
                    return Ok(File::open(path)?.take(u64::MAX));
                }
            }
            Archive::Tar(file, members) => {
                let mut file = file.try_clone()?;
                if let Some(extent) = members.get(&path) {
                    file.seek(SeekFrom::Start(extent.offset))?;
                    return Ok(file.take(extent.length));
                }
            }
        }
        Err(io::Error::other(format!("it has no {name:?}, so it is cut off or has no images; save it again")))
    }

    fn json(&self, name: &str) -> io::Result<Value> {
        let text = io::read_to_string(self.member(name)?.take(MAX_JSON))?;
        serde_json::from_str(&text).map_err(|error| io::Error::other(format!("{name:?}: {error}")))
    }

    /// Returns the image with this name, or with `None` the first.
    pub fn find(&self, name: Option<&str>) -> io::Result<Option<Manifest>> {
        // Only an OCI layout has the digests by which an image can be pinned.
        let digest = name.and_then(|name| name.split_once('@')).map(|(_, digest)| digest);
        if digest.is_some() && self.member("index.json").is_err() {
            return Ok(None);
        }
        if digest.is_none() && self.member("manifest.json").is_ok() {
            let all = self.json("manifest.json")?;
            let Some(image) = items(&all).iter().find(|image| is_named(items(&image["RepoTags"]), name))
            else {
                return Ok(None);
            };
            let layers = items(&image["Layers"]).iter().map(text).collect();
            return Ok(Some(Manifest { config: self.json(&text(&image["Config"]))?, layers }));
        }

        let index = self.json("index.json")?;
        let mut runnable = items(&index["manifests"]).iter().filter(|descriptor| is_runnable(descriptor));
        let named = runnable.find(|descriptor| match digest {
            Some(digest) => descriptor["digest"] == digest,
            None => is_named(&NAMES.map(|key| descriptor["annotations"][key].clone()), name),
        });
        let Some(named) = named else { return Ok(None) };

        // Follow nested indexes down to the manifest for this processor.
        let mut image = self.json(&blob(named))?;
        for _ in 0..MAX_DEPTH {
            let Some(all) = image.get("manifests") else { break };
            let next = items(all)
                .iter()
                .find(|descriptor| is_runnable(descriptor))
                .ok_or_else(|| io::Error::other("the image is not for linux/amd64"))?;
            image = self.json(&blob(next))?;
        }
        Ok(Some(Manifest {
            config: self.json(&blob(&image["config"]))?,
            layers: items(&image["layers"]).iter().map(blob).collect(),
        }))
    }

    /// Unpacks an image into an empty directory, whose path has no links.
    pub fn unpack(&self, image: &Manifest, to: &Path) -> io::Result<()> {
        let mut digests = Vec::new();
        for name in &image.layers {
            let digest = layer::apply(self.member(name)?, to)
                .map_err(|why| io::Error::other(format!("the layer {name:?}: {why}")))?;
            digests.push(digest);
        }

        // The cache identifies an image only by the digests of its layers, so they must be right.
        if items(&image.config["rootfs"]["diff_ids"]) != digests {
            return Err(io::Error::other(
                "its layers do not have their digests, so it is damaged; save it again",
            ));
        }
        layer::fix_times(to)
    }
}
