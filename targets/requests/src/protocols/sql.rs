//! Names the statements in a text of SQL, with nothing from their values or comments.
//!
//! The text is only tokenized, not parsed. It is split at semicolons, and each statement is reduced to its
//! first word, its first table, and its purpose: a read, a write, or the setup of a session. Where a string
//! ends can depend on the server's settings for backslashes. No table name is taken from the tokens after
//! such a string, because they may be user data.

use super::is_among;
use super::sql_tokens::{Dialect, Token, tokenize};
use crate::request::{Protocol, Purpose, Request};

/// How many bytes of a text are read.
pub(super) const LONGEST_TEXT: usize = 256 << 10;

const READS: &str = "ABORT BEGIN CLOSE DECLARE DESC DESCRIBE EXPLAIN FETCH LISTEN LOCK MOVE RELEASE RESET ROLLBACK \
                     SAVEPOINT SELECT SET SHOW START TABLE UNLISTEN UNLOCK VALUES WITH";
const WRITES: &str = "ALTER ANALYZE CALL CHECKPOINT CLUSTER COMMENT COMMIT COPY CREATE DELETE DO DROP END FLUSH GRANT \
                      IMPORT INSERT KILL LOAD MERGE NOTIFY OPTIMIZE PREPARE REASSIGN REFRESH REINDEX RENAME REPLACE REVOKE \
                      TRUNCATE UPDATE UPSERT VACUUM XA";
const OF_SESSIONS: &str = "DEALLOCATE DISCARD USE";
/// What drivers set as part of their login, or before each transaction.
const DRIVER_SETTINGS: &str =
    "NAMES AUTOCOMMIT CHARACTER TRANSACTION application_name client_encoding extra_float_digits";
/// The words that may stand before the name of a table.
const MODIFIERS: &str = "ONLY IGNORE LOW_PRIORITY TABLE LATERAL OUTFILE DUMPFILE TEMP TEMPORARY UNLOGGED";

/// Returns the request for a statement whose text is not known, because it was prepared before the fault
/// began.
pub(super) fn prepared() -> Request {
    Request::new(Protocol::Sql, "EXECUTE", "", Purpose::Unknown)
}

/// Returns the request for a statement that cannot be read.
pub(super) fn unreadable() -> Request {
    Request::new(Protocol::Sql, "QUERY", "", Purpose::Unknown)
}

/// Returns a request for each statement. `is_cut` is whether the text goes on.
pub(super) fn statements(dialect: Dialect, text: &[u8], is_cut: bool) -> Vec<Request> {
    let text = String::from_utf8_lossy(text);
    let tokens = tokenize(dialect, &text);

    let mut requests = Vec::new();
    let mut rest = &tokens.list[..];
    let mut is_ambiguous = false;
    while !rest.is_empty() {
        let (statement, later) = rest.split_at(end_of_statement(rest));
        let trusted = if is_ambiguous {
            0
        } else {
            statement.iter().take_while(|token| **token != Token::Text { depends_on_mode: true }).count()
        };
        is_ambiguous |= trusted < statement.len();

        if !statement.is_empty() {
            requests.push(request(statement, &statement[..trusted]));
        }
        rest = later.get(1..).unwrap_or_default();
    }

    // What was not read may be a write.
    if is_cut || !tokens.is_complete {
        match requests.last_mut() {
            Some(last) if last.purpose == Purpose::Write => {}
            Some(last) => last.purpose = Purpose::Unknown,
            None => requests.push(unreadable()),
        }
    }
    requests
}

fn keyword<'t>(token: &Token<'t>) -> &'t str {
    match token {
        Token::Word(word) => word,
        _ => "",
    }
}

fn is(token: Option<&Token>, words: &str) -> bool {
    token.is_some_and(|token| is_among(words, keyword(token)))
}

/// Returns the places of the tokens that are not in parentheses.
fn outermost(tokens: &[Token]) -> impl Iterator<Item = usize> {
    let mut depth = 0_usize;
    (0..tokens.len()).filter(move |place| {
        match tokens[*place] {
            Token::Symbol('(') => depth += 1,
            Token::Symbol(')') => depth = depth.saturating_sub(1),
            _ => {}
        }
        depth == 0
    })
}

/// Returns the number of tokens in the first statement. The statements in the body of a routine are part of
/// it.
fn end_of_statement(tokens: &[Token]) -> usize {
    let end = outermost(tokens).find(|place| tokens[*place] == Token::Symbol(';')).unwrap_or(tokens.len());
    let has_body = is(tokens.first(), "CREATE") && tokens[..end].iter().any(|token| is(Some(token), "BEGIN"));
    let is_block = is(tokens.first(), "BEGIN") && is(tokens.get(1), "NOT");
    if has_body || is_block { tokens.len() } else { end }
}

/// `trusted` is the beginning of the statement that certainly has no values among its words.
fn request(statement: &[Token], trusted: &[Token]) -> Request {
    let verb = statement.iter().find(|token| **token != Token::Symbol('(')).map_or("", keyword);
    match purpose(verb, statement) {
        Some(purpose) => Request::new(Protocol::Sql, verb, &table(trusted), purpose),
        None if is_among("EXECUTE", verb) => prepared(),
        None => unreadable(),
    }
}

/// Returns what a statement with this first word is for; `None` if the word does not show that.
fn purpose(verb: &str, statement: &[Token]) -> Option<Purpose> {
    let second = statement.get(1);
    let is_of_session = (is_among("SELECT", verb) && matches!(statement, [_, Token::Number]))
        || is_among(OF_SESSIONS, verb)
        || (is_among("SET", verb) && is(second, DRIVER_SETTINGS))
        || (is_among("PREPARE", verb) && !is(second, "TRANSACTION"));
    if is_of_session {
        return Some(Purpose::Session);
    }

    // These writes begin like reads.
    let hides_write = (is_among("WITH EXPLAIN SET", verb) && has_change(statement))
        || (is_among("SELECT", verb) && has_outermost(statement, "INTO"))
        || (is_among("BEGIN", verb) && is(second, "NOT"));
    if hides_write {
        Some(Purpose::Write)
    } else if is_among(READS, verb) || (is_among("COPY", verb) && has_outermost(statement, "STDOUT")) {
        Some(Purpose::Read)
    } else if is_among(WRITES, verb) {
        Some(Purpose::Write)
    } else {
        None
    }
}

/// Returns whether a statement has one of these words outside parentheses.
fn has_outermost(statement: &[Token], words: &str) -> bool {
    outermost(statement).any(|place| is(statement.get(place), words))
}

/// Returns whether a statement contains one that changes rows. In `FOR UPDATE` and `FOR NO KEY UPDATE`, the
/// word only locks.
fn has_change(statement: &[Token]) -> bool {
    statement
        .windows(2)
        .any(|pair| is(pair.get(1), "INSERT UPDATE DELETE MERGE") && !is(pair.first(), "FOR KEY"))
}

/// Returns whether the name of a table follows the token at this place.
fn precedes_table(tokens: &[Token], place: usize) -> bool {
    if place == 0 {
        return is(tokens.first(), "UPDATE COPY TRUNCATE");
    }
    is(tokens.get(place), "INTO FROM") && !is(tokens.get(place - 1), "DISTINCT")
}

/// Returns the name of the first table, with its schema.
fn table(tokens: &[Token]) -> String {
    let Some(place) = outermost(tokens).find(|place| precedes_table(tokens, *place)) else {
        return String::new();
    };
    let after = &tokens[place + 1..];

    let mut parts = Vec::new();
    let mut rest = after.iter().skip_while(|token| is(Some(token), MODIFIERS));
    while let Some(Token::Word(word) | Token::QuotedName(word)) = rest.next() {
        parts.push(*word);
        if rest.next() != Some(&Token::Symbol('.')) {
            break;
        }
    }
    parts.join(".")
}

#[cfg(test)]
mod tests {
    use super::*;
    use history::Rng;

    fn named(dialect: Dialect, text: &str) -> String {
        let mark = |it: &Request| match it.purpose {
            Purpose::Session => format!("({it})"),
            Purpose::Read => it.to_string(),
            Purpose::Write => format!("{it}!"),
            Purpose::Unknown => format!("{it}?"),
        };
        statements(dialect, text.as_bytes(), false).iter().map(mark).collect::<Vec<_>>().join(", ")
    }

    #[test]
    fn statements_of_postgres_are_named_through_comments_and_quotes() {
        for (text, expected) in [
            ("begin; insert into t(a) values ('x; drop from secret');COMMIT", "BEGIN, INSERT t!, COMMIT!"),
            ("-- name: Pay :exec; from secret\nINSERT INTO pay VALUES (1)", "INSERT pay!"),
            ("/* a /* b */ ; delete from secret */ UPDATE ONLY s.\"T 1\" SET a = 1", "UPDATE s.T 1!"),
            (r"SELECT E'it\'s; delete from secret' FROM t", "SELECT t"),
            ("SELECT $x$ $$; delete from secret $x$, $$;$$ FROM t FOR UPDATE", "SELECT t"),
            ("SELECT extract(year FROM d), a IS DISTINCT FROM true FROM t", "SELECT t"),
            ("WITH d AS (DELETE FROM a RETURNING *) INSERT INTO b TABLE d", "WITH b!"),
            ("WITH d AS (SELECT 1 FROM a FOR UPDATE) TABLE d; (SELECT 2) UNION (SELECT 3)", "WITH, SELECT"),
            ("CREATE FUNCTION f() RETURNS int BEGIN ATOMIC SELECT 1; SELECT 2; END", "CREATE!"),
            ("COPY t FROM STDIN; COPY t TO STDOUT; TRUNCATE TABLE t", "COPY t!, COPY t, TRUNCATE t!"),
            ("PREPARE p AS DELETE FROM t; EXECUTE p; SELECT 1", "(PREPARE t), EXECUTE?, (SELECT)"),
            ("SELECT 'open; delete from secret", "SELECT?"),
            ("secret; ;", "QUERY?"),
            ("-- ping", ""),
        ] {
            assert_eq!(named(Dialect::Postgres, text), expected, "{text}");
        }
    }

    #[test]
    fn statements_of_mysql_are_named_through_comments_and_quotes() {
        for (text, expected) in [
            (
                "# it's; from secret\nINSERT IGNORE INTO `a;b` VALUES (\"x; delete from secret\")",
                "INSERT a;b!",
            ),
            (r"UPDATE t SET a = 'it\'s; delete from secret'; COMMIT", "UPDATE t!, COMMIT!"),
            ("SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; DELETE FROM t", "(SET), DELETE t!"),
            ("SET NAMES utf8mb4; SET AUTOCOMMIT = 0; SET @a = 1", "(SET), (SET), SET"),
            ("SELECT a FROM t INTO OUTFILE 'secret'", "SELECT t!"),
            (
                "/*!40101 SET NAMES utf8 */; SELECT 1--1 FROM t; /* /* */ DELETE FROM u",
                "(SET), SELECT t, DELETE u!",
            ),
        ] {
            assert_eq!(named(Dialect::MySql, text), expected, "{text}");
        }
    }

    #[test]
    fn no_word_of_a_value_is_named_whatever_the_server_does_with_backslashes() {
        let pieces =
            ["'", "\\", "\"", ";", " from secret ", " secret ", "$$", "--", "/*", "*/", "\n", "#", "é", "`"];
        let mut rng = Rng::new(1);
        for _ in 0..tiers::scaled(2_000, 200_000) {
            let escapes = rng.coin(0.5);
            let mut value = || {
                let text: String = (0..rng.below(7)).map(|_| *rng.pick(&pieces).unwrap()).collect();
                if escapes {
                    text.replace('\\', "\\\\").replace('\'', "\\'")
                } else {
                    text.replace('\'', "''")
                }
            };
            let text =
                format!("SELECT '{}', '{}' FROM t; INSERT INTO u VALUES ('{}')", value(), value(), value());

            for dialect in [Dialect::Postgres, Dialect::MySql] {
                assert!(!named(dialect, &text).to_lowercase().contains("secret"), "{text}");
            }
        }
    }
}
