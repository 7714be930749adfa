//! Tests of what the disk of the simulator keeps in a power cut.

mod bench;
mod differential;

use crate::disk::durability::DiskModel::{Ext4, Posix};
use crate::disk::kernel;
use crate::xattr;
use bench::Operation::{self, Allocate, Exchange, Link, Make, Remove, Rename, Truncate, Write};
use bench::{Bench, Name};
use libc::{S_IFDIR, S_IFIFO, S_IFLNK, S_IFREG, S_IFSOCK};
use std::fs::{self, Permissions};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::time::{Duration, UNIX_EPOCH};

const FILES: [Operation; 3] = [Make("a", S_IFREG), Make("b", S_IFREG), Make("d", S_IFDIR)];

const fn append(name: Name, text: &'static str) -> Operation {
    Write(name, None, text, 1)
}

#[test]
fn a_sync_covers_only_what_was_complete_when_it_began() {
    let changes = [
        append("a", " late"),
        Write("a", Some(0), "E", 1),
        Truncate("a", 2),
        Allocate("a", 9),
        Remove("a"),
        Rename("b", "a"),
        Rename("a", "c"),
        Exchange("a", "b"),
    ];
    for late in changes {
        for (model, is_whole) in [(Ext4, false), (Ext4, true), (Posix, false), (Posix, true)] {
            let mut bench = Bench::new(model, &FILES);
            bench.run(&[append("a", "early")]);
            let sync = bench.mirror.begin_sync((!is_whole).then(|| bench.id("a")), false).unwrap();
            bench.run(&[late]);
            bench.mirror.finish_sync(sync).unwrap();
            assert_eq!(bench.after_cut("a").as_deref(), Some("early"), "{late:?}, {model}, {is_whole}");
        }
    }
}

#[test]
fn overlapping_syncs_finish_in_any_order_or_not_at_all() {
    for (order, expected) in [(&[][..], ""), (&[0], "1"), (&[1], "12"), (&[0, 1], "12"), (&[1, 0], "12")] {
        let mut bench = Bench::new(Ext4, &FILES);
        let mut syncs = ["1", "2"].map(|text| {
            bench.run(&[append("a", text)]);
            Some(bench.begin_sync("a"))
        });
        bench.run(&[append("a", "3")]);
        order
            .iter()
            .for_each(|index: &usize| bench.mirror.finish_sync(syncs[*index].take().unwrap()).unwrap());
        assert_eq!(bench.after_cut("a").unwrap(), expected, "{order:?}");

        bench.run(&[append("a", "4")]);
        for sync in syncs.into_iter().flatten() {
            bench.mirror.finish_sync(sync).unwrap();
        }
        assert_eq!(bench.after_cut("a").unwrap(), expected, "a sync from before a power cut has no effect");
    }
}

#[test]
fn a_file_that_is_deleted_during_its_sync_does_not_return_without_its_data() {
    for model in [Ext4, Posix] {
        let mut bench = Bench::new(model, &FILES);
        bench.run(&[append("a", "text")]);
        let sync = bench.begin_sync("a");
        bench.run(&[Remove("a")]);
        bench.mirror.sync(Some(bench.id("b")), true).unwrap();
        bench.mirror.finish_sync(sync).unwrap();
        assert_eq!(bench.after_cut("a"), None, "{model}");
    }
}

#[test]
fn a_sync_that_never_ends_does_not_keep_data_from_ageing() {
    for (seconds, expected) in [(4, None), (5, Some("")), (30, Some("text"))] {
        let mut bench = Bench::new(Ext4, &FILES);
        let _endless = bench.begin_sync("a");
        bench.run(&[Make("c", S_IFREG), append("c", "text")]);
        bench.mirror.set_time(Duration::from_secs(seconds)).unwrap();
        assert_eq!(bench.after_cut("c").as_deref(), expected, "after {seconds} s");
    }
}

#[test]
fn a_name_that_a_power_cut_brings_back_is_linked_to_the_other_names_of_its_file() {
    for (removed, other) in [("a", "c"), ("b", "A"), ("a", "d/e")] {
        let mut bench =
            Bench::new(Ext4, &[&FILES[..], &[append(removed, "text"), Link(removed, other)]].concat());
        bench.run(&[Remove(removed)]);
        assert_eq!(bench.after_cut(removed).unwrap(), "text");
        assert_eq!(bench.id(removed), bench.id(other), "{removed} and {other}");
    }
}

#[test]
fn a_power_cut_keeps_attributes() {
    for (name, unsynced) in [
        ("a", &[][..]),
        ("a", &[Remove("a")]),
        ("a", &[Remove("a"), Remove("d/link")]),
        ("a", &[Remove("a"), Rename("d", "e")]),
        ("b", &[Rename("b", "c")]),
        ("b", &[Rename("a", "b")]),
        ("b", &[Exchange("d", "b")]),
        ("d", &[Rename("d", "e")]),
        ("empty", &[Remove("empty")]),
    ] {
        let mut bench =
            Bench::new(Ext4, &[&FILES[..], &[Link("a", "d/link"), Make("empty", S_IFDIR)]].concat());
        let path = bench.data.join(name);
        let key = "user.key".as_ref();
        bench.run(&[append("a", "lost")]);
        // Not every file system for temporary files has extended attributes.
        let value = xattr::set(&path, key, b"value", 0).ok().map(|()| b"value".to_vec());
        kernel::set_times(&path, None, Some(UNIX_EPOCH + Duration::from_secs(77))).unwrap();
        fs::set_permissions(&path, Permissions::from_mode(0o741)).unwrap();
        let before = bench.mirror.number(bench.id(name));

        bench.run(unsynced);
        bench.mirror.cut_power(None).unwrap();
        let found = path.metadata().unwrap();
        let number = bench.mirror.number(bench.id(name));
        assert_eq!((found.mode() & 0o777, found.mtime(), number), (0o741, 77, before), "{unsynced:?}");
        assert_eq!(xattr::get(&path, key).ok(), value, "{unsynced:?}");
    }
}

#[test]
fn files_of_every_type_vanish_and_return() {
    for kind in [S_IFREG, S_IFDIR, S_IFLNK, S_IFIFO, S_IFSOCK] {
        let mut bench = Bench::new(Ext4, &[]);
        bench.run(&[Make("old", kind)]);
        bench.mirror.sync(Some(bench.id("")), false).unwrap();
        bench.run(&[Remove("old"), Make("new", kind)]);
        bench.mirror.cut_power(None).unwrap();

        let kind_of = |name| Some(bench.data.join(name).symlink_metadata().ok()?.mode() & libc::S_IFMT);
        assert_eq!(["old", "new"].map(kind_of), [Some(kind), None]);
    }
}

#[test]
fn a_power_cut_names_the_lost_files_that_have_not_changed_since_the_first_start() {
    let mut bench = Bench::new(Ext4, &FILES);
    bench.run(&[append("a", "identity"), Make("empty", S_IFREG), Make("log", S_IFREG)]);
    bench.mirror.set_time(Duration::from_secs(2)).unwrap();
    bench.run(&[append("log", "entry"), Remove("b")]);

    let cut = bench.mirror.cut_power(None).unwrap().after_first_start(Duration::from_secs(1));
    assert_eq!(cut.of_first_start, ["a", "empty"]);
}
