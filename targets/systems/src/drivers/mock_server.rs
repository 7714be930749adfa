//! A server for tests of the drivers, which sends prepared responses, whatever it receives.

use super::{ClientEndpoint, Driver};
use crate::variables::{NodeVariables, Variables};
use cluster::Client;
use history::{Call, CallId, Key, NodeId, Outcome, ProcessId, Value};
use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;
use tokio::io::{AsyncReadExt, AsyncWriteExt, copy, sink};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::JoinHandle;
use tokio::time::{sleep, timeout};

/// The client of every connection.
pub const PROCESS: ProcessId = ProcessId(0);
pub const READ: Call = Call::Read { key: Key(1) };
pub const WRITE: Call = Call::Write { key: Key(1), value: Value(2) };

/// Returns the outcome of a call to a server that sends `greeting` to its client, and then one of `responses`
/// whenever it receives something. After the last one it closes its side of the connection.
pub async fn call(driver: &dyn Driver, greeting: &[u8], responses: &[Vec<u8>], call: &Call) -> Outcome {
    call_and_keep(driver, greeting, responses, call).await.0
}

/// As [`call`], but also returns the connection of the client.
pub async fn call_and_keep(
    driver: &dyn Driver,
    greeting: &[u8],
    responses: &[Vec<u8>],
    call: &Call,
) -> (Outcome, Box<dyn Client>) {
    let mut client = connect(driver, greeting, responses).await.unwrap();
    let outcome = client.call(CallId { process: PROCESS, number: 1 }, call).await;
    (outcome, client)
}

/// Connects the client [`PROCESS`] to a server with this greeting and these responses.
pub async fn connect(
    driver: &dyn Driver,
    greeting: &[u8],
    responses: &[Vec<u8>],
) -> io::Result<Box<dyn Client>> {
    let (address, server) = start(greeting, responses).await;
    tokio::spawn(async move {
        if let Some(mut stream) = server.await.unwrap() {
            stream.shutdown().await.unwrap();
            let _closed = copy(&mut stream, &mut sink()).await;
        }
    });
    driver.connect(endpoint(address)).await
}

/// Makes a call to a server that does not answer the request after these responses, and drops the call when
/// the server has received that request. Returns the connection of the client.
pub async fn abandon(
    driver: &dyn Driver,
    greeting: &[u8],
    responses: &[Vec<u8>],
    call: &Call,
) -> Box<dyn Client> {
    let (address, server) = start(greeting, responses).await;
    let request = async {
        let mut stream = server.await.unwrap().expect("the client waits for a response");
        let _request = stream.read(&mut [0; 4096]).await.unwrap();
        stream
    };
    let mut client = driver.connect(endpoint(address)).await.unwrap();
    tokio::select! {
        outcome = client.call(CallId { process: PROCESS, number: 1 }, call) => panic!("{call}: {outcome}"),
        _stream = request => {}
    }
    client
}

/// Starts a server for one client. Returns its address, and the connection after the last response; `None` if
/// the client has closed it before.
async fn start(greeting: &[u8], responses: &[Vec<u8>]) -> (SocketAddr, JoinHandle<Option<TcpStream>>) {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let greeting = greeting.to_vec();
    let responses = responses.to_vec();
    let server = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        stream.write_all(&greeting).await.unwrap();
        for response in responses {
            if stream.read(&mut [0; 4096]).await.unwrap_or(0) == 0 {
                return None;
            }
            stream.write_all(&response).await.unwrap();
        }
        Some(stream)
    });
    (address, server)
}

/// Waits until the client notices that the server has closed the connection.
pub async fn wait_until_unusable(client: &dyn Client) {
    let noticed = async {
        while client.is_usable() {
            sleep(Duration::from_millis(1)).await;
        }
    };
    timeout(Duration::from_secs(10), noticed).await.expect("the client notices it");
}

/// Returns what the client [`PROCESS`] needs to connect to the first of two nodes, which serves clients at
/// this address.
pub fn endpoint(address: SocketAddr) -> ClientEndpoint {
    let nodes = vec![NodeVariables::at(1, address.ip()), NodeVariables::at(2, [127, 0, 0, 2])];
    // A third node joins later.
    let all_nodes = [&nodes[..], &[NodeVariables::at(3, [127, 0, 0, 3])]].concat().into();
    let variables = Arc::new(Variables::of_first(nodes));
    let directory = "dir".into();
    ClientEndpoint { process: Some(PROCESS), node: NodeId(1), address, variables, all_nodes, directory }
}
