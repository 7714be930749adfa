//! The control port of a supervisor. Each connection first gets a line with the status of the node. The
//! harness may then send one [`ControlRequest`], as a line of JSON. In the simulator it may instead send
//! empty lines, each of which gets the status again.

use super::SupervisorStatus;
use super::members::Administrator;
use crate::commands::program::{self, Parent, Report};
use crate::commands::remote::{ControlRequest, Key, Order};
use crate::drivers::is_open;
use linux::virtual_time::is_inside;
use node::Lease;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::io::{self, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::process::Command;
use std::sync::{Arc, OnceLock, mpsc};
use std::thread;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};

/// The size of the longest request, in bytes.
const MAX_REQUEST: u64 = 32 << 20;
/// How long a supervisor without processes waits for its order.
const IDLE_TIME: Duration = Duration::from_secs(10);

/// Returns the status of a node that is ready.
pub type StatusSource = Box<dyn FnMut() -> SupervisorStatus + Send>;

/// An open control port.
pub struct ControlPort {
    pub address: SocketAddr,
    services: Arc<Services>,
}

struct Services {
    lease: Lease,
    /// `None` until the node is ready.
    status: Mutex<Option<StatusSource>>,
    administrator: OnceLock<Administrator>,
    orders: Option<Orders>,
}

/// Verifies orders, and passes them on.
pub struct Orders {
    key: Key,
    seen: Mutex<BTreeSet<u64>>,
    jobs: mpsc::Sender<Job>,
}

/// A program to run, and the connection for the reports on it.
struct Job {
    words: Vec<String>,
    stream: TcpStream,
}

/// The verified orders of the harness.
pub struct Jobs(mpsc::Receiver<Job>);

/// Returns both ends of the queue for orders with this key.
pub fn orders(key: Key) -> (Orders, Jobs) {
    let (jobs, received) = mpsc::channel();
    (Orders { key, seen: Mutex::default(), jobs }, Jobs(received))
}

impl ControlPort {
    /// Opens the port, and answers on it from now on. Without members and orders, it reads no requests.
    pub fn open(
        address: SocketAddr,
        lease: Lease,
        has_members: bool,
        orders: Option<Orders>,
    ) -> io::Result<ControlPort> {
        let listener = TcpListener::bind(address)?;
        let has_requests = has_members || orders.is_some();
        let services =
            Arc::new(Services { lease, status: Mutex::default(), administrator: OnceLock::new(), orders });
        let port = ControlPort { address: listener.local_addr()?, services: Arc::clone(&services) };
        let requests = if has_requests { Some(answer_requests(Arc::clone(&services))?) } else { None };

        thread::spawn(move || {
            for stream in listener.incoming().flatten() {
                // The harness may have stopped waiting.
                if services.send_status(&stream).is_err() {
                    continue;
                }
                if is_inside() {
                    let (services, requests) = (Arc::clone(&services), requests.clone());
                    thread::spawn(move || services.repeat_status(stream, requests.as_ref()));
                } else if let Some(requests) = &requests {
                    // The receiver lives as long as this process.
                    let _sent = requests.send(stream);
                }
            }
        });
        Ok(port)
    }

    /// Reports the status from now on, and answers requests that concern the members.
    pub fn set_ready(&self, status: StatusSource, administrator: Option<Administrator>) {
        if let Some(administrator) = administrator {
            self.services.administrator.get_or_init(|| administrator);
        }
        *self.services.status.lock() = Some(status);
    }
}

/// Starts a thread that answers the requests on the connections that are sent to it.
fn answer_requests(services: Arc<Services>) -> io::Result<UnboundedSender<TcpStream>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let (sender, mut connections) = unbounded_channel();
    let serve = async move {
        while let Some(stream) = connections.recv().await {
            let services = Arc::clone(&services);
            tokio::spawn(async move {
                // The harness may have stopped waiting.
                let _gone = services.respond(stream).await;
            });
        }
    };
    thread::Builder::new().name("requests".to_owned()).spawn(move || runtime.block_on(serve))?;
    Ok(sender)
}

impl Services {
    fn send_status(&self, mut stream: &TcpStream) -> io::Result<()> {
        let status = self.status.lock().as_mut().map(|source| {
            self.lease.renew();
            source()
        });
        stream.write_all((serde_json::to_string(&status)? + "\n").as_bytes())
    }

    /// Sends the status for each empty line on a connection. One with a request is passed on to `requests`.
    fn repeat_status(
        &self,
        stream: TcpStream,
        requests: Option<&UnboundedSender<TcpStream>>,
    ) -> io::Result<()> {
        let mut byte = [0];
        stream.peek(&mut byte)?;
        if byte == *b"\n" {
            while (&stream).read(&mut byte)? > 0 {
                self.send_status(&stream)?;
            }
        } else if let Some(requests) = requests {
            let _sent = requests.send(stream);
        }
        Ok(())
    }

    /// Answers the request on a connection, if there is one: most connections only receive the node's status.
    async fn respond(&self, stream: TcpStream) -> io::Result<()> {
        stream.set_nonblocking(true)?;
        let mut stream = BufReader::new(tokio::net::TcpStream::from_std(stream)?);
        let mut line = String::new();
        if (&mut stream).take(MAX_REQUEST).read_line(&mut line).await? == 0 {
            return Ok(());
        }

        let response = match (serde_json::from_str(&line)?, self.administrator.get()) {
            (ControlRequest::Run(order), _) => return self.accept(order, stream.into_inner().into_std()?),
            (ControlRequest::ReadMembers, Some(members)) => {
                serde_json::to_string(&members.within_limit(members.read()).await)
            }
            (ControlRequest::ChangeMembers(change), Some(members)) => {
                serde_json::to_string(&members.within_limit(members.change(change)).await)
            }
            (ControlRequest::Administer(request), Some(members)) => {
                serde_json::to_string(&members.administer(request).await)
            }
            (_, None) => return Ok(()),
        };
        stream.write_all((response? + "\n").as_bytes()).await
    }

    fn accept(&self, order: Order, stream: TcpStream) -> io::Result<()> {
        if let Some(Orders { key, seen, jobs }) = &self.orders
            && let Some(words) = order.verified(key, &mut seen.lock())
        {
            stream.set_nonblocking(false)?;
            let _ending = jobs.send(Job { words, stream });
        }
        Ok(())
    }
}

impl Jobs {
    /// Runs each job from now on, on threads that see the files as the calling thread does. `prepare` returns
    /// the command for some words.
    pub fn run_all(self, prepare: impl Fn(&[String]) -> Result<Command, String> + Send + 'static) {
        thread::spawn(move || {
            for job in self.0 {
                let command = prepare(&job.words);
                thread::spawn(move || job.run(command));
            }
        });
    }

    /// Runs only the first job, and returns when it has ended.
    pub fn run_first(self, prepare: impl Fn(&[String]) -> Result<Command, String>) {
        if let Ok(job) = self.0.recv_timeout(IDLE_TIME) {
            let command = prepare(&job.words);
            job.run(command);
        }
    }
}

impl Job {
    fn run(mut self, command: Result<Command, String>) {
        match command {
            Ok(command) => program::run(command, Parent::Node, |report| self.send(&report)),
            Err(why) => drop(self.send(&Report::of_error(why))),
        }
    }

    /// Sends a report, and returns whether the harness still wants them.
    fn send(&mut self, report: &Report) -> bool {
        if report.is_empty() {
            return is_open(&self.stream);
        }
        let line = serde_json::to_string(report).unwrap_or_default() + "\n";
        self.stream.write_all(line.as_bytes()).is_ok()
    }
}
