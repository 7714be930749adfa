use super::*;
use history::Rng;
use std::os::unix::fs::FileExt;
use std::process::Command;

const SOURCE: &str =
    "int total;\nint add(int n) { return total += n + STEP; }\nint main(int n) { return add(n); }\n";

fn compiled(before: &str, options: &[&str]) -> Vec<u8> {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("sum.c"), [before, SOURCE].concat()).unwrap();
    assert!(
        Command::new("cc")
            .args(["-w", "sum.c"])
            .args(options)
            .current_dir(&directory)
            .status()
            .unwrap()
            .success()
    );
    std::fs::read(directory.path().join("a.out")).unwrap()
}

fn image(bytes: &[u8]) -> Option<Image> {
    let file = tempfile::tempfile().unwrap();
    file.write_all_at(bytes, 0).unwrap();
    Image::read(&file, "/bin/sum", "/bin/sum")
}

fn named(image: &Image, name: &str) -> Option<usize> {
    image.candidates(name).find(|function| image.name_of(*function) == name)
}

#[test]
fn a_stripped_function_keeps_its_name_until_its_own_code_changes() {
    let whole = image(&compiled("", &["-g", "-DSTEP=1"])).unwrap();
    let address = whole.functions[named(&whole, "add").unwrap()].addresses.start;
    assert_eq!(whole.location(address), "sum.c:2");

    let stripped = image(&compiled("", &["-s", "-DSTEP=1"])).unwrap();
    let name = stripped.name_of(stripped.function_at(address).unwrap());
    assert_eq!(stripped.location(address), format!("sum+{address:#x}"));

    let moved =
        image(&compiled("int other[99]; int first() { return other[7]; }", &["-s", "-DSTEP=1"])).unwrap();
    assert_ne!(moved.functions[named(&moved, name).unwrap()].addresses.start, address);
    assert_eq!(named(&image(&compiled("", &["-s", "-DSTEP=2"])).unwrap(), name), None);
}

#[test]
fn symbols_become_names_that_can_be_typed() {
    for (symbol, name) in [
        ("flush.part.0", "flush"),
        ("_ZN2db3LogIiE6appendERKSs", "db::Log::append"),
        ("_ZN12_GLOBAL__N_13LogD2Ev", "Log::~Log"),
        ("_ZN2db3Log6append17h0123456789abcdefE", "db::Log::append"),
        ("_ZN49_$LT$db..Log$u20$as$u20$core..ops..drop..Drop$GT$4drop17h0123456789abcdefE", "db::Log::drop"),
    ] {
        assert_eq!(names::of_symbol(symbol), name);
    }
    assert_eq!(
        names::of_go("example.org/raft/v3.(*Log[go.shape.a/b.C]).Append.func1"),
        "raft.Log.Append.func1"
    );
}

/// Reads a file again and again, each time with other damage to these ranges.
fn read_damaged(whole: &[u8], ranges: &[Range<usize>], rounds: usize) {
    let mut rng = Rng::new(1);
    let mut readable = 0;
    for _ in 0..rounds {
        let mut bytes = whole.to_vec();
        for range in ranges {
            bytes[range.start + rng.below(range.len() as u64) as usize] = rng.bits() as u8;
        }
        let Some(image) = image(&bytes) else { continue };
        for (number, function) in image.functions.iter().enumerate().take(10) {
            assert_eq!(image.function_at(function.addresses.start), Some(number));
            assert!(
                !image.name_of(number).contains([',', '@', ' '])
                    && !image.location(function.addresses.start).is_empty()
            );
            image.caller(function.addresses.start, Frame { instruction: 0, stack: 0, base: u64::MAX }, Some);
        }
        readable += 1;
    }
    assert!(readable > rounds / 4);
}

#[test]
fn a_damaged_program_is_read_without_a_panic() {
    let whole = compiled("", &["-g", "-DSTEP=1"]);
    let frames = section(&Elf::parse(&whole).unwrap(), ".eh_frame").unwrap().1;
    let end = whole.len() - 4_000..whole.len();
    read_damaged(&whole, &[frames, end.clone(), end.clone(), end], tiers::scaled(300, 30_000));
}

#[test]
#[ignore = "real: Go"]
fn a_stripped_program_in_go_has_its_names_and_lines() {
    let directory = tempfile::tempdir().unwrap();
    std::fs::write(directory.path().join("sum.go"), "package main\n\nfunc main() { println() }\n").unwrap();
    let built =
        Command::new("go").args(["build", "-ldflags=-s -w", "sum.go"]).current_dir(&directory).status();
    assert!(built.unwrap().success());

    let whole = std::fs::read(directory.path().join("sum")).unwrap();
    let image = image(&whole).unwrap();
    let [own, other] =
        ["main.main", "runtime.main"].map(|name| &image.functions[named(&image, name).unwrap()]);
    assert_eq!((own.origin, other.origin), (Origin::Own, Origin::Runtime));
    assert_eq!(image.location(own.addresses.start), "sum.go:3");

    let table = section(&Elf::parse(&whole).unwrap(), ".gopclntab").unwrap().1;
    read_damaged(&whole, &[table.start..table.start + 80, table], tiers::scaled(60, 3_000));
}
