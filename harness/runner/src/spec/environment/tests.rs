use super::*;
use history::Rng;

fn parsed(items: &str) -> Environment {
    Environment::parse(items).unwrap().unwrap()
}

#[test]
fn a_file_means_the_same_as_its_items_on_one_line() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("two=zones #1.txt");
    let text = "\u{feff}# Two sites\r\nleader = \"b\"\r\n\r\na / b = 20 ms  # measured\r\nnodes = a + a + b\r\nsync = 2ms";
    std::fs::write(&file, text).unwrap();

    let items = with_files_read(&format!("{},sync=3ms", file.display())).unwrap();
    assert_eq!(parsed(&items), parsed("a/b=20ms,nodes=a+a+b,leader=b,sync=3ms"));
    assert_eq!(with_files_read(&items).unwrap(), items);
    assert_eq!(parsed(&items).zones_with_nodes(2), ["a"]);
}

#[test]
fn a_mistake_is_named() {
    for (items, why) in [
        ("three-region", "mean \"three-regions\""),
        ("snyc=1ms", "no such item"),
        ("sync=2", "as in 2ms"),
        ("drift=0.1", "such as 10%"),
        ("leader=oregon", "add three-regions"),
        ("three-regions,clients=ohio", "the zones are virginia, oregon, ireland"),
        ("a/b=1ms,a/c=1ms", "b/c=70ms"),
        ("a/a=1ms", "within a zone"),
        ("drawn,sync=1ms", "nothing else"),
        (",", "states nothing"),
        ("zürich/bern=9ms", "because of 'ü'"),
        ("new york/bern=9ms", "because of ' '"),
        ("1a/b=9ms", "begin the name with a letter"),
        ("a/b=9,5ms", "a/b=9,5ms has a comma in its number"),
        ("drift=0,5%", "comma in its number"),
        ("a/b=9ms,nodes=a,b", "join zones with +"),
    ] {
        let error = with_files_read(items).and_then(|items| Environment::parse(&items)).unwrap_err();
        assert!(error.why.contains(why), "{items}: {error}");
    }
}

#[test]
fn a_mistake_in_a_file_is_named_with_its_line() {
    let file = tempfile::NamedTempFile::new().unwrap();
    for (text, why) in [
        ("a/b = 9ms\n\na/b = 90ms".to_owned(), "one pair is given twice in lines 1 and 3"),
        ("a/b = 9ms\nb / a = 90ms".to_owned(), "as a/b=9ms and as b / a=90ms"),
        ("round_trip = 1ms\nRound-Trip = 2ms".to_owned(), "one item is given twice in lines 1 and 2"),
        ("sync = 1ms\na/b = 9,5 ms".to_owned(), "a/b=9,5 ms has a comma in its number"),
        ("sync = 1\n5ms".to_owned(), "is not NAME = VALUE"),
        ("sync = 1ms\n".repeat(5000), "larger than 16 KiB"),
        ("#".repeat(2 << 20), "larger than 1 MiB"),
    ] {
        std::fs::write(&file, text).unwrap();
        let error = with_files_read(file.path().to_str().unwrap()).unwrap_err();
        assert!(error.why.contains(why), "{error}");
    }

    // A table of round trips has each of them twice.
    std::fs::write(&file, "a/b = 9ms\nb/a = 9 ms").unwrap();
    let items = with_files_read(&format!("{},b/a=20ms", file.path().display())).unwrap();
    assert_eq!(items, "a/b=20ms");
}

/// Returns the zone of each node and of each client.
fn places(environment: &Environment, counts: Counts) -> Vec<usize> {
    let Some(layout) = &environment.layout else { return Vec::new() };
    let of_nodes = NodeId::all(counts.nodes).into_iter().map(|node| layout.stated_zone(node));
    of_nodes.chain(layout.clients.iter().copied().cycle().take(counts.clients as usize)).collect()
}

#[test]
fn any_items_give_an_error_or_an_environment_that_can_be_used() {
    let pieces = [
        "three-regions,",
        "one-zone,",
        "a/b=1ms,",
        "b/a=2ms,",
        "nodes=a+b+b,",
        "clients=b+a+a,",
        "a/oregon=9ms,",
        "nodes=",
        "leader=",
        "clients=",
        "a",
        "b",
        "oregon",
        "+",
        ",",
        "=",
        "/",
        "#",
        "\n",
        "drift=",
        "99%",
        "é",
    ];
    let mut rng = Rng::new(1);
    let mut with_zones = 0;
    for _ in 0..tiers::scaled(5_000, 500_000) {
        let text: String = (0..rng.below(7)).map(|_| *rng.pick(&pieces).unwrap()).collect();
        let Ok(Some(environment)) = Environment::parse(&text) else { continue };
        assert_eq!(
            environment.zones_in_words().is_empty(),
            environment.zones_with_nodes(1).is_empty(),
            "{text}"
        );
        assert_eq!(parsed(&without_replaced(&text)), environment, "{text}");
        assert!(refuse_repeated(&without_replaced(&text)).is_ok(), "{text}");

        let counts = Counts { nodes: rng.between(1, 7) as u16, spares: 0, clients: rng.between(1, 4) as u32 };
        let fitted = parsed(&counts::fitted(&text, counts));
        assert!(fitted.check_counts(counts).is_ok(), "{text}");
        assert_eq!(places(&fitted, counts), places(&environment, counts), "{text}");
        with_zones += u32::from(environment.layout.is_some());
    }
    assert!(with_zones > 50, "{with_zones}");
}
