//! The protocol of Redis, RESP2 and RESP3. Each command has one reply, in order. One in a transaction is
//! executed only at `EXEC`.
//!
//! A RESP value begins with a line, and the first character gives its type. Aggregates (`*`, `~`, `>`, `%`,
//! `|`) announce how many values follow, and bulk strings (`$`, `=`, `!`) how many bytes. The reader builds
//! no tree: it only counts the values and bytes that are still missing.

use super::frames::{Line, take};
use super::{Id, Log, Reader, Switch, is_among};
use crate::request::{Doubt, Outcome, Protocol, Purpose, Request};
use std::collections::VecDeque;
use std::hash::{DefaultHasher, Hasher};

const OF_SESSIONS: &str = "ASKING AUTH CLIENT COMMAND ECHO HELLO PING PSYNC QUIT READONLY READWRITE REPLCONF RESET SCRIPT SELECT SYNC";
/// The usual commands that change nothing. Any other counts as a write.
const READS: &str = "BITCOUNT CLUSTER DBSIZE DISCARD DUMP EVALSHA_RO EVAL_RO EXISTS FCALL_RO GET GETBIT GETRANGE HEXISTS HGET \
                     HGETALL HKEYS HLEN HMGET HSCAN HVALS INFO KEYS LINDEX LLEN LPOS LRANGE MGET MONITOR MULTI PFCOUNT PTTL ROLE \
                     SCAN SCARD SDIFF SINTER SISMEMBER SMEMBERS SMISMEMBER SRANDMEMBER SSCAN STRLEN SUNION TIME TTL TYPE UNWATCH \
                     WAIT WATCH XINFO XLEN XPENDING XRANGE XREAD XREVRANGE ZCARD ZCOUNT ZRANGE ZRANGEBYLEX ZRANGEBYSCORE ZRANK \
                     ZREVRANGE ZREVRANGEBYSCORE ZREVRANK ZSCAN ZSCORE";
const SUBSCRIPTIONS: &str = "SUBSCRIBE PSUBSCRIBE SSUBSCRIBE UNSUBSCRIBE PUNSUBSCRIBE SUNSUBSCRIBE";
const LONGEST_WORD: usize = 32;

#[derive(Debug, Default, Clone)]
struct Redis {
    command: Value,
    reply: Value,
    /// The commands without a reply, each with its name.
    waiting: VecDeque<(Id, String)>,
    /// The commands of the transaction.
    queued: Vec<Id>,
    /// Whether the last command other than a ping was about subscriptions, so that arrays are messages.
    is_subscribed: bool,
    /// Whether commands and replies have ceased to come in pairs.
    is_unpaired: bool,
}

/// A value with all that is nested in it, or the part that has arrived.
#[derive(Debug, Default, Clone)]
struct Value {
    line: Line,
    /// The first line of the value.
    first: String,
    /// The beginnings of its first two strings.
    words: Vec<Vec<u8>>,
    /// How many nested values are missing.
    values: usize,
    /// How many bytes of the current bulk string are missing, including its CRLF.
    bytes: usize,
    /// Whether the current bulk string is one of `words`.
    is_kept: bool,
    hasher: DefaultHasher,
}

pub(super) fn detect(data: &[u8]) -> Option<Box<dyn Reader>> {
    let end = data.windows(2).position(|pair| pair == b"\r\n")?;
    let line = str::from_utf8(&data[..end]).ok()?;
    let rest = &data[end + 2..];

    let is_array =
        line.strip_prefix('*').is_some_and(|count| count.parse::<u32>().is_ok()) && rest.starts_with(b"$");
    let verb = line.split(' ').next()?;
    let is_inline = rest.is_empty() && is_word(verb) && verb == verb.to_ascii_uppercase();
    if is_array || is_inline { Some(Box::<Redis>::default() as _) } else { None }
}

fn is_word(text: &str) -> bool {
    (1..=LONGEST_WORD).contains(&text.len())
        && text.bytes().all(|byte| byte.is_ascii_alphabetic() || b"._".contains(&byte))
}

/// Returns the number in a line such as `*3`; `None` for a negative one, which stands for nil.
fn count(line: &str) -> Result<Option<usize>, Switch> {
    let count: i32 = line[1..].parse().map_err(|_| Switch::Lost)?;
    Ok(usize::try_from(count).ok())
}

impl Value {
    /// Takes a line or a string from `data`, and returns the value if that completes it. A caller may send a
    /// bare line.
    fn read(&mut self, data: &mut &[u8], is_of_caller: bool) -> Result<Option<Value>, Switch> {
        if self.bytes > 0 {
            let part = take(data, self.bytes);
            self.bytes -= part.len();
            self.hasher.write(part);
            if self.is_kept
                && let Some(word) = self.words.last_mut()
                && word.len() <= LONGEST_WORD
            {
                word.extend(part.iter().take(LONGEST_WORD + 3));
            }
        } else {
            let Some(line) = self.line.read(data)? else { return Ok(None) };
            self.read_line(line, is_of_caller)?;
        }

        if self.values > 0 || self.bytes > 0 {
            return Ok(None);
        }
        Ok(Some(std::mem::take(self)))
    }

    fn read_line(&mut self, line: String, is_of_caller: bool) -> Result<(), Switch> {
        let is_first = self.values == 0;
        self.values = self.values.saturating_sub(1);
        self.hasher.write(line.as_bytes());

        match line.bytes().next() {
            Some(b'*' | b'~' | b'>') => self.values += count(&line)?.unwrap_or(0),
            Some(b'%') => self.values += 2 * count(&line)?.unwrap_or(0),
            // Attributes precede the value that they describe.
            Some(b'|') => self.values += 2 * count(&line)?.unwrap_or(0) + 1,
            Some(b'$' | b'=' | b'!') => {
                self.bytes = count(&line)?.map_or(0, |length| length + 2);
                self.is_kept = self.words.len() < 2;
                if self.is_kept {
                    self.words.push(Vec::new());
                }
            }
            _ if is_of_caller && is_first => self.words.extend(line.split(' ').take(2).map(Vec::from)),
            Some(b'+' | b'-' | b':' | b'_' | b'#' | b',' | b'(') => {}
            _ => return Err(Switch::Lost),
        }

        if is_first {
            self.first = line;
        }
        Ok(())
    }

    fn word(&self, place: usize) -> &str {
        self.words.get(place).and_then(|word| str::from_utf8(word.trim_ascii_end()).ok()).unwrap_or_default()
    }
}

impl Reader for Redis {
    fn read_caller(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(command) = self.command.read(data, true)? else { return Ok(()) };
        let verb = command.word(0);
        if command.first.is_empty() || (is_among("REPLCONF", verb) && is_among("ACK", command.word(1))) {
            return Ok(());
        }
        if !is_word(verb) {
            return Err(Switch::Lost);
        }

        let is_subscription = is_among(SUBSCRIPTIONS, verb);
        self.is_subscribed = is_subscription || (self.is_subscribed && is_among("PING", verb));
        self.is_unpaired |=
            is_among("MONITOR", verb) || (is_among("CLIENT", verb) && is_among("REPLY", command.word(1)));

        let purpose = match verb {
            _ if is_among(OF_SESSIONS, verb) => Purpose::Session,
            _ if is_subscription || is_among(READS, verb) => Purpose::Read,
            _ => Purpose::Write,
        };
        let id = log.ask(Request::new(Protocol::Redis, verb, "", purpose), Some(command.hasher.finish()));
        self.waiting.push_back((id, verb.to_owned()));
        Ok(())
    }

    fn read_server(&mut self, data: &mut &[u8], log: &mut Log) -> Result<(), Switch> {
        let Some(reply) = self.reply.read(data, false)? else { return Ok(()) };
        let is_push = reply.first.starts_with('>')
            || (self.is_subscribed && reply.first.starts_with('*') && reply.word(0) != "pong");
        let Some((id, verb)) = self.waiting.front().cloned() else { return Ok(()) };
        // Of all that the server pushes, only the confirmation of a subscription is a reply.
        if is_push && !verb.eq_ignore_ascii_case(reply.word(0)) {
            return Ok(());
        }
        self.waiting.pop_front();

        if reply.first == "+QUEUED" {
            self.queued.push(id);
            return Ok(());
        }
        let is_error = reply.first.starts_with(['-', '!']);
        let outcome = match &*reply.first {
            _ if self.is_unpaired => Outcome::Unknown(Doubt::Overlap),
            // A script is not undone when it fails.
            error if is_error && is_among("EVAL EVALSHA FCALL", &verb) && !error.starts_with("-NOSCRIPT") => {
                Outcome::Unknown(Doubt::Failure)
            }
            // A nil reply to `EXEC` means that the transaction was aborted.
            "*-1" | "_" if is_among("EXEC", &verb) => Outcome::Refused,
            _ if is_error => Outcome::Refused,
            _ => Outcome::Executed,
        };

        if is_among("EXEC DISCARD RESET", &verb) {
            let outcome = if is_among("EXEC", &verb) { outcome } else { Outcome::Refused };
            for queued in self.queued.drain(..) {
                log.answer(queued, outcome);
            }
        }
        log.answer(id, outcome);
        Ok(())
    }
}
