use super::*;

fn local() -> Abilities {
    let mut faults: BTreeMap<history::internal::Kind, _> =
        FaultKind::ALL.into_iter().map(|kind| (kind.into(), Ok(()))).collect();
    faults.insert(FaultKind::Clock.into(), Err("all nodes share one clock; use --on sim".to_owned()));
    faults.remove(&FaultKind::Crash.into());
    faults.remove(&FaultKind::Disk.into());
    faults.remove(&FaultKind::Members.into());
    faults.remove(&FaultKind::Pressure.into());
    Abilities { faults, ..Abilities::default() }
}

fn read(list: &str) -> Result<Vec<FaultSpec>, String> {
    FaultSpec::parse_list(list, &local())
}

fn kinds(list: &str) -> Vec<FaultKind> {
    read(list).unwrap().iter().map(|spec| spec.kind).collect()
}

#[test]
fn lists_are_read() {
    use FaultKind::{Kill, Packets, Partition, Pause};
    assert_eq!(kinds("kill, partition,kill"), [Partition, Kill]);
    assert_eq!(kinds("clock"), [FaultKind::Clock], "named, although the cluster does not support it");
    assert_eq!(kinds("none"), []);
    assert_eq!(kinds("damage"), [FaultKind::Damage], "named; `all` does not include it");
    assert_eq!(kinds("all"), [Partition, Kill, Pause, Packets]);
}

#[test]
fn variants_selectors_and_events_are_read_and_written() {
    let list = "partition:ring,partition:mute:n1+n3,partition:minority-third,kill:loop:primaries,\
                kill@new-leader,pause:subject@started,pause@received:append,packets:loss=append:n2,clock:strobe";
    let specs = read(list).unwrap();
    let written: Vec<String> = specs.iter().map(FaultSpec::to_string).collect();
    assert_eq!(written.join(","), list);
    assert_eq!(specs[1].variant, Some(FaultVariant::Mute));
    assert_eq!(specs[1].of, Some(Selector::These(vec![NodeId(1), NodeId(3)])));
    assert_eq!(specs[4].when, Some(AwaitedEvent::NewLeader));
}

#[test]
fn errors_name_the_valid_words() {
    for (list, why) in [
        ("kil", "unknown kind of fault \"kil\"; this cluster supports: partition, kill, pause, packets"),
        ("", "unknown kind of fault \"\""),
        ("kill,", "unknown kind of fault \"\""),
        ("kill,all", "\"all\" cannot be combined"),
        ("kill:ring", "unknown variant \"ring\" of kill; known: restart, loop, terminate"),
        ("pause:ring", "pause:ring: unknown selector \"ring\"; known: one, minority"),
        ("partition:ring:bridge", "ring and bridge are two variants"),
        ("kill:one:all", "one and all are two selectors"),
        ("partition:ring:one", "the variant ring takes no selector of nodes: remove \"one\""),
        ("kill@noon", "unknown event \"noon\"; known: new-leader, started, received:MESSAGE"),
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
    let check = |item: &str| read(item).unwrap()[0].check_nodes(3);
    assert_eq!(check("kill:n1+n3"), Ok(()));
    assert_eq!(
        check("kill:n1+n4"),
        Err("kill:n1+n4: n4 is not in a cluster of 3 nodes (n1 to n3)".to_owned())
    );
    let mut grudge =
        FaultSpec { variant: Some(FaultVariant::Grudge), ..FaultSpec::from(FaultKind::Partition) };
    grudge.parameters.grudge = Some(BTreeMap::from([(NodeId(1), vec![NodeId(2), NodeId(7)])]));
    assert!(grudge.check_nodes(7).is_ok() && grudge.check_nodes(6).is_err());
}

#[test]
fn faults_and_triggers_of_the_user_are_planned_written_and_read() {
    let faults = [("roll-over".to_owned(), "all".to_owned())].into();
    let names = OwnNames { faults, triggers: vec!["saved".to_owned()] };
    let typed = "kill@saved,pause@started,roll-over,roll-over:n2,roll-over@saved";
    let specs = FaultSpec::parse_list(&names.to_parsed(typed), &Abilities::default()).unwrap();
    let listed = specs.iter().map(FaultSpec::to_string).collect::<Vec<_>>().join(",");
    assert_eq!(names.to_typed(&listed), typed.replace("roll-over,", "roll-over:all,"));
    let plan = plan(&NemesisSpec::new(specs, Duration::from_secs(1)), Duration::from_secs(30), Rng::new(1));
    let text = serde_json::to_string(&plan).unwrap();
    let written = [r#"{"own":{"name":"roll-over","of":"all"}}"#, r#"{"repair_own":"roll-over"}"#];
    assert!(written.iter().all(|part| text.contains(part)) && !text.contains("damage"), "{text}");
    assert_eq!(Plan::read(&text, 3).unwrap(), plan);
}
