use super::*;
use crate::Selector;
use crate::faults::describe;
use crate::intent::Intent;
use history::Rng;
use std::time::Duration;

fn shop() -> Registry {
    let roles =
        [("db", 3), ("cache", 1), ("app", 2), ("loop", 1)].map(|(role, count)| (role.to_owned(), count));
    let own = [("roll-over", "all"), ("evict", "app:one")].map(|(name, of)| (name.to_owned(), of.to_owned()));
    Registry::new(own.into(), vec!["saved".to_owned()], Roles::new(roles))
}

fn printed(registry: &Registry, text: &str) -> String {
    let requests = registry.parse(text).unwrap_or_else(|error| panic!("{error}"));
    requests.iter().map(|request| registry.print(request)).collect::<Vec<_>>().join(",")
}

/// Returns a request for each kind, and for each variant that needs no parameter.
fn every_request() -> Vec<Request> {
    let of_kind = |kind| {
        let names = describe(kind).variants.iter().map(|variant| variant.name).chain([""]);
        names.map(move |name| Request::from(Intent::new(kind).variant(name)))
    };
    FaultKind::built_in().flat_map(of_kind).filter(|request| request.check().is_ok()).collect()
}

#[test]
fn faults_are_printed_as_they_are_read() {
    for text in [
        "partition:ring:weight=3",
        "partition:n1/n2+n3",
        "partition:drop=n2+n3/n1:drop=n1/n4",
        "partition:flap=200ms:times=20",
        "kill:loop:primaries:times=3..8:down=50ms:up=200ms..400ms@new-leader",
        "kill:lasting=500ms..3000ms@started",
        "packets:loss=append:n2",
        "packets:minority:delay=50ms:jitter=20ms:loss=0.7%:hold=true:only=vote",
        "clock:drift=0.05:primaries",
        "clock:skew:by=-4096ms:rate=0.8..1.25",
        "pressure:memory=512KiB",
        "damage:truncate=25%:file=Log%3A1%2C%20%2540",
        "pause:subject@received:append",
    ] {
        assert_eq!(printed(&Registry::default(), text), text);
    }
}

#[test]
fn words_may_come_in_any_order_case_and_unit() {
    for (typed, usual) in [
        (" Kill:Down=0.3:Minority_Third:LOOP@New Leader ", "kill:loop:minority-third:down=300ms@new-leader"),
        ("clock:by=1m:jump", "clock:jump=60000ms"),
        ("pressure:memory:spare=2MiB", "pressure:memory=2048KiB"),
        ("partition:drop=n1/n2:drop=N2/N1", "partition:n1/n2"),
    ] {
        assert_eq!(printed(&Registry::default(), typed), usual);
    }
}

#[test]
fn a_definition_adds_faults_triggers_and_roles() {
    for (typed, usual) in [
        ("roll-over", "roll-over:all"),
        ("roll-over:weight=2", "roll-over:all:weight=2"),
        ("roll-over:n2", "roll-over:db2"),
        ("roll-over@saved", "roll-over@saved"),
        ("evict", "evict:app1,evict:app2"),
        ("kill@received:saved", "kill@saved"),
        ("kill:majority:db", "kill:db1+db2,kill:db2+db3,kill:db1+db3"),
        ("partition:clients/app", "partition:app/clients"),
        ("partition:drop=app/cache", "partition:drop=app/cache"),
        ("partition:flap", "partition:flap"),
    ] {
        assert_eq!(printed(&shop(), typed), usual);
    }
}

#[test]
fn a_fault_of_the_definition_hides_a_kind_of_the_same_name() {
    let newest = FaultKind::Hold.name();
    let registry =
        Registry::new([(newest.to_owned(), "one".to_owned())].into(), Vec::new(), Roles::default());
    assert_eq!(registry.parse(newest).unwrap()[0].intent.kind, FaultKind::custom(newest));
}

#[test]
fn mistakes_are_refused_with_a_remedy() {
    for (list, expected) in [
        ("kil", "unknown kind of fault \"kil\"; known: partition, kill,"),
        ("kill,", "unknown kind of fault \"\""),
        ("kill@slaved", "before-rename, before-send, saved"),
        ("kill:bd", "roles: db, cache, app"),
        ("kill:loop", "rename the role"),
        ("kill:app:minority", "2 nodes have no minority"),
        ("kill:app:primaries", "app and primaries are two selectors"),
        ("kill:clients", "the clients are no node"),
        ("kill:times=3", "times does not apply to kill: remove it, or use kill:restart or kill:loop"),
        (
            "kill:restart:tims=3",
            "unknown parameter \"tims\" of kill; known: times, down, up, weight, lasting",
        ),
        ("kill:restart:times=0", "times must be 1 to 10000, not 0"),
        ("kill:restart:times=8..3", "the highest value is below the lowest"),
        ("kill:restart:up=1s:up=2s", "up is given twice"),
        ("kill:restart:up=1.5ms", "not a whole number of milliseconds"),
        ("kill:weight=0", "would never be injected"),
        ("packets:loss=200", "such as 20%"),
        ("packets:loss=101%", "loss must be 0% to 100%"),
        ("packets:loss=0%", "has no effect"),
        ("packets:only=vote", "has no effect"),
        ("packets:delay:loss=5%", "loss does not apply to packets:delay"),
        ("clock:drift=1", "no rate of a wrong clock"),
        ("clock:drift=-2", "rate must be"),
        ("partition:db/db1", "on both sides"),
        ("partition:drop=db", "names no links"),
        ("kill:weight=2,rounds", "have no effect with rounds"),
        ("kill:lasting=1s@end", "have no effect with rounds or @end"),
        ("paced", "paced only orders faults"),
        ("kill,rounds,sparse", "faults come one at a time"),
        ("kill:one@new-leader:lasting=1s", "write kill:one:lasting=1s@new-leader"),
        ("kill@started@end", "cannot come @end too"),
    ] {
        let error = shop().parse_list(list).unwrap_err().to_string();
        assert!(error.contains(expected), "{list}: {error}");
    }
}

/// Plans rely on this: a step that was drawn, written and read again is completed like one that a user has
/// written.
#[test]
fn a_drawn_intent_is_written_with_nothing_left_to_draw() {
    let registry = Registry::default();
    let mut rng = Rng::new(1);
    for (number, request) in every_request().iter().cycle().take(5_000).enumerate() {
        let drawn = request.draw(number % 7 == 0, rng.span(Duration::ZERO, Duration::from_secs(9)), &mut rng);
        let text = registry.print(&drawn.clone().into());

        let read = registry.parse(&text).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(read[0].draw_once(&mut rng), drawn, "{text}");
    }
}

#[test]
fn any_mix_of_words_is_refused_or_printed_as_an_equal_list() {
    let pieces = "kill packets clock partition damage evict : : : : , @ = .. / + loop strobe loss drop by file n1 db clients one \
                  all end saved 5 20% -1s 1e9 true % paced weight é";
    let pieces: Vec<&str> = pieces.split(' ').collect();
    let registry = shop();
    let mut rng = Rng::new(2);
    let mut accepted = 0;

    for _ in 0..30_000 {
        let mut text = pieces[rng.below(6) as usize].to_owned();
        for _ in 0..rng.below(4) {
            text += [":", ":", "=", "@", "/", "..", ""][rng.below(7) as usize];
            text += pieces[rng.below(pieces.len() as u64) as usize];
        }

        for request in registry.parse(&text).unwrap_or_default() {
            accepted += 1;
            assert_eq!(registry.parse(&registry.print(&request)), Ok(vec![request]), "{text}");
        }
    }
    assert!(accepted > 1_000, "{accepted}");
}

#[test]
fn the_words_of_each_description_are_unambiguous() {
    for description in FaultKind::built_in().map(describe) {
        let mut names: Vec<&str> = description.variants.iter().map(|variant| variant.name).collect();
        assert!(names.iter().all(|name| name.parse::<Selector>().is_err()), "{names:?}");

        for parameter in description.parameters {
            let are_known = parameter.variants.iter().all(|name| name.is_empty() || names.contains(name));
            assert!(are_known && !parameter.variants.is_empty(), "{parameter:?}");
        }

        names.sort_unstable();
        assert!(names.is_sorted_by(|one, other| one != other), "{names:?}");
    }
}
