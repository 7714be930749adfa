//! The protocol between clients and MySQL servers, as far as plain statements need it. Passwords are sent by
//! the method `mysql_native_password`.
//!
//! Each packet begins with its length in three bytes, little-endian, and a sequence number in one byte. The
//! first byte of a response gives its kind: OK, error, or else the number of columns of a result set. A
//! result set continues with a packet for each column, an EOF packet, a packet for each row, and another EOF
//! packet.

use crate::drivers::budget::{Budget, ITEM};
use crate::drivers::sql::Rows;
use crate::drivers::verbatim::Table;
use crate::drivers::{connect, is_open, refused_login};
use sha1::{Digest, Sha1};
use std::net::SocketAddr;
use std::{fmt, io};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;

/// What this client understands: `FOUND_ROWS`, `PROTOCOL_41`, `TRANSACTIONS`, `SECURE_CONNECTION` and
/// `PLUGIN_AUTH`. With the first, an update that leaves a row as it was counts it as changed.
const CAPABILITIES: u32 = 0x0002 | 0x0200 | 0x2000 | 0x8000 | 0x8_0000;
/// The character set `utf8mb4`.
const CHARACTERS: u8 = 45;
/// The longest packet, which a larger message would continue in another one.
const MAX_PACKET: usize = 0xff_ffff;
/// The largest number of columns in a result.
const MAX_COLUMNS: u64 = 4096;

/// The command that executes a statement.
const COM_QUERY: u8 = 3;

/// The first byte of an OK packet.
const OK_PACKET: u8 = 0;
/// The first byte of an EOF packet.
const EOF_PACKET: u8 = 0xfe;
/// The first byte of an error packet.
const ERROR_PACKET: u8 = 0xff;
/// The first byte of the server's request to log in with another method.
const AUTH_SWITCH: u8 = 0xfe;
/// The byte that stands for NULL in a row.
const NULL_FIELD: u8 = 0xfb;

/// The method by which passwords are sent.
const METHOD: &[u8] = b"mysql_native_password\0";

/// An open session with a MySQL server: a connection on which a user has logged in.
#[derive(Debug)]
pub struct Session {
    stream: BufReader<TcpStream>,
    /// The number of the next packet.
    sequence: u8,
}

/// The reason why a statement has no result.
#[derive(Debug)]
pub enum Error {
    /// The server refused the statement or the login. `code` is the number in MySQL's documentation.
    Refused { code: u16, message: String },
    /// The connection is broken, so it is unknown whether the server executed the statement.
    Broken(io::Error),
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Refused { code, message } => write!(f, "error {code}: {message}"),
            Error::Broken(error) => error.fmt(f),
        }
    }
}

impl std::error::Error for Error {}

impl From<io::Error> for Error {
    fn from(error: io::Error) -> Error {
        Error::Broken(error)
    }
}

impl Session {
    /// Connects to a server, and logs in. The password may be empty.
    ///
    /// # Errors
    /// If the server cannot be reached, or refuses the user.
    pub async fn open(address: SocketAddr, user: &str, password: &str) -> Result<Session, Error> {
        let mut session = Session { stream: BufReader::new(connect(address).await?), sequence: 0 };
        let mut budget = Budget::default();
        let greeting = session.receive(&mut budget).await?;
        check_error(&greeting)?;
        // HandshakeResponse41: capabilities, maximum packet size, character set, 23 reserved bytes, the user
        // with a final NUL, the password proof after its length, and the name of the method.
        let mut login = CAPABILITIES.to_le_bytes().to_vec();
        login.extend(u32::try_from(MAX_PACKET).unwrap_or(u32::MAX).to_le_bytes());
        login.push(CHARACTERS);
        login.extend([0; 23]);
        login.extend(user.as_bytes());
        let proof = prove(password, &challenge(&greeting).unwrap_or_default());
        login.extend([0, proof.len() as u8]);
        login.extend(proof);
        login.extend(METHOD);
        session.send(&login).await?;
        let mut answer = session.receive(&mut budget).await?;
        if let Some(switch) = answer.strip_prefix(&[AUTH_SWITCH]) {
            // An empty password is empty in other methods as well.
            let challenge = switch.strip_prefix(METHOD).and_then(|rest| rest.get(..20));
            if challenge.is_none() && !password.is_empty() {
                let method =
                    String::from_utf8_lossy(switch.split(|byte| *byte == 0).next().unwrap_or_default());
                let why = format!("the account uses {method}, but this driver needs mysql_native_password");
                return Err(refused_login(&why).into());
            }
            session.send(&prove(password, challenge.unwrap_or_default())).await?;
            answer = session.receive(&mut budget).await?;
        }
        check_error(&answer)?;
        Ok(session)
    }

    /// Returns whether the server has kept the connection open for another statement.
    pub fn is_open(&self) -> bool {
        is_open(self.stream.get_ref())
    }

    /// Executes a statement, and returns the last column of its result or, for a change, the number of
    /// changed rows.
    ///
    /// # Errors
    /// If the server refuses it, or the connection breaks.
    pub async fn query(&mut self, sql: &str) -> Result<Rows, Error> {
        let Table { rows, changed, .. } = self.table(sql).await?;
        Ok(Rows { values: rows.into_iter().filter_map(|mut row| row.pop()?).collect(), changed })
    }

    /// Like [`Session::query`], with all columns.
    pub async fn table(&mut self, sql: &str) -> Result<Table, Error> {
        self.sequence = 0;
        self.send(&[&[COM_QUERY], sql.as_bytes()].concat()).await?;
        let mut budget = Budget::default();
        let first = self.receive(&mut budget).await?;
        check_error(&first)?;
        let mut rest = &first[1..];
        if first[0] == OK_PACKET {
            return Ok(Table { changed: number(&mut rest)?, ..Table::default() });
        }
        let columns = number(&mut first.as_slice())?;
        if columns > MAX_COLUMNS {
            return Err(unexpected("too many columns").into());
        }
        let mut table = Table::default();
        for _ in 0..columns {
            let definition = self.receive(&mut budget).await?;
            table.columns.push(column_name(&definition).unwrap_or_default());
        }
        let _end_of_columns = self.receive(&mut budget).await?;
        loop {
            let row = self.receive(&mut budget).await?;
            check_error(&row)?;
            // A row can begin with the same byte, but then a length of 8 bytes follows.
            if row[0] == EOF_PACKET && row.len() < 9 {
                return Ok(table);
            }
            budget.take(ITEM * columns as usize)?;
            let mut rest = row.as_slice();
            table.rows.push((0..columns).map(|_| field(&mut rest)).collect::<io::Result<_>>()?);
        }
    }

    async fn send(&mut self, content: &[u8]) -> io::Result<()> {
        if content.len() >= MAX_PACKET {
            return Err(io::Error::new(io::ErrorKind::InvalidInput, "the statement is too long"));
        }
        let [a, b, c, ..] = (content.len() as u64).to_le_bytes();
        let packet = [&[a, b, c, self.sequence], content].concat();
        self.sequence = self.sequence.wrapping_add(1);
        self.stream.write_all(&packet).await
    }

    /// Reads a message, which may consist of several packets. It is not empty.
    async fn receive(&mut self, budget: &mut Budget) -> io::Result<Vec<u8>> {
        let mut content = Vec::new();
        loop {
            let [a, b, c, sequence] = self.stream.read_u32().await?.to_be_bytes();
            self.sequence = sequence.wrapping_add(1);
            let length = u32::from_le_bytes([a, b, c, 0]) as usize;
            let begin = content.len();
            budget.take(ITEM + length)?;
            content.resize(begin + length, 0);
            self.stream.read_exact(&mut content[begin..]).await?;
            if length < MAX_PACKET {
                return if content.is_empty() { Err(unexpected("an empty message")) } else { Ok(content) };
            }
        }
    }
}

/// Returns the twenty random bytes in the greeting of a server, which are in two parts after its version.
fn challenge(greeting: &[u8]) -> Option<Vec<u8>> {
    let rest = &greeting[greeting.iter().position(|byte| *byte == 0)? + 1..];
    Some([rest.get(4..12)?, rest.get(31..43)?].concat())
}

/// Returns what proves to a server with this challenge that the client has the password.
fn prove(password: &str, challenge: &[u8]) -> Vec<u8> {
    if password.is_empty() {
        return Vec::new();
    }
    let hash = Sha1::digest(password);
    let mask = Sha1::new().chain_update(challenge).chain_update(Sha1::digest(hash)).finalize();
    hash.iter().zip(mask).map(|(byte, mask)| byte ^ mask).collect()
}

/// Returns the name in the definition of a column. The catalog, the schema and two names of the table
/// precede it.
fn column_name(mut definition: &[u8]) -> Option<String> {
    for _ in 0..4 {
        field(&mut definition).ok()?;
    }
    field(&mut definition).ok()?
}

/// Reads a field of a row; `None` for NULL.
fn field(row: &mut &[u8]) -> io::Result<Option<String>> {
    if let Some(rest) = row.strip_prefix(&[NULL_FIELD]) {
        *row = rest;
        return Ok(None);
    }
    let length = usize::try_from(number(row)?).map_err(io::Error::other)?;
    let (value, rest) = row.split_at_checked(length).ok_or_else(|| unexpected("a short row"))?;
    *row = rest;
    Ok(Some(String::from_utf8_lossy(value).into_owned()))
}

/// Returns the error if a message of the server reports one.
fn check_error(message: &[u8]) -> Result<(), Error> {
    let Some(content) = message.strip_prefix(&[ERROR_PACKET]) else { return Ok(()) };
    let ([a, b], rest) = content.split_first_chunk().ok_or_else(|| unexpected("a short error"))?;
    let code = u16::from_le_bytes([*a, *b]);
    // A message begins with `#` and a state of five letters, except the greeting of a server that is too
    // busy.
    let text = if rest.first() == Some(&b'#') { rest.get(6..).unwrap_or_default() } else { rest };
    Err(Error::Refused { code, message: String::from_utf8_lossy(text).into_owned() })
}

/// Reads a length-encoded integer. A first byte below `0xfb` is the value itself. Otherwise, it selects how
/// many little-endian bytes follow.
fn number(bytes: &mut &[u8]) -> io::Result<u64> {
    let (first, rest) = bytes.split_first().ok_or_else(|| unexpected("a missing number"))?;
    let length = match first {
        0xfc => 2,
        0xfd => 3,
        0xfe => 8,
        0xfb | 0xff => return Err(unexpected("an invalid number")),
        _ => 0,
    };
    let digits = rest.get(..length).ok_or_else(|| unexpected("a short number"))?;
    *bytes = &rest[length..];
    let number = digits.iter().rev().fold(0, |number, digit| number << 8 | u64::from(*digit));
    Ok(if length == 0 { u64::from(*first) } else { number })
}

fn unexpected(what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("the server sent {what}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn numbers_of_every_length_are_read() {
        for (bytes, expected) in [
            (&[7u8][..], 7),
            (&[0xfc, 1, 2], 0x201),
            (&[0xfd, 1, 2, 3], 0x3_0201),
            (&[0xfe, 1, 0, 0, 0, 0, 0, 0, 1], (1 << 56) + 1),
        ] {
            let more = [bytes, &[9]].concat();
            let mut rest = more.as_slice();
            assert_eq!((number(&mut rest).unwrap(), rest), (expected, &[9][..]));
        }
        assert!(number(&mut &[0xfc, 1][..]).is_err() && number(&mut &[][..]).is_err());
    }

    #[test]
    fn a_refusal_has_a_code_and_a_message() {
        let error = check_error(b"\xff\xbd\x04#40001Deadlock found").unwrap_err();
        assert_eq!(error.to_string(), "error 1213: Deadlock found");
        let error = check_error(b"\xff\x10\x04Too many connections").unwrap_err();
        assert_eq!(error.to_string(), "error 1040: Too many connections");
        assert!(check_error(b"\x00\x01").is_ok());
    }
}
