//! Recognises requests in the data of one TCP segment.

use serde::{Deserialize, Serialize};
use std::fmt;

/// The longest subject that is kept, in bytes.
const LONGEST_SUBJECT: usize = 200;

const HTTP_READS: [&str; 4] = ["GET", "HEAD", "OPTIONS", "TRACE"];
const HTTP_WRITES: [&str; 4] = ["POST", "PUT", "PATCH", "DELETE"];
/// The statements that change data or make changes permanent. What a prepared statement does is unknown.
const SQL_WRITES: [&str; 9] =
    ["COMMIT", "END", "INSERT", "UPDATE", "DELETE", "MERGE", "REPLACE", "CALL", "EXECUTE"];
/// The usual commands of Redis that change nothing. Any other counts as a write.
const REDIS_READS: &str = "AUTH CLIENT COMMAND DBSIZE ECHO EXISTS GET HELLO HEXISTS HGET HGETALL HKEYS HLEN HMGET INFO KEYS LINDEX LLEN \
                           LRANGE MGET MULTI PING PSUBSCRIBE PSYNC PTTL PUNSUBSCRIBE QUIT REPLCONF ROLE SCAN SCARD SELECT SISMEMBER \
                           SMEMBERS STRLEN SUBSCRIBE TIME TTL TYPE UNSUBSCRIBE UNWATCH WATCH XLEN XRANGE XREAD ZCARD ZRANGE \
                           ZRANGEBYSCORE ZREVRANGE ZREVRANGEBYSCORE ZSCORE";

/// The protocol of a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Protocol {
    /// HTTP/1.0 or 1.1.
    Http,
    /// That of PostgreSQL or MySQL.
    Sql,
    /// That of Redis.
    Redis,
    /// TLS, which stays closed.
    Tls,
    /// Any other.
    Other,
}

/// What a request is, without the values that it carries: those may be secrets.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Request {
    /// Its protocol.
    pub protocol: Protocol,
    /// The method or the command, in upper case; empty if the protocol is not understood.
    pub verb: String,
    /// The path without its query, or the table; otherwise empty.
    pub subject: String,
}

impl Request {
    fn new(protocol: Protocol, verb: &str, subject: &str) -> Request {
        let subject = subject.chars().take(LONGEST_SUBJECT).filter(|letter| !letter.is_control()).collect();
        Request { protocol, verb: verb.to_ascii_uppercase(), subject }
    }

    /// Returns the request of data that no protocol explains.
    pub(super) fn opaque(data: &[u8]) -> Request {
        let is_tls = matches!(data, [20..=23, 3, 0..=4, ..]);
        Request::new(if is_tls { Protocol::Tls } else { Protocol::Other }, "", "")
    }

    /// Returns whether it may change something.
    pub fn is_write(&self) -> bool {
        match self.protocol {
            Protocol::Http => HTTP_WRITES.contains(&&*self.verb),
            Protocol::Sql => SQL_WRITES.contains(&&*self.verb),
            Protocol::Redis => !REDIS_READS.split(' ').any(|read| read == self.verb),
            Protocol::Tls | Protocol::Other => true,
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.protocol {
            Protocol::Tls => f.write_str("data in TLS"),
            Protocol::Other => f.write_str("data"),
            _ => f.write_str(format!("{} {}", self.verb, self.subject).trim_end()),
        }
    }
}

/// Returns the requests with which this data begins; none if it begins with none that is understood.
pub fn recognise(data: &[u8]) -> Vec<Request> {
    let readers = [http, postgres, mysql, redis];
    readers.into_iter().find_map(|read| read(data).filter(|it| !it.is_empty())).unwrap_or_default()
}

fn is_word(text: &str) -> bool {
    (1..=32).contains(&text.len()) && text.bytes().all(|byte| byte.is_ascii_alphabetic() || byte == b'.')
}

fn line(data: &[u8]) -> Option<(&str, &[u8])> {
    let end = data.windows(2).position(|pair| pair == b"\r\n")?;
    Some((str::from_utf8(&data[..end]).ok()?, &data[end + 2..]))
}

fn http(data: &[u8]) -> Option<Vec<Request>> {
    let [method, target, version] = line(data)?.0.split(' ').collect::<Vec<_>>()[..] else { return None };
    let is_method = HTTP_READS.contains(&method) || HTTP_WRITES.contains(&method);
    let path = target.split('?').next()?;
    (is_method && version.starts_with("HTTP/1.")).then(|| vec![Request::new(Protocol::Http, method, path)])
}

/// Returns the length of the HTTP request with which this data begins; `None` until that is known.
pub(super) fn http_length(data: &[u8]) -> Option<usize> {
    let head = data.windows(4).position(|four| four == b"\r\n\r\n")? + 4;
    let fields = String::from_utf8_lossy(&data[..head]).to_ascii_lowercase();
    let field = |name: &str| fields.lines().find_map(|line| Some(line.strip_prefix(name)?.trim()));

    if field("transfer-encoding:").is_some() {
        return data.ends_with(b"\r\n0\r\n\r\n").then_some(data.len());
    }
    head.checked_add(field("content-length:").and_then(|length| length.parse().ok()).unwrap_or(0))
}

/// Returns the request of each statement. Texts in quotes may have any words, so they are left out first.
fn statements(text: &[u8]) -> Vec<Request> {
    let plain = String::from_utf8_lossy(text).split('\'').step_by(2).collect::<String>();
    let request = |statement: &str| {
        let words: Vec<&str> =
            statement.split([' ', '\t', '\r', '\n', '(', '\0']).filter(|it| !it.is_empty()).collect();
        let names_table =
            |word: &&str| ["into", "from", "update"].iter().any(|it| word.eq_ignore_ascii_case(it));
        let table = words.iter().copied().skip_while(|word| !names_table(word)).nth(1).unwrap_or_default();
        words.first().filter(|verb| is_word(verb)).map(|verb| Request::new(Protocol::Sql, verb, table))
    };
    plain.split(';').filter_map(request).collect()
}

/// Reads the messages Query, Parse and Execute. The last message may go on in the next segment.
fn postgres(mut data: &[u8]) -> Option<Vec<Request>> {
    let (mut requests, mut is_parsed) = (Vec::new(), false);
    // A length of 16 MiB or more is taken as a sign of another protocol.
    while let [kind, 0, high, middle, low, rest @ ..] = data {
        let length = (u32::from_be_bytes([0, *high, *middle, *low]) as usize).checked_sub(4)?;
        let (body, later) = rest.split_at(length.min(rest.len()));
        match kind {
            b'Q' => requests.extend(statements(body)),
            b'P' => {
                requests.extend(statements(body.split(|byte| *byte == 0).nth(1)?));
                is_parsed = true;
            }
            b'E' if !std::mem::take(&mut is_parsed) => {
                requests.push(Request::new(Protocol::Sql, "EXECUTE", ""))
            }
            b'B' | b'C' | b'D' | b'E' | b'H' | b'S' => {}
            _ => return None,
        }
        data = later;
    }
    Some(requests)
}

/// Reads `COM_QUERY` and `COM_STMT_EXECUTE`. Their packets have the sequence number 0.
fn mysql(data: &[u8]) -> Option<Vec<Request>> {
    let [low, middle, high, 0, command, body @ ..] = data else { return None };
    if u32::from_le_bytes([*low, *middle, *high, 0]) as usize <= body.len() {
        return None;
    }
    match command {
        // With query attributes, their number and that of their sets come first.
        0x03 => Some(statements(body.strip_prefix(&[0, 1]).unwrap_or(body))),
        0x17 => Some(vec![Request::new(Protocol::Sql, "EXECUTE", "")]),
        _ => None,
    }
}

/// Reads commands as arrays of bulk strings, or one inline command.
fn redis(mut data: &[u8]) -> Option<Vec<Request>> {
    let (first, rest) = line(data)?;
    if !first.starts_with('*') {
        let verb = first.split(' ').next()?;
        let is_inline = rest.is_empty() && is_word(verb) && verb == verb.to_ascii_uppercase();
        return is_inline.then(|| vec![Request::new(Protocol::Redis, verb, "")]);
    }

    let number = |data: &mut &[u8], mark: char| {
        let (text, rest) = line(data)?;
        *data = rest;
        text.strip_prefix(mark)?.parse::<usize>().ok()
    };
    let mut requests = Vec::new();
    while let Some(count) = number(&mut data, '*') {
        for place in 0..count {
            let Some(word) =
                number(&mut data, '$').and_then(|length| data.split_off(..length.checked_add(2)?))
            else {
                return Some(requests);
            };
            let verb = str::from_utf8(word.trim_ascii_end()).ok().filter(|verb| place == 0 && is_word(verb));
            requests.extend(verb.map(|verb| Request::new(Protocol::Redis, verb, "")));
        }
    }
    Some(requests)
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    fn message(kind: u8, body: &[u8]) -> Vec<u8> {
        [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body].concat()
    }

    fn samples() -> Vec<(Vec<u8>, &'static str)> {
        let execute =
            [message(b'B', b"\0s1\0\0\0\0\0\0\0"), message(b'E', &[0; 5]), message(b'S', b"")].concat();
        vec![
            (b"POST /orders/7?token=secret HTTP/1.1\r\nHost: a\r\n\r\n".to_vec(), "POST /orders/7!"),
            (b"GET / HTTP/1.0\r\n".to_vec(), "GET /"),
            (
                message(b'Q', b"begin; insert into t(a) values ('x; drop from secret');COMMIT\0"),
                "BEGIN, INSERT t!, COMMIT!",
            ),
            (message(b'Q', b"SELECT a FROM t WHERE b = 1\0")[..21].to_vec(), "SELECT t"),
            ([message(b'P', b"\0UPDATE t SET a = $1\0\0\0"), execute.clone()].concat(), "UPDATE t!"),
            (execute, "EXECUTE!"),
            (b"\x07\0\0\0\x03commit".to_vec(), "COMMIT!"),
            (b"\x0b\0\0\0\x03\0\x01SELECT 1".to_vec(), "SELECT"),
            (
                b"*1\r\n$5\r\nMULTI\r\n*3\r\n$3\r\nset\r\n$1\r\na\r\n$4\r\n*1\r\n\r\n*1\r\n$4\r\nEXEC\r\n"
                    .to_vec(),
                "MULTI, SET!, EXEC!",
            ),
            (b"*2\r\n$4\r\nAUTH\r\n$99\r\nsecr".to_vec(), "AUTH"),
            (b"SET seat:1 1 NX\r\n".to_vec(), "SET!"),
            (message(b'p', b"password\0"), ""),
            (b"\x17\x03\x03\0\x02ab".to_vec(), ""),
            (b"{\"a\": 1}\r\n".to_vec(), ""),
        ]
    }

    #[test]
    fn requests_are_named_without_their_values() {
        for (data, expected) in samples() {
            let named = |it: &Request| format!("{it}{}", if it.is_write() { "!" } else { "" });
            assert_eq!(Vec::from_iter(recognise(&data).iter().map(named)).join(", "), expected);
        }
        assert_eq!(Request::opaque(b"\x16\x03\x01").protocol, Protocol::Tls);
    }

    #[test]
    fn an_http_request_ends_with_its_body() {
        assert_eq!(http_length(b"GET / HTTP/1.1\r\n"), None);
        assert_eq!(http_length(b"GET / HTTP/1.1\r\n\r\n"), Some(18));
        assert_eq!(http_length(b"PUT / HTTP/1.1\r\ncontent-LENGTH: 5\r\n\r\nab"), Some(42));
        let chunked = b"PUT / HTTP/1.1\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n0\r\n\r\n";
        assert_eq!((http_length(&chunked[..52]), http_length(chunked)), (None, Some(chunked.len())));
    }

    #[test]
    fn damaged_data_gives_short_requests_without_control_characters() {
        let (samples, mut rng) = (samples(), Rng::new(1));
        for _ in 0..20_000 {
            let mut data = rng.pick(&samples).unwrap().0.clone();
            for _ in 0..rng.below(4) {
                let place = rng.below(data.len() as u64) as usize;
                data[place] = rng.bits() as u8;
            }
            data.truncate(rng.below(2 * data.len() as u64) as usize);

            http_length(&data);
            let is_plain = |it: &Request| is_word(&it.verb) && !it.to_string().contains(char::is_control);
            assert!(recognise(&data).iter().all(is_plain), "{data:?}");
        }
    }
}
