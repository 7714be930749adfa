use super::layer::hex;
use super::*;
use history::Rng;
use serde_json::json;
use sha2::{Digest, Sha256};
use std::fs;
use std::io::Write;
use std::os::unix::fs::MetadataExt;
use tar::EntryType;

/// Writes names as they are, which the library would refuse.
fn tar<'m>(members: impl IntoIterator<Item = (EntryType, &'m str, &'m [u8])>) -> Vec<u8> {
    let mut builder = tar::Builder::new(Vec::new());
    for (kind, name, data) in members {
        let mut header = tar::Header::new_gnu();
        let (link, data) = if kind.is_file() { (&[][..], data) } else { (data, &[][..]) };
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.as_old_mut().linkname[..link.len()].copy_from_slice(link);
        header.set_entry_type(kind);
        header.set_mode(0o555);
        header.set_size(data.len() as u64);
        header.set_cksum();
        builder.append(&header, data).unwrap();
    }
    builder.into_inner().unwrap()
}

/// Makes a layer of the words `FILE`, `DIRECTORY/`, `LINK>TARGET` and `HARD=LINK`.
fn layer(words: &str) -> Vec<u8> {
    tar(words.split(' ').map(|word| match (word.split_once('>'), word.split_once('=')) {
        (Some((name, to)), _) => (EntryType::Symlink, name, to.as_bytes()),
        (_, Some((name, to))) => (EntryType::Link, name, to.as_bytes()),
        _ if word.ends_with('/') => (EntryType::Directory, word, &[][..]),
        _ => (EntryType::Regular, word, &b"contents"[..]),
    }))
}

fn gzip(bytes: &[u8]) -> Vec<u8> {
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), Default::default());
    encoder.write_all(bytes).unwrap();
    encoder.finish().unwrap()
}

/// Returns an OCI layout with the image `db`, whose lower layer is compressed.
fn image(layers: [&str; 2]) -> Vec<u8> {
    let [lower, upper] = layers.map(layer);
    let digests = [&lower, &upper].map(|it| format!("sha256:{}", hex(&Sha256::digest(it))));
    let [config, manifest, index] = [
        json!({"os": "linux", "architecture": "amd64", "rootfs": {"diff_ids": digests}}),
        json!({"config": {"digest": "a:config"}, "layers": [{"digest": "a:1"}, {"digest": "a:2"}]}),
        json!({"manifests": [{"digest": "a:image", "annotations": {"io.containerd.image.name": "docker.io/library/db:latest"}}]}),
    ]
    .map(|it| it.to_string().into_bytes());
    let members = [
        ("./index.json", index),
        ("blobs/a/config", config),
        ("blobs/a/image", manifest),
        ("blobs/a/1", gzip(&lower)),
        ("blobs/a/2", upper),
    ];
    tar(members.iter().map(|(name, data)| (EntryType::Regular, *name, &data[..])))
}

/// Returns the names in an image. A refused one must leave nothing in the cache.
fn unpack(archive: &[u8]) -> Result<String, String> {
    let cache = tempfile::tempdir().unwrap();
    fs::write(cache.path().join("db.tar"), archive).unwrap();
    let found = Image::of_archive(&cache.path().join("db.tar"), "db", cache.path());
    let directories = fs::read_dir(&cache).unwrap().flatten().filter(|it| it.path().is_dir());
    assert_eq!(directories.count(), usize::from(matches!(found, Ok(Some(_)))));
    Ok(names(&found.map_err(|error| error.to_string())?.ok_or("no such image")?.files))
}

fn names(directory: &Path) -> String {
    let name = |it: fs::DirEntry| match it.file_type().unwrap().is_dir() {
        true => format!("{}({})", it.file_name().display(), names(&it.path())),
        false => it.file_name().display().to_string(),
    };
    let mut all = Vec::from_iter(fs::read_dir(directory).unwrap().flatten().map(name));
    all.sort();
    all.join(" ")
}

#[test]
fn a_layer_adds_replaces_and_deletes() {
    let archive = image([
        "./ a/ a/old a/sub/old b/gone c/d e>b f>/b",
        "a/sub/new a/.wh..wh..opq b/.wh.gone c e/g /f/ h=c",
    ]);
    assert_eq!(unpack(&archive).unwrap(), "a(sub(new)) b(g) c e f() h");
    assert_eq!(unpack(&gzip(&archive)), unpack(&archive));

    let [layout, cache] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    tar::Archive::new(&archive[..]).unpack(&layout).unwrap();
    let find =
        |name| Image::of_archive(layout.path(), name, cache.path()).unwrap().map(|it| names(&it.files));
    assert_eq!(["db:latest", "db:2"].map(find), [unpack(&archive).ok(), None]);
}

#[test]
fn a_layer_follows_an_absolute_link_inside_the_image() {
    assert_eq!(unpack(&image(["run/ var/run>/run", "var/run/app/file"])).unwrap(), "run(app(file)) var(run)");
}

#[test]
fn an_image_is_found_by_its_digest_and_an_endless_archive_is_refused() {
    let cache = tempfile::tempdir().unwrap();
    let file = cache.path().join("db.tar");
    fs::write(&file, image(["a", "b"])).unwrap();
    let is_found = |name| Image::of_archive(&file, name, cache.path()).unwrap().is_some();
    assert_eq!(["db:latest@a:image", "db:latest@a:other"].map(is_found), [true, false]);

    let refused = Image::of_archive("/dev/zero".as_ref(), "db", cache.path()).unwrap_err();
    assert!(refused.to_string().contains("no archive of images"), "{refused}");
}

#[test]
fn no_path_or_link_of_a_layer_changes_anything_outside() {
    let outside = tempfile::tempdir().unwrap();
    let file = outside.path().join("file");
    fs::write(&file, "mine").unwrap();
    let state = || {
        (
            names(outside.path()),
            fs::read(&file).unwrap(),
            [&file, outside.path()].map(|it| it.metadata().map(|it| (it.nlink(), it.mode())).unwrap()),
        )
    };
    let before = state();
    let lower = format!("out>{} up>../.. file>{}", outside.path().display(), file.display());

    let hostile = [
        "../new",
        "out/new",
        "out/new/",
        "out/a/b",
        "up/new/",
        "out/.wh.file",
        "out/.wh..wh..opq",
        ".wh...",
        "a=out/file",
        "a=../../db.tar",
    ];
    // An absolute link leads to a place inside the image.
    for upper in hostile.iter().filter(|it| !it.contains("out/")) {
        assert!(unpack(&image([&lower, upper])).unwrap_err().contains("leads outside the image"), "{upper}");
    }

    let words = [
        &hostile[..],
        &["file", "file/", "out/", "out", "a=out", "a=file", "a>out", "a/file", "a", ".wh.out"],
    ]
    .concat();
    let mut rng = Rng::new(1);
    for _ in 0..tiers::scaled(200, 20_000) {
        let upper = [(); 3].map(|()| *rng.pick(&words).unwrap()).join(" ");
        let _either = unpack(&image([&lower, &upper]));
        assert_eq!(state(), before, "{upper}");
    }
}

#[test]
fn an_archive_that_is_cut_off_or_damaged_gives_the_whole_image_or_none() {
    let archive = image(["a", "b c"]);
    let mut rng = Rng::new(1);
    // Two empty blocks end an archive.
    for end in (0..archive.len() - 1024).step_by(64) {
        assert!(unpack(&archive[..end]).is_err(), "{end}");
    }

    let at = archive.windows(8).rposition(|it| it == b"contents").unwrap();
    let flipped = |at: usize| [&archive[..at], &[archive[at] ^ 1], &archive[at + 1..]].concat();
    assert!(unpack(&flipped(at)).unwrap_err().contains("digests"));
    for _ in 0..tiers::scaled(200, 20_000) {
        let at = rng.below(archive.len() as u64) as usize;
        assert!(unpack(&flipped(at)).ok().is_none_or(|names| names == "a b c"), "{at}");
    }
}
