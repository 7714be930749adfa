//! Clients in any language: one process for each client, which reads operations and writes results as lines
//! of JSON.
//!
//! Programs may be slow to start, so each node has a pool of them (`pool.rs`), which is filled before the
//! clients begin. A connection takes a program from the pool with its first call, and hands it back when the
//! connection is dropped. `process.rs` runs one program and exchanges the lines with it.

mod pool;
mod process;

use super::{ClientEndpoint, Driver, RunFacts, failed};
use crate::json_lines::CALLS;
use cluster::{BoxFuture, Calling, Client, Connecting};
use history::{Call, CallId, CallKind, NodeId};
use parking_lot::Mutex;
use pool::Pool;
use process::{Program, State};
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The driver for clients in any language: it runs a program of the user for each client.
#[derive(Clone)]
pub struct ClientProgram {
    command: Vec<String>,
    tribunal: PathBuf,
    run: RunFacts,
    pools: Arc<Mutex<BTreeMap<NodeId, Arc<Pool>>>>,
    /// The number of clients of the run, which may all connect to one node. It is `usize::MAX` until the
    /// clients are started.
    all_clients: Arc<AtomicUsize>,
}

impl ClientProgram {
    /// Creates the driver. `command` is the program and the arguments that start a client; they may contain
    /// variables. `tribunal` is the path of this program, which makes sure that the client programs end with
    /// it. Each program gets the facts of the `run` in its setup.
    pub fn new(command: Vec<String>, tribunal: PathBuf, run: RunFacts) -> ClientProgram {
        let all_clients = Arc::new(AtomicUsize::new(usize::MAX));
        ClientProgram { command, tribunal, run, pools: Arc::default(), all_clients }
    }

    fn pool(&self, node: NodeId) -> Arc<Pool> {
        let mut pools = self.pools.lock();
        let pool = pools.entry(node).or_insert_with(Pool::open);
        // A cluster that is started again has another runtime.
        if pool.is_closed() {
            *pool = Pool::open();
        }
        Arc::clone(pool)
    }

    fn start(&self, endpoint: &ClientEndpoint) -> BoxFuture<io::Result<Program>> {
        let driver = self.clone();
        let endpoint = endpoint.clone();
        let enrolment = self.pool(endpoint.node).enrol();
        Box::pin(async move {
            Program::start(&driver.command, &driver.tribunal, &endpoint, &driver.run, enrolment).await
        })
    }
}

impl Driver for ClientProgram {
    fn serves(&self) -> Vec<CallKind> {
        CALLS.to_vec()
    }

    fn connect(&self, endpoint: ClientEndpoint) -> Connecting {
        let driver = self.clone();
        Box::pin(async move {
            let pool = driver.pool(endpoint.node);
            Ok(Box::new(Connection { driver, pool, endpoint, program: None }) as Box<dyn Client>)
        })
    }

    /// Starts one program alone, so that a program that cannot work ends the run before the first operation.
    fn prepare(&self, nodes: Vec<ClientEndpoint>) -> BoxFuture<Result<(), String>> {
        let driver = self.clone();
        Box::pin(async move {
            let Some(first) = nodes.first() else { return Ok(()) };
            let shown =
                crate::command::shown(&first.variables.render_all(&driver.command)?, &first.variables.home);
            let started = driver.start(first).await;
            let program = started.map_err(|error| format!("{error}\n  `command` of [client]: {shown}"))?;
            driver.pool(first.node).put(program);
            Ok(())
        })
    }

    fn start_clients(&self, nodes: Vec<(ClientEndpoint, usize)>) -> BoxFuture<()> {
        let driver = self.clone();
        Box::pin(async move {
            if !nodes.is_empty() {
                driver.all_clients.store(nodes.iter().map(|(_, clients)| clients).sum(), Ordering::Relaxed);
            }
            for (endpoint, clients) in &nodes {
                driver.pool(endpoint.node).fill(*clients, || driver.start(endpoint));
            }
            for (endpoint, _) in &nodes {
                driver.pool(endpoint.node).wait_for_starts().await;
            }
        })
    }
}

/// One client of one node. It takes a program with its first call, and keeps the program until it is dropped.
struct Connection {
    driver: ClientProgram,
    pool: Arc<Pool>,
    endpoint: ClientEndpoint,
    program: Option<Program>,
}

impl Drop for Connection {
    fn drop(&mut self) {
        if let Some(program) = self.program.take() {
            self.pool.put(program);
        }
    }
}

impl Client for Connection {
    fn call<'c>(&'c mut self, call_id: CallId, call: &'c Call) -> Calling<'c> {
        Box::pin(async move {
            let Connection { driver, pool, endpoint, program } = self;
            let all_clients = driver.all_clients.load(Ordering::Relaxed);
            let program = match program {
                Some(program) => program,
                None => match pool.take(all_clients, || driver.start(endpoint)).await {
                    Ok(taken) => program.insert(taken),
                    Err(error) => return failed(error),
                },
            };
            program.execute(call_id, call, endpoint).await
        })
    }

    fn why_unsent(&self) -> Option<String> {
        self.program.is_none().then(|| history::PROGRAM_IS_STARTING.to_owned())
    }

    fn is_usable(&self) -> bool {
        self.program.as_ref().is_none_or(|program| program.state() == State::Idle)
    }
}

#[cfg(test)]
mod tests {
    use super::super::mock_server::{self, WRITE};
    use super::*;
    use history::Key;
    use std::fs;
    use std::time::{Duration, Instant};
    use tempfile::TempDir;
    use tokio::time::timeout;

    const ID: CallId = CallId { process: mock_server::PROCESS, number: 1 };

    /// A driver with a shell script as its program.
    struct Script {
        driver: ClientProgram,
        endpoint: ClientEndpoint,
        home: TempDir,
    }

    impl Script {
        /// The script runs `before` ahead of its setup and `each` for each operation, in which `say TYPE`
        /// responds.
        fn new(before: &str, each: &str) -> Script {
            let home = tempfile::tempdir().unwrap();
            // The shell runs this file in place of `tribunal agent --tie PID -- COMMAND`.
            fs::write(home.path().join("agent"), "shift 3\nexec \"$@\"\n").unwrap();
            let script = format!(
                r#"say() {{ echo "{{\"id\":$((id + 0)),\"type\":\"$1\"}}"; id=$((id + 1)); }}
                wait_for() {{ while test -e agent -a ! -e $1; do sleep 0.02; done; }}
                echo >> starts; {before}
                read line; say ok; while read line; do {each}; done"#
            );
            fs::write(home.path().join("client"), script).unwrap();
            let driver = ClientProgram::new(
                ["sh", "client"].map(str::to_owned).to_vec(),
                "sh".into(),
                RunFacts::default(),
            );
            let mut endpoint = mock_server::endpoint("127.0.0.1:1".parse().unwrap());
            endpoint.directory = home.path().to_owned();
            Arc::make_mut(&mut endpoint.variables).home = home.path().to_owned();
            Script { driver, endpoint, home }
        }

        async fn connect(&self) -> Box<dyn Client> {
            self.driver.connect(self.endpoint.clone()).await.unwrap()
        }

        /// Returns the outcome of a call of a new client.
        async fn call(&self, call: &Call) -> String {
            self.connect().await.call(ID, call).await.to_string()
        }

        fn starts(&self) -> usize {
            fs::read(self.home.path().join("starts")).unwrap().len()
        }

        fn create(&self, name: &str) {
            fs::write(self.home.path().join(name), "").unwrap();
        }
    }

    #[tokio::test]
    async fn programs_start_before_their_clients_and_live_on_after_unknown_outcomes() {
        let script = Script::new("", "say info");
        script.driver.prepare(vec![script.endpoint.clone()]).await.unwrap();
        script.driver.start_clients(vec![(script.endpoint.clone(), 3)]).await;
        assert_eq!(script.starts(), 3);
        for _ in 0..5 {
            assert_eq!(script.call(&WRITE).await, "unknown: no reason given");
        }
        assert_eq!(script.starts(), 3);
    }

    #[tokio::test]
    async fn only_a_program_that_requests_the_numbers_gets_them() {
        let with_numbers = r#"read line; echo '{"id":0,"type":"ok","numbers":true}'; id=1
            read line; echo "$line" > request; say ok; exit"#;
        for (before, numbers) in [("", ""), (with_numbers, r#""client":0,"request":1,"#)] {
            let script = Script::new(before, r#"echo "$line" > request; say ok"#);
            assert_eq!(script.call(&WRITE).await, "ok");
            let request = fs::read_to_string(script.home.path().join("request")).unwrap();
            assert_eq!(request.trim(), format!(r#"{{{numbers}"f":"write","id":1,"key":1,"value":2}}"#));
        }
    }

    #[tokio::test]
    async fn a_program_that_may_hold_a_lock_or_is_out_of_step_is_replaced() {
        let acquire = Call::Acquire { key: Key(1), lease_ms: None };
        for (each, call) in [("say info", &acquire), ("echo hello; say ok", &WRITE)] {
            let script = Script::new("", each);
            assert!(
                script.call(call).await.starts_with("unknown")
                    && script.call(call).await.starts_with("unknown")
            );
            assert_eq!(script.starts(), 2, "{each}");
        }
    }

    #[tokio::test]
    async fn a_program_outlives_a_restart_of_its_node_only_if_it_succeeds_then() {
        for (each, starts) in [("say ok", 1), ("say fail", 2)] {
            let mut script = Script::new("", each);
            script.call(&WRITE).await;
            script.endpoint.variables = Arc::new((*script.endpoint.variables).clone());
            for _ in 0..3 {
                script.call(&WRITE).await;
            }
            assert_eq!(script.starts(), starts, "{each}");
        }
    }

    #[tokio::test]
    async fn a_start_goes_on_after_the_timeout_of_the_call_that_needed_it() {
        let script = Script::new("wait_for go", "say ok");
        let mut client = script.connect().await;
        assert!(timeout(Duration::from_millis(20), client.call(ID, &WRITE)).await.is_err());
        assert_eq!(client.why_unsent().unwrap(), "the client program is still starting");
        script.create("go");
        assert!(client.call(ID, &WRITE).await.is_ok() && client.why_unsent().is_none());
        assert_eq!(script.starts(), 1);
    }

    #[tokio::test]
    async fn a_late_response_is_dropped_and_frees_the_program() {
        // Only the first program gets ready.
        let script =
            Script::new("mkdir first || wait_for never", "test $id = 1 && wait_for go && say fail || say ok");
        script.driver.start_clients(vec![(script.endpoint.clone(), 1)]).await;
        let mut client = script.connect().await;
        assert!(timeout(Duration::from_millis(20), client.call(ID, &WRITE)).await.is_err());
        assert!(client.why_unsent().is_none() && !client.is_usable());
        drop(client);
        script.create("go");
        assert_eq!(script.call(&WRITE).await, "ok");
    }

    #[tokio::test]
    async fn programs_for_a_node_that_does_not_answer_start_one_by_one_with_pauses() {
        let script = Script::new("sleep 0.2", ":");
        script.driver.start_clients(vec![(script.endpoint.clone(), 3)]).await;

        // As with `--late-answers`, the clients keep their programs after the timeout.
        let mut overdue = Vec::new();
        let begin = Instant::now();
        while script.starts() < 6 {
            let mut clients = [script.connect().await, script.connect().await];
            let [first, second] = &mut clients;
            let calls = async { tokio::join!(first.call(ID, &WRITE), second.call(ID, &WRITE)) };
            assert!(timeout(Duration::from_millis(10), calls).await.is_err());
            overdue.extend(clients);
            assert!(begin.elapsed() < Duration::from_secs(60), "no further program starts");
        }

        // Two starts of 200 ms, each with a pause of 300 ms, lie before the third.
        assert!(begin.elapsed() >= Duration::from_millis(1000), "{:?}", begin.elapsed());
    }

    #[tokio::test]
    async fn the_reason_for_an_exit_is_the_end_of_the_log_and_short() {
        let script = Script::new("", "yes noise | head -c 99999 >&2; echo >&2; echo out of luck >&2; exit 3");
        assert_eq!(script.call(&WRITE).await, "unknown: the client exited: exit status: 3: out of luck");
        let outcome = Script::new("", "head -c 99999 /dev/zero | tr '\\0' x >&2; exit 3").call(&WRITE).await;
        assert!(outcome.contains("xxx") && outcome.len() < 500, "{outcome}");
        let outcome = Script::new("echo no driver >&2; exit 4", ":").call(&WRITE).await;
        assert_eq!(outcome, "fail: the client exited: exit status: 4: no driver");
    }

    #[tokio::test]
    async fn an_operation_after_the_exit_of_a_program_has_failed() {
        let script = Script::new("", "exec <&-; say ok; echo out of luck >&2; exit 3");
        let mut client = script.connect().await;
        assert!(client.call(ID, &WRITE).await.is_ok());
        assert_eq!(
            client.call(ID, &WRITE).await.to_string(),
            "fail: the client exited: exit status: 3: out of luck"
        );
        assert!(!client.is_usable());
    }
}
