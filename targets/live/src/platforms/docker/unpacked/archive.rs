//! Finds images in an archive of `docker save`, or in an OCI layout, which may be a directory or an archive.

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

pub enum Archive {
    Directory(PathBuf),
    /// With the offset and the length of each member.
    Tar(File, BTreeMap<PathBuf, (u64, u64)>),
}

/// Writes all that is read into a file.
struct Copying<'f, R>(R, &'f File);

impl<R: Read> Read for Copying<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let length = self.0.read(buffer)?;
        io::Write::write_all(&mut self.1, &buffer[..length]).map(|()| length)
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
    let name = name.split('@').next().unwrap_or(name);
    let name = ["docker.io/", "library/", "localhost/"]
        .iter()
        .fold(name, |name, it| name.strip_prefix(it).unwrap_or(name));
    name.strip_suffix(":latest").unwrap_or(name)
}

fn blob(descriptor: &Value) -> String {
    format!("blobs/{}", descriptor["digest"].as_str().unwrap_or_default().replace(':', "/"))
}

impl Archive {
    pub fn open(path: &Path) -> io::Result<Archive> {
        if path.is_dir() {
            return path.canonicalize().map(Archive::Directory);
        }
        let mut file = File::open(path)?;
        let mut mark = [0; 5];
        if file.read_exact_at(&mut mark, 257).is_err() || mark != *b"ustar" {
            let packed = std::mem::replace(&mut file, tempfile::tempfile()?);
            let mut content = decompressed(packed)?;
            io::copy(&mut content.by_ref().take(512), &mut file)?;
            if file.read_exact_at(&mut mark, 257).is_err() || mark != *b"ustar" {
                return Err(io::Error::other("it is cut off, or is no archive of images; save it again"));
            }

            // The archive ends with its last member, whatever follows that.
            let room = nix::sys::statvfs::fstatvfs(&file)
                .map(|it| it.blocks_available() * it.fragment_size() / 2)?;
            let mut head = vec![0; 512];
            file.read_exact_at(&mut head, 0)?;
            for member in tar::Archive::new(io::Cursor::new(head).chain(Copying(content, &file))).entries()? {
                if member.map(|it| it.raw_file_position().saturating_add(it.size()))? > room {
                    return Err(io::Error::other(
                        "it would fill more than half of the free space for temporary files; unpack it",
                    ));
                }
            }
            file.rewind()?;
        }

        let damaged = |_| io::Error::other("it is cut off, or is no archive of images; save it again");
        Archive::members(&file).map(|members| Archive::Tar(file, members)).map_err(damaged)
    }

    fn members(file: &File) -> io::Result<BTreeMap<PathBuf, (u64, u64)>> {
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
                (name, None) => _ = members.insert(name, (entry.raw_file_position(), entry.size())),
            }
        }

        for (name, to) in links {
            members.extend(members.get(&to).map(|place| (name, *place)));
        }
        Ok(members)
    }

    fn member(&self, name: &str) -> io::Result<Take<File>> {
        let missing = || {
            io::Error::other(format!("it has no {name:?}, so it is cut off or has no images; save it again"))
        };
        match (self, below(Path::new(name))?) {
            (Archive::Directory(top), name) => {
                let path =
                    top.join(name).canonicalize().ok().filter(|it| it.starts_with(top) && it.is_file());
                Ok(File::open(path.ok_or_else(missing)?)?.take(u64::MAX))
            }
            (Archive::Tar(file, members), name) => {
                let mut file = file.try_clone()?;
                let (offset, length) = members.get(&name).ok_or_else(missing)?;
                file.seek(SeekFrom::Start(*offset))?;
                Ok(file.take(*length))
            }
        }
    }

    fn json(&self, name: &str) -> io::Result<Value> {
        let text = io::read_to_string(self.member(name)?.take(MAX_JSON))?;
        serde_json::from_str(&text).map_err(|error| io::Error::other(format!("{name:?}: {error}")))
    }

    /// Returns the image with this name, or with `None` the first.
    pub fn find(&self, name: Option<&str>) -> io::Result<Option<Manifest>> {
        let is_it = |names: &[Value]| {
            name.is_none_or(|name| names.iter().any(|it| it.as_str().map(shortened) == Some(shortened(name))))
        };
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();

        // Only an OCI layout has the digests by which an image can be pinned.
        let digest = name.and_then(|it| it.split_once('@')).map(|(_, digest)| digest);
        if digest.is_some() && self.member("index.json").is_err() {
            return Ok(None);
        }
        if digest.is_none() && self.member("manifest.json").is_ok() {
            let all = self.json("manifest.json")?;
            let Some(image) = items(&all).iter().find(|it| is_it(items(&it["RepoTags"]))) else {
                return Ok(None);
            };
            let layers = items(&image["Layers"]).iter().map(text).collect();
            return Ok(Some(Manifest { config: self.json(&text(&image["Config"]))?, layers }));
        }

        let is_runnable = |it: &&Value| it["platform"].is_null() || it["platform"]["architecture"] == "amd64";
        let index = self.json("index.json")?;
        let mut runnable = items(&index["manifests"]).iter().filter(is_runnable);
        let is_wanted = |it: &&Value| {
            digest.map_or_else(
                || is_it(&NAMES.map(|key| it["annotations"][key].clone())),
                |digest| it["digest"] == digest,
            )
        };
        let Some(named) = runnable.find(is_wanted) else {
            return Ok(None);
        };
        let mut image = self.json(&blob(named))?;
        for _ in 0..MAX_DEPTH {
            let Some(all) = image.get("manifests") else { break };
            let next = items(all)
                .iter()
                .find(is_runnable)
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
        let apply = |name: &String| {
            layer::apply(self.member(name)?, to)
                .map_err(|why| io::Error::other(format!("the layer {name:?}: {why}")))
        };
        let digests = image.layers.iter().map(apply).collect::<io::Result<Vec<String>>>()?;

        // The cache knows an image only by these.
        if items(&image.config["rootfs"]["diff_ids"]) != digests {
            return Err(io::Error::other(
                "its layers do not have their digests, so it is damaged; save it again",
            ));
        }
        layer::fix_times(to)
    }
}
