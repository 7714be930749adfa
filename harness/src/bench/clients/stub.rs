//! A server that answers at once: registers in memory, behind as much of Redis's protocol as the clients
//! need.
//!
//! One thread serves all connections, and the responses to all commands that have arrived are sent together,
//! as Redis does.

use std::cell::RefCell;
use std::collections::HashMap;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::task::LocalSet;

/// The words of a command.
type Command<'b> = Vec<&'b [u8]>;

type Registers = Rc<RefCell<HashMap<Vec<u8>, Vec<u8>>>>;

/// Runs the server at this address until the process is ended. It is the system under test of
/// `tribunal bench clients`.
///
/// # Errors
/// If it cannot listen at this address.
pub fn serve(address: SocketAddr) -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_io().build()?;
    LocalSet::new().block_on(&runtime, async {
        let listener = TcpListener::bind(address).await?;
        let registers = Registers::default();
        loop {
            let (stream, _) = listener.accept().await?;
            let registers = Rc::clone(&registers);
            // A client that disconnects concerns only its own connection.
            tokio::task::spawn_local(async move { drop(answer(stream, &registers).await) });
        }
    })
}

/// Serves one connection until the client closes it.
async fn answer(mut stream: TcpStream, registers: &Registers) -> io::Result<()> {
    stream.set_nodelay(true)?;
    let mut received = Vec::new();
    let mut responses = Vec::new();
    let mut transaction = None;
    while stream.read_buf(&mut received).await? > 0 {
        let mut rest = &received[..];
        while let Some((command, after)) = parse(rest)? {
            execute(&command, &mut transaction, registers, &mut responses);
            rest = after;
        }
        let used = received.len() - rest.len();
        received.drain(..used);
        stream.write_all(&responses).await?;
        responses.clear();
    }
    Ok(())
}

/// The responses to the commands of an open transaction. Commands are executed when they arrive: here, a
/// transaction accesses one register once, so nothing can come between its commands.
#[derive(Debug, Default)]
struct Transaction {
    commands: usize,
    responses: Vec<u8>,
}

/// Executes a command and appends its response. Between `MULTI` and `EXEC`, responses are held back.
fn execute(
    command: &[&[u8]],
    transaction: &mut Option<Transaction>,
    registers: &Registers,
    responses: &mut Vec<u8>,
) {
    match (command, transaction.take()) {
        ([b"MULTI"], None) => {
            *transaction = Some(Transaction::default());
            responses.extend(b"+OK\r\n");
        }
        ([b"EXEC"], Some(executed)) => {
            responses.extend(format!("*{}\r\n", executed.commands).as_bytes());
            responses.extend(executed.responses);
        }
        (command, Some(mut open)) => {
            open.commands += 1;
            access(command, &mut registers.borrow_mut(), &mut open.responses);
            *transaction = Some(open);
            responses.extend(b"+QUEUED\r\n");
        }
        (command, None) => access(command, &mut registers.borrow_mut(), responses),
    }
}

/// Executes a command other than `MULTI` and `EXEC`, and appends its response.
fn access(command: &[&[u8]], registers: &mut HashMap<Vec<u8>, Vec<u8>>, responses: &mut Vec<u8>) {
    match command {
        [b"ROLE"] => responses.extend(b"*3\r\n$6\r\nmaster\r\n:0\r\n*0\r\n"),
        [b"GET", key] => match registers.get(*key) {
            Some(value) => {
                responses.extend(format!("${}\r\n", value.len()).as_bytes());
                responses.extend(value);
                responses.extend(b"\r\n");
            }
            None => responses.extend(b"$-1\r\n"),
        },
        [b"SET", key, value] => {
            registers.insert(key.to_vec(), value.to_vec());
            responses.extend(b"+OK\r\n");
        }
        // The only script is a compare-and-set; an empty text stands for a register without a value.
        [b"EVAL", _, b"1", key, expected, new] => {
            let matches = registers.get(*key).map_or(&b""[..], Vec::as_slice) == *expected;
            if matches {
                registers.insert(key.to_vec(), new.to_vec());
            }
            responses.extend(if matches { b":1\r\n" } else { b":0\r\n" });
        }
        _ => responses.extend(b"-ERR unknown command\r\n"),
    }
}

/// Splits the first command, a RESP array of bulk strings, from the received bytes. Returns the command and
/// the remaining bytes, or `None` if the command is not complete.
fn parse(bytes: &[u8]) -> io::Result<Option<(Command<'_>, &[u8])>> {
    let Some((count, mut rest)) = length(b'*', bytes)? else { return Ok(None) };
    let mut words = Vec::with_capacity(count.min(8));
    for _ in 0..count {
        let Some((length, after)) = length(b'$', rest)? else { return Ok(None) };
        let Some((word, after)) = after.split_at_checked(length) else { return Ok(None) };
        // Skip the CRLF after the word.
        let Some(after) = after.get(2..) else { return Ok(None) };
        words.push(word);
        rest = after;
    }
    Ok(Some((words, rest)))
}

/// Reads a line with a length, such as `$5`.
fn length(mark: u8, bytes: &[u8]) -> io::Result<Option<(usize, &[u8])>> {
    let Some(end) = bytes.iter().position(|byte| *byte == b'\n') else { return Ok(None) };
    let digits = bytes[..end].strip_prefix(&[mark]).and_then(|line| line.strip_suffix(b"\r"));
    let number = digits.and_then(|digits| std::str::from_utf8(digits).ok()?.parse().ok());
    let Some(number) = number else {
        return Err(io::Error::new(io::ErrorKind::InvalidData, "not a command of the protocol"));
    };
    Ok(Some((number, &bytes[end + 1..])))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Executes these commands and returns the responses.
    fn responses(bytes: &[u8]) -> String {
        let registers = Registers::default();
        let mut transaction = None;
        let mut responses = Vec::new();
        let mut rest = bytes;
        while let Some((command, after)) = parse(rest).unwrap() {
            execute(&command, &mut transaction, &registers, &mut responses);
            rest = after;
        }
        assert_eq!(rest, b"", "the last command is complete");
        String::from_utf8(responses).unwrap()
    }

    #[test]
    fn registers_keep_what_was_written() {
        let set = "*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$2\r\n41\r\n";
        let get = "*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
        let cas = |expected, new| {
            format!("*6\r\n$4\r\nEVAL\r\n$0\r\n\r\n$1\r\n1\r\n$1\r\nk\r\n$2\r\n{expected}\r\n$2\r\n{new}\r\n")
        };
        let all = [get, set, &cas(40, 42), get, &cas(41, 43), get].concat();
        assert_eq!(responses(all.as_bytes()), "$-1\r\n+OK\r\n:0\r\n$2\r\n41\r\n:1\r\n$2\r\n43\r\n");
        let transaction = ["*1\r\n$5\r\nMULTI\r\n", set, get, "*1\r\n$4\r\nEXEC\r\n"].concat();
        let expected = "+OK\r\n+QUEUED\r\n+QUEUED\r\n*2\r\n+OK\r\n$2\r\n41\r\n";
        assert_eq!(responses(transaction.as_bytes()), expected);
    }

    #[test]
    fn a_command_is_parsed_once_it_is_complete() {
        let command = b"*2\r\n$3\r\nGET\r\n$1\r\nk\r\n";
        for end in 0..command.len() {
            assert!(parse(&command[..end]).unwrap().is_none(), "{end}");
        }
        assert_eq!(parse(command).unwrap(), Some((vec![&b"GET"[..], b"k"], &b""[..])));
        assert!(parse(b"GET k\r\n").is_err());
    }
}
