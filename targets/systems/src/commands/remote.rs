//! How the harness has the supervisor of a node run a program.
//!
//! Anything that reaches the node can connect to its control port. So each order is signed with a key that
//! the supervisor has got in its environment, and counts only once. The supervisor answers with a line of
//! JSON for each [`Report`], and kills the program if the connection is closed.

use super::program::Report;
use cluster::{Ending, SharedAnswer};
use history::MembershipChange;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha1::Sha1;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, Read};
use std::net::SocketAddr;
use std::time::Duration;
use tokio::io::{AsyncBufReadExt, AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::time::{Instant, sleep};

/// A request of the harness at the control port.
#[derive(Debug, Serialize, Deserialize)]
pub enum ControlRequest {
    /// The response is a `Result<Membership, String>`.
    ReadMembers,
    /// The response is a `Result<(), String>`.
    ChangeMembers(MembershipChange),
    /// The response is a `Result<(), String>`.
    Administer(cluster::AdminRequest),
    /// The responses are reports on the program.
    Run(Order),
}

/// How long a supervisor that was just started may take to open its port.
const OPENING_TIME: Duration = Duration::from_secs(10);
const CONNECT_PAUSE: Duration = Duration::from_millis(20);
/// The size of the longest line of a supervisor. JSON may need six bytes for one.
const MAX_LINE: u64 = 16 << 20;

/// The secret of one start of a supervisor.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Key([u8; 32]);

impl Key {
    pub fn draw() -> io::Result<Key> {
        let mut key = [0; 32];
        File::open("/dev/urandom")?.read_exact(&mut key)?;
        Ok(Key(key))
    }

    fn mac(&self, number: u64, words: &[String]) -> Hmac<Sha1> {
        let mut mac = Hmac::new_from_slice(&self.0).expect("a key may have any length");
        mac.update(serde_json::json!([number, words]).to_string().as_bytes());
        mac
    }
}

/// A signed request to run a program.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Order {
    number: u64,
    words: Vec<String>,
    signature: Vec<u8>,
}

impl Order {
    /// `number` must differ from that of all earlier orders.
    pub fn new(number: u64, words: Vec<String>, key: &Key) -> Order {
        let signature = key.mac(number, &words).finalize().into_bytes().to_vec();
        Order { number, words, signature }
    }

    /// Returns the program and its arguments, unless the order is forged, or its number is among those
    /// `seen`.
    pub fn verified(self, key: &Key, seen: &mut BTreeSet<u64>) -> Option<Vec<String>> {
        key.mac(self.number, &self.words).verify_slice(&self.signature).ok()?;
        if seen.insert(self.number) { Some(self.words) } else { None }
    }

    /// Sends the order to the supervisor at this address, and follows its program.
    pub async fn send(self, address: SocketAddr, answer: SharedAnswer) -> Ending {
        let stream = match connect(address).await {
            Ok(stream) => stream,
            Err(why) => return Ending::Unreachable(format!("the node was not reached: {why}")),
        };
        let followed = self.follow(BufReader::new(stream), &answer).await;
        followed.unwrap_or_else(|_| Ending::Unknown("it has ended with its node".to_owned()))
    }

    async fn follow(self, mut stream: BufReader<TcpStream>, answer: &SharedAnswer) -> io::Result<Ending> {
        // The supervisor sends its status first on every connection.
        read_line(&mut stream).await?;
        let request = serde_json::to_string(&ControlRequest::Run(self))? + "\n";
        stream.write_all(request.as_bytes()).await?;
        loop {
            let report: Report = serde_json::from_str(&read_line(&mut stream).await?)?;
            if let Some(ending) = report.add_to(answer) {
                return Ok(ending);
            }
        }
    }
}

async fn connect(address: SocketAddr) -> io::Result<TcpStream> {
    let deadline = Instant::now() + OPENING_TIME;
    loop {
        match crate::drivers::connect(address).await {
            Err(_) if Instant::now() < deadline => sleep(CONNECT_PAUSE).await,
            result => return result,
        }
    }
}

async fn read_line(stream: &mut BufReader<TcpStream>) -> io::Result<String> {
    let mut line = String::new();
    stream.take(MAX_LINE).read_line(&mut line).await?;
    Ok(line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_order_counts_once_and_only_with_its_key_and_its_words() {
        let key = Key::draw().unwrap();
        let order = Order::new(1, vec!["true".to_owned()], &key);
        let mut seen = BTreeSet::new();

        assert_eq!(order.clone().verified(&Key::draw().unwrap(), &mut seen), None);
        assert_eq!(
            Order { words: vec!["false".to_owned()], ..order.clone() }.verified(&key, &mut seen),
            None
        );
        assert_eq!(Order { number: 2, ..order.clone() }.verified(&key, &mut seen), None);
        assert_eq!(order.clone().verified(&key, &mut seen), Some(vec!["true".to_owned()]));
        assert_eq!(order.verified(&key, &mut seen), None);
    }
}
