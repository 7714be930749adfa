use super::*;

fn read(list: &str) -> Result<Vec<Request>, String> {
    let selection = Registry::default().parse_selection(list).map_err(|error| error.to_string())?;
    Ok(selection.or_all(&requests("pause,clock")).to_vec())
}

fn kinds(list: &str) -> Vec<FaultKind> {
    read(list).unwrap().iter().map(|request| request.intent.kind).collect()
}

#[test]
fn lists_are_read() {
    use FaultKind::{Clock, Kill, Partition, Pause};
    assert_eq!(kinds("kill, partition,kill"), [Partition, Kill]);
    assert_eq!(kinds("none"), []);
    assert_eq!(kinds("all"), [Pause, Clock]);
}

#[test]
fn variants_selectors_and_events_are_read_and_written() {
    let list = "partition:ring,partition:mute:n1+n3,partition:minority-third,kill:loop:primaries,\
                kill@new-leader,pause:subject@started,pause@received:append,packets:loss=append:n2,clock:strobe";
    let specs = read(list).unwrap();
    let written: Vec<String> = specs.iter().map(printed).collect();
    assert_eq!(written.join(","), list);
    assert_eq!(specs[1].intent.variant_name(), "mute");
    assert_eq!(specs[1].intent.of, Some(Selector::These(vec![NodeId(1), NodeId(3)])));
    assert_eq!(specs[4].when, Some(Trigger::NewLeader));
}

#[test]
fn errors_name_the_valid_words() {
    for (list, why) in [
        ("kil", "unknown kind of fault \"kil\"; known: partition, kill, crash"),
        ("", "unknown kind of fault \"\""),
        ("kill,", "unknown kind of fault \"\""),
        ("kill,all", "\"all\" cannot be combined"),
        ("kill:ring", "unknown variant \"ring\" of kill; known: restart, loop, terminate"),
        ("pause:ring", "pause:ring: unknown selector \"ring\"; known: one, minority"),
        ("partition:ring:bridge", "ring and bridge are two variants"),
        ("kill:one:all", "one and all are two selectors"),
        ("partition:ring:one", "the variant ring takes no selector of nodes: remove \"one\""),
        ("kill@noon", "unknown event \"noon\"; known: new-leader, started, acknowledged, received:MESSAGE"),
        ("kill@received:New Leader", "is not a kind of message"),
        ("kill=append", "unknown kind of fault \"kill=append\""),
        ("packets:one=append", "unknown parameter \"one\" of packets"),
        ("kill:subject", "needs an event to wait for"),
        ("partition:grudge", "needs a list of links"),
    ] {
        let error = read(list).unwrap_err();
        assert!(error.contains(why), "{list:?}: {error}");
    }
}

#[test]
fn nodes_outside_the_cluster_are_refused() {
    assert_eq!(intent("kill:n1+n3").check_nodes(3), Ok(()));
    assert_eq!(
        intent("kill:n1+n4").check_nodes(3),
        Err("n4 is not in a cluster of 3 nodes (n1 to n3)".to_owned())
    );
    let grudge = intent("partition:drop=n2+n7/n1");
    assert!(grudge.check_nodes(7).is_ok() && grudge.check_nodes(6).is_err());
}
