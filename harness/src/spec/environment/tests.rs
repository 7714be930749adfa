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
    ] {
        let error = with_files_read(items).and_then(|items| Environment::parse(&items)).unwrap_err();
        assert!(error.why.contains(why), "{items}: {error}");
    }
}

#[test]
fn any_items_give_an_error_or_an_environment_that_can_be_used() {
    let pieces = [
        "three-regions,",
        "one-zone,",
        "a/b=1ms,",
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
            environment.zones_in_words().is_none(),
            environment.zones_with_nodes(1).is_empty(),
            "{text}"
        );
        with_zones += u32::from(environment.layout.is_some());
    }
    assert!(with_zones > 50, "{with_zones}");
}
