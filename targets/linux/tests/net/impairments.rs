//! Impaired links. What arrives is compared with the counters, and with the clock only where it must be.

use crate::wires::{PATIENCE, Wires};
use history::LinkFault;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use tribunal_linux::net::{FrameCounts, MachinePair};

const THERE: MachinePair = (0, 1);
const BACK: MachinePair = (1, 0);

fn impaired(impairment: LinkFault) -> Wires {
    let mut wires = Wires::new(3);
    wires.network.impair(&[THERE], impairment).unwrap();
    wires
}

fn counts(wires: &mut Wires) -> FrameCounts {
    wires.network.counts(&[THERE]).unwrap()[0]
}

fn send_many(wires: &mut Wires, count: u32) -> Vec<u32> {
    wires.send_impaired(THERE, count, |network| network.counts(&[THERE]).unwrap()[0].met)
}

pub fn delays() {
    let mut wires = impaired(LinkFault { delay_ms: 40, jitter_ms: 20, ..LinkFault::default() });
    let mut took = Vec::new();
    for number in 0..20 {
        let sent = Instant::now();
        wires.send(THERE, number);
        assert_eq!(wires.receive(1, 1, Duration::from_secs(5)), [number]);
        took.push(sent.elapsed());
    }
    took.sort();
    assert!(took[0] >= Duration::from_millis(40), "{took:?}");
    let delayed = counts(&mut wires).delayed;
    assert!((20..30).contains(&delayed), "{delayed}");

    // Neither the other direction nor other links are impaired: their datagrams arrive although this link
    // takes a day.
    let day = LinkFault { delay_ms: 24 * 3600 * 1000, ..LinkFault::default() };
    let others = impaired(day);
    others.send(THERE, 7);
    for pair in [BACK, (0, 2), (2, 1)] {
        others.send(pair, 9);
        assert_eq!(others.receive(pair.1, 1, Duration::from_secs(5)), [9], "{pair:?}");
    }
    wires.network.impair(&[THERE], LinkFault::default()).unwrap();
    wires.send(THERE, 8);
    assert_eq!(wires.receive(1, 1, Duration::from_secs(5)), [8]);
    assert_eq!(counts(&mut wires).delayed, delayed, "the link is no longer impaired");
}

pub fn loss_and_duplication() {
    let mut wires = impaired(LinkFault { loss: 300, duplicate: 200, ..LinkFault::default() });
    let arrived = send_many(&mut wires, 2000);
    let distinct = arrived.iter().collect::<BTreeSet<_>>().len() as u64;
    let FrameCounts { met, lost, duplicated, .. } = counts(&mut wires);
    // The kernel may send an ARP request now and then, and that frame can be lost or duplicated as well.
    let arp_frames = met - 2000;
    assert!(arp_frames < 10, "{arp_frames}");
    assert!((500..=700).contains(&lost), "{lost} of 2000 at 30 %");
    assert!((200..=360).contains(&duplicated), "{duplicated} of 1400 at 20 %");
    assert!((2000 - distinct).abs_diff(lost) <= arp_frames, "{distinct} distinct, {lost} lost");
    assert!((arrived.len() as u64 - distinct).abs_diff(duplicated) <= arp_frames, "{duplicated} duplicated");
}

pub fn overtaking() {
    let mut wires = impaired(LinkFault { reorder: 200, ..LinkFault::default() });
    let arrived = send_many(&mut wires, 1000);
    let late = arrived.windows(2).filter(|pair| pair[1] < pair[0]).count() as u64;
    let reordered = counts(&mut wires).reordered;
    assert!((100..=250).contains(&reordered), "{reordered} of 1000 at 20 %");
    assert!(late.abs_diff(reordered) <= 5, "{late} seen, {reordered} counted");
    assert_eq!(arrived.iter().collect::<BTreeSet<_>>().len(), 1000, "nothing is lost or duplicated");
}

pub fn corruption() {
    let mut wires = impaired(LinkFault { corrupt: 200, ..LinkFault::default() });
    let arrived = send_many(&mut wires, 1000).len() as u64;
    let corrupted = counts(&mut wires).corrupted;
    assert!((120..=280).contains(&corrupted), "{corrupted} of 1000 at 20 %");
    assert!((1000 - arrived).abs_diff(corrupted) <= 5, "{arrived} arrived, {corrupted} corrupted");
}

pub fn rate() {
    let mut wires = impaired(LinkFault { bytes_per_second: 10_000, ..LinkFault::default() });
    let begin = Instant::now();
    // Each frame has 46 bytes: 14 of Ethernet, 20 of IP, 8 of UDP and the number.
    for number in 0..100 {
        wires.send(THERE, number);
    }
    assert_eq!(wires.receive(1, 100, Duration::from_secs(5)), (0..100).collect::<Vec<u32>>());
    let took = begin.elapsed();
    assert!(took >= Duration::from_millis(440), "4600 bytes at 10,000 a second took {took:?}");
    assert!(counts(&mut wires).delayed >= 99);
}

pub fn hold() {
    let mut wires = impaired(LinkFault { hold: true, ..LinkFault::default() });
    assert!(send_many(&mut wires, 20).is_empty());
    let held = counts(&mut wires).held;
    assert!((20..25).contains(&held), "{held}");
    wires.network.impair(&[THERE], LinkFault::default()).unwrap();
    assert_eq!(wires.receive(1, 20, PATIENCE), (0..20).collect::<Vec<u32>>());
}

pub fn cut_and_impaired() {
    let mut wires = impaired(LinkFault { delay_ms: 5, ..LinkFault::default() });
    let all = wires.network.pairs();
    let pairs = [THERE, BACK];
    let rest: Vec<MachinePair> = all.iter().copied().filter(|pair| !pairs.contains(pair)).collect();
    wires.network.cut(&pairs).unwrap();
    assert_eq!(wires.reached(), rest);
    wires.network.impair(&pairs, LinkFault { duplicate: 100, ..LinkFault::default() }).unwrap();
    assert_eq!(wires.reached(), rest, "a cut link that is impaired as well is still cut");
    wires.network.impair(&pairs, LinkFault::default()).unwrap();
    assert_eq!(wires.reached(), rest, "and it stays cut when it is no longer impaired");
    wires.network.impair(&[THERE], LinkFault { delay_ms: 30, ..LinkFault::default() }).unwrap();
    wires.network.heal(&pairs).unwrap();
    let sent = Instant::now();
    wires.send(THERE, 1);
    assert_eq!(wires.receive(1, 1, Duration::from_secs(5)), [1]);
    assert!(sent.elapsed() >= Duration::from_millis(30), "the repair of the cut does not end the delay");
}
