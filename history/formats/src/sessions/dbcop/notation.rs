//! dbcop's text notation: `[x:=1 y==?] [x==1]!`, with a line of dashes after a session.
//!
//! `:=` writes, `==` reads, `?` is the initial value, and `!` after a transaction marks an aborted one.

use crate::names::{NameKind, Names};
use crate::sessions::{RegisterMop, Sessions};
use crate::syntax::encoding::NOT_UTF8;
use crate::{ReadError, shown};
use history::jsonl::read_line;
use std::io::BufRead;

/// Whether the first transaction of a text has this notation.
pub(super) fn is_notation(text: &[u8]) -> bool {
    let text = text.trim_ascii_start();
    let end = text.iter().position(|byte| matches!(byte, b']' | b'\n')).unwrap_or(text.len());
    text.starts_with(b"[") && text[..end].windows(2).any(|pair| pair == b":=" || pair == b"==")
}

/// Reads a history and adds each of its transactions to `sessions`. Returns the names of the variables.
pub(super) fn scan(mut source: impl BufRead, sessions: &mut Sessions<'_>) -> Result<Names, ReadError> {
    let mut bytes = Vec::new();
    let mut line = 0;
    let mut session = 0;
    let mut names = Names::default();
    while read_line(&mut source, line, &mut bytes)? > 0 {
        line += 1;
        let text =
            str::from_utf8(&bytes).map_err(|_| ReadError::Garbled { line, why: NOT_UTF8.to_owned() })?;
        let mut rest = text.split("//").next().unwrap_or_default().trim();
        if rest.starts_with('-') && rest.bytes().all(|byte| byte == b'-') {
            session += 1;
            continue;
        }
        while !rest.is_empty() {
            let Some((events, after)) = rest.strip_prefix('[').and_then(|rest| rest.split_once(']')) else {
                let why =
                    format!("{:?} is not a transaction such as [x:=1 y==2 z==?]", shown(rest.as_bytes()));
                return Err(ReadError::Garbled { line, why });
            };
            let mops = events.split_whitespace().map(|event| mop(event, &mut names));
            let mops =
                mops.collect::<Result<Vec<RegisterMop>, String>>().map_err(ReadError::garbled_at(line))?;
            let aborted = after.starts_with('!');
            sessions.transaction(line, session, &mops, !aborted)?;
            rest = after.strip_prefix('!').unwrap_or(after).trim_start();
        }
    }
    Ok(names)
}

fn mop(event: &str, names: &mut Names) -> Result<RegisterMop, String> {
    let write = event.contains(":=");
    let (name, value) = event.split_once(if write { ":=" } else { "==" }).ok_or_else(|| unexpected(event))?;
    let key = names.named_key(NameKind::Other, name)?;
    let key = i64::try_from(key.0).map_err(|_| unexpected(event))?;
    match value {
        "?" if !write => RegisterMop::unwritten(key),
        value => RegisterMop::new(write, key, value.parse().map_err(|_| unexpected(event))?),
    }
}

fn unexpected(event: &str) -> String {
    let event = shown(event.as_bytes());
    format!("{event:?} is neither a write such as x:=1 nor a read such as x==1 or x==?")
}
