//! Tests that Redis never returns an id twice, with a generator, a client and a checker of one's own.
#![cfg(test)]
use std::io::{self, BufRead, BufReader, Write};
use std::{collections::BTreeMap, net::SocketAddr, net::TcpStream, time::Duration};
use tribunal::checkers::{Anomaly, Budget, Checker, Report};
use tribunal::history::{Call, CallKind, History, Key, Outcome, Reply, Rng};
use tribunal::workloads::combinators::{stagger, until_ok};
use tribunal::workloads::{Context, Generator, GeneratorStep, Settings, Workload};

const NEXT: Call = Call::NextId { key: Key(0) };
struct Ids;

impl Generator for Ids {
    fn next(&mut self, context: &Context<'_>) -> GeneratorStep {
        GeneratorStep::Call { process: context.free[0], call: NEXT, node: None }
    }
}

impl Checker for Ids {
    fn name(&self) -> &'static str {
        "no-id-twice"
    }

    fn check(&self, history: &History, _: &Budget) -> Report {
        let mut seen = BTreeMap::new();
        for op in history.ops() {
            let Outcome::Ok(Reply::Count(id)) = op.outcome else { continue };
            let Some(first) = seen.insert(id, op.invoked) else { continue };
            let (name, story) = ("repeated id".into(), format!("Two calls returned {id}."));
            let anomaly =
                Anomaly { name, key: None, story, events: vec![first, op.invoked], circles: vec![] };
            return Report::invalid(self.name(), "an id was repeated", vec![anomaly]);
        }
        Report::valid(self.name(), format!("{} different ids", seen.len()))
    }
}

fn workload(settings: &Settings, rng: Rng) -> Workload {
    let (main, finale) = (Box::new(stagger(settings.rate, rng, Ids)), Box::new(until_ok([NEXT])));
    Workload { name: "ids", calls: vec![CallKind::NextId], main, finale, checkers: vec![Box::new(Ids)] }
}

fn connect(address: SocketAddr) -> io::Result<impl FnMut(&Call) -> io::Result<Outcome>> {
    let mut redis = BufReader::new(TcpStream::connect(address)?);
    Ok(move |_: &Call| {
        redis.get_mut().write_all(b"INCR id\r\n")?;
        let reply = (&mut redis).lines().next().ok_or(io::ErrorKind::UnexpectedEof)??;
        let id = reply.trim_start_matches(':').parse().map_err(|_| io::Error::other(reply.as_str()))?;
        Ok(Outcome::Ok(Reply::Count(id)))
    })
}

#[test]
#[ignore = "real: needs redis-server"]
fn ids_are_unique_although_the_server_is_paused() -> Result<(), tribunal::HarnessError> {
    let test = tribunal::Test::new("redis").nodes(1).nemesis("pause").time_limit(Duration::from_secs(3));
    test.own_workload(workload).own_client(connect).run()?.assert_valid();
    Ok(())
}
