//! Conversations in each protocol, as the tamperer sees them.

use super::tamperer::{Segment, SegmentKind, Verdict};
use super::*;
use Turn::{Caller, Pause, Server};
use history::Rng;
use std::net::{Ipv4Addr, SocketAddrV4};
use std::time::Duration;

const CALLER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 1);
const SERVER: Ipv4Addr = Ipv4Addr::new(10, 0, 0, 2);
const PUT: &[u8] = b"PUT /a?secret HTTP/1.1\r\nContent-Length: 2\r\n\r\n";
const OK: &[u8] = b"HTTP/1.1 204 No Content\r\n\r\n";

#[derive(Debug, Clone)]
enum Turn {
    Caller(Vec<u8>),
    Server(Vec<u8>),
    /// A second passes, and the caller repeats its last segment.
    Pause,
}

fn caller(parts: &[&[u8]]) -> Turn {
    Caller(parts.concat())
}

fn server(parts: &[&[u8]]) -> Turn {
    Server(parts.concat())
}

fn rule(tampering: Tampering) -> Rule {
    let flows = [(CALLER, SERVER)].into();
    let filter = Filter::default();
    Rule {
        tampering,
        status: Status::default(),
        flows,
        port: Some(80),
        filter,
        nth: 1,
        share: (1000, 0),
        times: 1,
    }
}

fn writes() -> Rule {
    Rule { filter: Filter { only_writes: true, ..Filter::default() }, ..rule(Tampering::LoseReply) }
}

fn command(name: &str) -> Rule {
    Rule {
        filter: Filter { command: Some(name.to_owned()), ..Filter::default() },
        ..rule(Tampering::LoseReply)
    }
}

/// Plays the turns on a connection from this port, which is new if the port is even. Returns the verdict on
/// each.
fn play(tamperer: &mut Tamperer, port: u16, turns: &[Turn]) -> Vec<Verdict> {
    let caller = SocketAddrV4::new(CALLER, port);
    let server = SocketAddrV4::new(SERVER, 80);
    let mut positions = [u32::MAX - 9, 7];
    let mut now = Duration::ZERO;
    let mut last = Segment {
        caller,
        server,
        is_for_server: true,
        kind: SegmentKind::Other,
        position: positions[1],
        data: &[],
    };
    if port.is_multiple_of(2) {
        tamperer.decide(Segment { kind: SegmentKind::Connect, ..last }, now);
    }

    let mut verdicts = Vec::new();
    for turn in turns {
        let (Caller(data) | Server(data)) = turn else {
            now += Duration::from_secs(1);
            verdicts.push(tamperer.decide(last, now));
            continue;
        };
        let is_for_server = matches!(turn, Caller(_));
        let position = &mut positions[usize::from(is_for_server)];
        let segment = Segment { is_for_server, position: *position, data, ..last };
        *position = position.wrapping_add(data.len() as u32);
        last = if is_for_server { segment } else { last };
        verdicts.push(tamperer.decide(segment, now));
    }
    verdicts
}

fn described(hits: &[Hit]) -> String {
    let describe = |hit: &Hit| {
        let remark = hit.doubt.map(|it| format!(" ({it:?})")).or(hit.spared.map(|it| format!(" [{it:?}]")));
        format!("{}{}", hit.request.as_ref().unwrap(), remark.unwrap_or_default())
    };
    hits.iter().map(describe).collect::<Vec<_>>().join(", ")
}

/// Checks that a rule resets the connection at the last turn and no sooner, and what it reports.
#[track_caller]
fn loses_last(rule: Rule, port: u16, turns: &[Turn], expected: &str) {
    let mut tamperer = Tamperer::new(rule);
    let reset = play(&mut tamperer, port, turns).iter().position(|verdict| *verdict == Verdict::Reset);
    assert_eq!((reset, &*described(&tamperer.take_hits())), (Some(turns.len() - 1), expected));
}

/// The same on a new connection after a login, and on an open one.
#[track_caller]
fn loses_last_on_both(rule: &Rule, login: &[Turn], turns: &[Turn], expected: &str) {
    loses_last(rule.clone(), 2, &[login, turns].concat(), expected);
    loses_last(rule.clone(), 1, turns, expected);
}

fn pg(kind: u8, body: &str) -> Vec<u8> {
    [&[kind][..], &(body.len() as u32 + 4).to_be_bytes(), body.as_bytes()].concat()
}

fn pg_done(tag: &str) -> Turn {
    server(&[&pg(b'C', &format!("{tag}\0")), &pg(b'Z', "I")])
}

fn pg_execute(statement: &str) -> Vec<u8> {
    [pg(b'B', &format!("\0{statement}\0\0\0\0\0\0\0")), pg(b'E', "\0\0\0\0\0")].concat()
}

const SSL_REQUEST: &[u8] = b"\0\0\0\x08\x04\xd2\x16\x2f";

fn pg_login() -> Vec<Turn> {
    vec![
        caller(&[SSL_REQUEST]),
        server(&[b"N"]),
        caller(&[b"\0\0\0\x10\0\x03\0\0user\0a\0\0"]),
        server(&[&pg(b'R', "\0\0\0\x03")]),
        caller(&[&pg(b'p', "secret\0")]),
        server(&[&pg(b'R', "\0\0\0\0"), &pg(b'S', "a\0b\0"), &pg(b'Z', "I")]),
    ]
}

fn pg_prepared() -> Vec<Turn> {
    vec![
        caller(&[&pg(b'P', "s\0/* from secret */ INSERT INTO t VALUES ($1)\0\0\0"), &pg(b'H', "")]),
        server(&[&pg(b'1', "")]),
        caller(&[&pg(b'Q', ";\0")]),
        server(&[&pg(b'I', ""), &pg(b'Z', "I")]),
        caller(&[&pg_execute("s"), &pg(b'S', "")]),
        server(&[&pg(b'2', ""), &pg(b'N', "a notice"), &pg(b'C', "INSERT 0 1\0")]),
        server(&[&pg(b'Z', "I")]),
    ]
}

#[test]
fn postgres_loses_the_reply_to_an_execution_and_not_to_a_login_a_parse_or_a_ping() {
    for rule in [rule(Tampering::LoseReply), writes(), command("insert")] {
        loses_last_on_both(&rule, &pg_login(), &pg_prepared(), "INSERT t");
    }
}

#[test]
fn a_ping_in_sql_does_not_count_among_the_statements_with_its_word() {
    let turns = ["SELECT 1\0", "SELECT a FROM t\0"].map(|text| [Caller(pg(b'Q', text)), pg_done("SELECT 1")]);
    loses_last(command("select"), 1, &turns.concat(), "SELECT t");
}

#[test]
fn postgres_loses_the_end_of_a_copy() {
    let text = "COPY t FROM STDIN\0";
    let sync = pg(b'S', "");
    let extended = [pg(b'P', &format!("\0{text}\0\0")), pg_execute(""), sync.clone()].concat();
    for (begin, end) in [(pg(b'Q', text), Vec::new()), (extended, sync)] {
        let turns = [
            Caller(begin),
            server(&[&pg(b'G', "\0\0\0")]),
            caller(&[&pg(b'd', "secret\n"), &pg(b'c', ""), &end]),
            pg_done("COPY 1"),
        ];
        loses_last_on_both(&writes(), &pg_login(), &turns, "COPY t");
    }
}

#[test]
fn what_postgres_refuses_or_only_reads_leaves_its_turn_to_the_next_write() {
    let turns = [
        caller(&[&pg(b'Q', "DELETE FROM t\0")]),
        server(&[&pg(b'E', "no such table"), &pg(b'Z', "E")]),
        caller(&[&pg(b'Q', "COMMIT\0")]),
        pg_done("ROLLBACK"),
        caller(&[&pg_execute("earlier"), &pg(b'S', "")]),
        pg_done("SELECT 1"),
        caller(&[&pg_execute("another"), &pg(b'S', "")]),
        pg_done("UPDATE 1"),
    ];
    loses_last_on_both(&writes(), &pg_login(), &turns, "DELETE t [Refused], COMMIT [Refused], EXECUTE");
}

#[test]
fn a_statement_that_postgres_has_not_committed_is_doubtful() {
    let turns = [caller(&[&pg_execute("s"), &pg(b'H', "")]), server(&[&pg(b'C', "INSERT 0 1\0")])];
    loses_last_on_both(&writes(), &pg_login(), &turns, "EXECUTE (Uncommitted)");
}

#[test]
fn a_rollback_ends_a_transaction_of_postgres_before_the_next_sync() {
    for (text, tag, expected) in
        [("SAVEPOINT a", "SAVEPOINT\0", "EXECUTE"), ("ROLLBACK", "ROLLBACK\0", "EXECUTE (Uncommitted)")]
    {
        let turns = [
            caller(&[&pg(b'Q', "BEGIN\0")]),
            server(&[&pg(b'C', "BEGIN\0"), &pg(b'Z', "T")]),
            caller(&[&pg(b'P', &format!("\0{text}\0\0\0")), &pg_execute(""), &pg(b'H', "")]),
            server(&[&pg(b'C', tag)]),
            caller(&[&pg_execute("s"), &pg(b'H', "")]),
            server(&[&pg(b'C', "INSERT 0 1\0")]),
        ];
        loses_last_on_both(&writes(), &pg_login(), &turns, expected);
    }
}

#[test]
fn a_batch_for_postgres_loses_its_reply_only_after_its_commit() {
    let batch = [
        caller(&[&pg_execute("s"), &pg_execute("s")]),
        server(&[&pg(b'C', "INSERT 0 1\0")]),
        caller(&[&pg(b'S', "")]),
        pg_done("INSERT 0 1"),
    ];
    loses_last(writes(), 2, &[&pg_login()[..], &pg_prepared()[..2], &batch].concat(), "INSERT t");
}

fn my(sequence: u8, body: &[u8]) -> Vec<u8> {
    [&(body.len() as u32).to_le_bytes()[..3], &[sequence], body].concat()
}

fn my_ok(sequence: u8, status: u8) -> Vec<u8> {
    my(sequence, &[0, 1, 0, status, 0, 0, 0])
}

fn my_login() -> Vec<Turn> {
    vec![
        server(&[&my(0, b"\x0a11.4.2\0salt")]),
        caller(&[&my(1, &[0x0d; 60])]),
        server(&[&my(2, b"\xfeplugin\0")]),
        caller(&[&my(3, b"\x03secret")]),
        server(&[&my_ok(4, 2)]),
    ]
}

fn my_prepared() -> Vec<Turn> {
    vec![
        caller(&[&my(0, b"\x03SET NAMES utf8mb4")]),
        server(&[&my_ok(1, 2)]),
        caller(&[&my(0, b"\x0e")]),
        server(&[&my_ok(1, 2)]),
        caller(&[&my(0, b"\x16UPDATE t SET a = ?")]),
        server(&[&my(1, b"\0\x07\0\0\0\0\0\x01\0\0\0\0"), &my(2, b"\x03def"), &my(3, b"\xfe\0\0\x02\0")]),
        caller(&[&my(0, b"\x17\x07\0\0\0secret")]),
        server(&[&my_ok(1, 2)]),
    ]
}

#[test]
fn mysql_loses_the_reply_to_an_execution_and_not_to_a_login_a_preparation_or_a_ping() {
    loses_last_on_both(&rule(Tampering::LoseReply), &my_login(), &my_prepared(), "UPDATE t");
}

#[test]
fn mysql_loses_the_last_result_of_a_call_and_the_end_of_an_upload() {
    let eof = |sequence| my(sequence, b"\xfe\0\0\x0a\0");
    for rows in
        [[eof(3), my(4, b"\0row"), eof(5)].concat(), [my(3, b"\0row"), my(4, b"\xfe\0\0\x0a\0\0\0")].concat()]
    {
        let turns = [
            caller(&[&my(0, b"\x03\0\x01CALL pay()")]),
            server(&[&my(1, b"\x01"), &my(2, b"\x03def"), &rows]),
            server(&[&my_ok(6, 2)]),
        ];
        loses_last_on_both(&writes(), &my_login(), &turns, "CALL");
    }

    let turns = [
        caller(&[&my(0, b"\x03LOAD DATA LOCAL INFILE 'secret' INTO TABLE t")]),
        server(&[&my(1, b"\xfbsecret")]),
        caller(&[&my(255, b"a"), &my(0, b"\x03DELETE FROM secret"), &my(1, b"")]),
        server(&[&my_ok(2, 2)]),
    ];
    loses_last_on_both(&Rule { times: 9, ..writes() }, &my_login(), &turns, "LOAD t");
}

fn resp(words: &str) -> Vec<u8> {
    let strings: String = words.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{strings}", words.split(' ').count()).into_bytes()
}

fn redis_transaction() -> Vec<Turn> {
    vec![
        caller(&[&resp("HELLO 3 AUTH a secret"), &resp("CLIENT SETINFO lib-name x"), &resp("PING")]),
        server(&[b"%1\r\n$1\r\na\r\n*0\r\n-ERR unknown\r\n+PONG\r\n"]),
        caller(&[&resp("EVALSHA 1f 0")]),
        server(&[b"-NOSCRIPT\r\n"]),
        caller(&[&resp("MULTI"), &resp("set a *1\r\n$6\r\nSECRET")]),
        server(&[b"+OK\r\n+QUEUED\r\n"]),
        caller(&[&resp("EXEC")]),
        server(&[b">2\r\n$10\r\ninvalidate\r\n_\r\n"]),
        server(&[b"*1\r\n+OK\r\n"]),
    ]
}

#[test]
fn redis_loses_the_reply_that_shows_the_execution() {
    loses_last(writes(), 2, &redis_transaction(), "EVALSHA [Refused], SET");
    loses_last(rule(Tampering::LoseReply), 2, &redis_transaction()[..6], "EVALSHA [Refused], MULTI");
    loses_last(command("ping"), 2, &redis_transaction()[..2], "PING");

    let pipeline = [caller(&[&resp("GET a"), &resp("INCR b")]), server(&[b"$-1\r\n"]), server(&[b":1\r\n"])];
    loses_last_on_both(&writes(), &[], &pipeline, "INCR");
}

#[test]
fn a_reply_is_doubtful_if_requests_overlap_on_a_connection_that_was_open() {
    let turns = [caller(&[&resp("INCR a")]), caller(&[&resp("INCR b")]), server(&[b":1\r\n"])];
    loses_last(writes(), 1, &turns, "INCR (Overlap)");
    loses_last(writes(), 2, &turns, "INCR");
}

fn amqp(class: u8, method: u8, arguments: &[u8]) -> Vec<u8> {
    [&[1, 0, 1, 0, 0, 0, 4 + arguments.len() as u8, 0, class, 0, method], arguments, &[0xce]].concat()
}

fn amqp_publication() -> Vec<Turn> {
    let heartbeat = b"\x08\0\0\0\0\0\0\xce";
    vec![
        caller(&[b"AMQP\0\0\x09\x01"]),
        server(&[&amqp(10, 10, b"")]),
        caller(&[&amqp(10, 11, b"secret"), &amqp(20, 10, b"\0"), &amqp(85, 10, b"\0")]),
        server(&[&amqp(20, 11, b""), &amqp(85, 11, b"")]),
        caller(&[heartbeat]),
        caller(&[&amqp(50, 10, b"\0\0\x01q\x10")]),
        caller(&[&amqp(60, 40, b"\0\0\0\x06secret\0"), b"\x03\0\x01\0\0\0\x01a\xce"]),
        server(&[heartbeat, &amqp(60, 60, b"a delivery")]),
        server(&[&amqp(60, 80, b"\0\0\0\0\0\0\0\x01\0")]),
    ]
}

#[test]
fn amqp_loses_a_confirmation_and_not_a_login_a_heartbeat_or_a_delivery() {
    let turns = amqp_publication();
    loses_last_on_both(&writes(), &turns[..4], &turns[4..], "QUEUE.DECLARE [Unanswered], BASIC.PUBLISH");
}

fn record(kind: u8, body: &[u8]) -> Vec<u8> {
    [&[kind, 3, 3][..], &(body.len() as u16).to_be_bytes(), body].concat()
}

fn sealed(length: usize) -> Vec<u8> {
    record(23, &vec![0xa5; length])
}

/// Returns the hellos of TLS 1.3 or 1.2, in which the caller offers these protocols.
fn hellos(protocols: &[u8], is_new: bool) -> Vec<Turn> {
    let hello = |kind: u8, middle: &[u8], extensions: &[u8]| {
        record(22, &[&[kind; 38][..], &[0], middle, &[0, extensions.len() as u8], extensions].concat())
    };
    let offer = [&[0, 16, 0, protocols.len() as u8 + 2, 0, protocols.len() as u8], protocols].concat();
    let answer = match is_new {
        true => [hello(2, b"\x13\x02\0", b"\0\x2b\0\x02\x03\x04"), record(20, b"\x01"), sealed(900)].concat(),
        false => hello(2, b"\xc0\x30\0", b""),
    };
    vec![Caller(hello(1, b"\0\x02\x13\x02\x01\0", &offer)), Server(answer)]
}

const HTTP: &[u8] = b"\x08http/1.1";

fn https() -> Vec<Turn> {
    let rest = [
        caller(&[&record(20, b"\x01"), &sealed(69), &sealed(150)]),
        server(&[&sealed(250)]),
        server(&[&sealed(250)]),
        Pause,
        server(&[&sealed(42)]),
        caller(&[&sealed(4_000)]),
        server(&[&sealed(250)]),
    ];
    [&hellos(HTTP, true)[..], &rest].concat()
}

#[test]
fn https_loses_the_response_and_not_the_handshake_a_ticket_or_100_continue() {
    loses_last(rule(Tampering::LoseReply), 2, &https(), "data in TLS");
    loses_last(writes(), 2, &https(), "data in TLS (MayBeRead)");
    let verdicts = play(&mut Tamperer::new(rule(Tampering::LoseReply)), 2, &https());
    assert_eq!((&verdicts[2], &verdicts[5]), (&Verdict::Shorten(80), &Verdict::Pass), "tickets come first");

    let with_certificate =
        [caller(&[&sealed(700), &sealed(96), &sealed(53)]), server(&[&sealed(900), &sealed(900)])];
    let finished = [record(20, b"\x01"), record(22, &[0; 40])].concat();
    let old = [Caller(finished.clone()), server(&[&record(22, &[4; 200]), &finished])];
    for (is_new, handshake) in [(true, with_certificate), (false, old)] {
        let turns =
            [&hellos(HTTP, is_new)[..], &handshake, &[Caller(sealed(150)), Server(sealed(90))]].concat();
        loses_last(rule(Tampering::LoseReply), 2, &turns, "data in TLS");
    }
}

#[test]
fn what_tls_or_an_unknown_protocol_hides_is_doubtful() {
    let lose = rule(Tampering::LoseReply);
    let exchange = [Caller(sealed(150)), Pause, Server(sealed(90))];
    let after = |handshake: &[Turn]| [handshake, &[Caller(sealed(69))], &exchange].concat();
    loses_last(lose.clone(), 2, &after(&hellos(HTTP, true)), "data in TLS (Ticket)");
    loses_last(lose.clone(), 2, &after(&hellos(b"\x02h2\x08http/1.1", true)), "data in TLS (Encrypted)");
    loses_last(lose.clone(), 1, &exchange, "data in TLS (Encrypted)");

    loses_last(lose.clone(), 2, &[caller(&[b"{}\n"]), server(&[b"{}\n"])], "data (UnknownProtocol)");
    let like_mysql = [caller(&[&my(0, b"\x03\x01\x02")]), server(&[&my(0, b"\0")])];
    loses_last(lose.clone(), 1, &like_mysql, "data (UnknownProtocol)");
    loses_last(lose, 2, &[caller(&[b"PUT a\r\n"]), server(&[b"OK\r\n"])], "PUT (UnknownProtocol)");
}

#[test]
fn the_login_of_a_database_is_left_alone_inside_tls() {
    let exchange = |ask, answer| vec![Caller(sealed(ask)), Server(sealed(answer))];
    let handshake = [hellos(b"", true), vec![Caller(sealed(69))]].concat();
    let postgres = [
        vec![caller(&[SSL_REQUEST]), server(&[b"S"])],
        handshake.clone(),
        exchange(60, 41),
        exchange(70, 110),
        exchange(120, 500),
    ];
    let mysql =
        [vec![my_login().remove(0), Caller(my(1, &[8; 32]))], handshake, exchange(200, 28), exchange(22, 28)];

    for login in [postgres.concat(), mysql.concat()] {
        loses_last(
            rule(Tampering::LoseReply),
            2,
            &[login, exchange(80, 40)].concat(),
            "data in TLS (Encrypted)",
        );
    }
}

fn http_pipeline() -> Vec<Turn> {
    vec![
        caller(&[b"POST /login HTTP/1.1\r\n\r\n"]),
        server(&[b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 2\r\n\r\nno"]),
        caller(&[b"HEAD / HTTP/1.1\r\n\r\nGET / HTTP/1.1\r\n\r\n", PUT]),
        server(&[b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nHTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n"]),
        server(&[b"1b\r\n", OK, b"\r\n0\r\n\r\n"]),
        server(&[b"HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 103 Early Hints\r\nLink: a\r\n\r\n"]),
        caller(&[b"ab"]),
        server(&[OK]),
    ]
}

#[test]
fn http_loses_the_final_response_to_the_chosen_request() {
    loses_last(writes(), 2, &http_pipeline(), "POST /login [Refused], PUT /a");
}

/// Returns a call of gRPC on this stream. Later ones than the first refer to its headers.
fn grpc_call(stream: u32) -> Vec<Turn> {
    use super::status::frame;
    let (preface, head, trailers): (&[u8], &[u8], &[u8]) = match stream {
        1 => (
            b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n",
            b"\x83\x44\x0b/Pay/Charge\x5f\x10application/grpc",
            b"\x40\x0bgrpc-status\x010",
        ),
        _ => (b"", b"\x83\xbf\xbe", b"\xbe"),
    };
    vec![
        caller(&[preface, &frame(1, 4, stream, head), &frame(0, 1, stream, b"secret")]),
        server(&[&frame(6, 0, 0, &[0; 8]), &frame(1, 4, stream, b"\x88")]),
        server(&[&frame(0, 0, stream, b"done")]),
        server(&[&frame(1, 1, stream, b""), &frame(9, 4, stream, trailers)]),
    ]
}

/// Returns what a fault hits that begins after the turns `before`, which a witness has seen.
fn hits_after(rule: Rule, before: &[Turn], turns: &[Turn]) -> String {
    let mut witness = Witness::default();
    let mut tamperer = None;
    let mut positions = [0, 0];
    let caller = SocketAddrV4::new(CALLER, 1);
    let server = SocketAddrV4::new(SERVER, 80);
    let first =
        Segment { caller, server, is_for_server: true, kind: SegmentKind::Connect, position: 0, data: &[] };
    witness.observe(first);

    for (place, turn) in before.iter().chain(turns).enumerate() {
        let (Caller(data) | Server(data), is_for_server) = (turn, matches!(turn, Caller(_))) else {
            continue;
        };
        let segment = Segment {
            is_for_server,
            kind: SegmentKind::Other,
            position: positions[usize::from(is_for_server)],
            data,
            ..first
        };
        positions[usize::from(is_for_server)] += data.len() as u32;
        match place < before.len() {
            true => witness.observe(segment),
            false => drop(
                tamperer
                    .get_or_insert_with(|| {
                        Tamperer::new(rule.clone()).knowing(Some(&witness), Failures::new())
                    })
                    .decide(segment, Duration::ZERO),
            ),
        }
    }
    described(&tamperer.unwrap().take_hits())
}

#[test]
fn grpc_loses_the_trailers_and_has_its_path_if_the_connection_was_followed() {
    let of_path =
        Rule { filter: Filter { path: Some("/Pay/*".to_owned()), ..Filter::default() }, ..writes() };
    loses_last(
        Rule { nth: 2, ..of_path.clone() },
        2,
        &[grpc_call(1), grpc_call(3)].concat(),
        "POST /Pay/Charge",
    );
    loses_last(writes(), 1, &grpc_call(3), "POST");
    assert_eq!(hits_after(of_path.clone(), &grpc_call(1), &grpc_call(3)), "POST /Pay/Charge");
    assert_eq!(hits_after(of_path, &[], &grpc_call(3)), "POST [Hidden]");
}

#[test]
fn a_statement_that_was_prepared_before_the_fault_is_known_by_its_sql() {
    for turns in &conversations()[..2] {
        let (before, execution) =
            turns.split_at(turns.iter().rposition(|it| matches!(it, Caller(_))).unwrap());
        let known = hits_after(writes(), before, execution);
        assert!(
            known == hits_after(writes(), &[], turns) && known != hits_after(writes(), &[], execution),
            "{known}"
        );
    }
}

fn conversations() -> [Vec<Turn>; 7] {
    let postgres = [pg_login(), pg_prepared()].concat();
    let mysql = [my_login(), my_prepared()].concat();
    [postgres, mysql, redis_transaction(), amqp_publication(), https(), http_pipeline(), grpc_call(1)]
}

#[test]
fn the_same_reply_is_lost_wherever_segments_end() {
    let mut rng = Rng::new(1);
    for turns in conversations().into_iter().filter(|turns| !turns.iter().any(|it| matches!(it, Pause))) {
        let mut whole = Tamperer::new(writes());
        play(&mut whole, 2, &turns);
        let expected = described(&whole.take_hits());

        for _ in 0..tiers::scaled(30, 3_000) {
            // The first segment shows the protocol.
            let mut pieces = vec![turns[0].clone()];
            for turn in &turns[1..] {
                let (Caller(data) | Server(data)) = turn else { continue };
                let side = if matches!(turn, Caller(_)) { Caller } else { Server };
                pieces.extend(data.chunks(1 + rng.below(20) as usize).map(|piece| side(piece.to_vec())));
            }
            let mut tamperer = Tamperer::new(writes());
            let reset = play(&mut tamperer, 2, &pieces).iter().position(|verdict| *verdict == Verdict::Reset);
            assert_eq!((reset, described(&tamperer.take_hits())), (Some(pieces.len() - 1), expected.clone()));
        }
    }
}

#[test]
fn damaged_conversations_give_short_requests_without_control_characters() {
    let conversations = conversations();
    let mut rng = Rng::new(1);
    for _ in 0..tiers::scaled(5_000, 500_000) {
        let mut turns = rng.pick(&conversations).unwrap().clone();
        turns.drain(..rng.below(3) as usize);
        for _ in 0..rng.below(4) {
            let place = rng.below(turns.len() as u64) as usize;
            let (Caller(data) | Server(data)) = &mut turns[place] else { continue };
            let place = rng.below(data.len() as u64) as usize;
            data[place] = rng.bits() as u8;
            data.truncate(1 + rng.below(3 * data.len() as u64) as usize);
        }

        let mut tamperer = Tamperer::new(rule(Tampering::List));
        play(&mut tamperer, rng.below(2) as u16, &turns);
        for request in tamperer.take_hits().into_iter().filter_map(|hit| hit.request) {
            assert!(request.verb.len() <= 32 && !request.to_string().contains(char::is_control), "{turns:?}");
        }
    }
}

#[test]
fn a_request_counts_once_although_it_has_parts_and_is_sent_again() {
    let mut tamperer = Tamperer::new(Rule { nth: 2, ..rule(Tampering::LoseReply) });
    let turns = [caller(&[PUT]), Pause, caller(&[b"ab"]), server(&[OK]), server(&[OK])];
    let resets = [1, 3, 5]
        .map(|port| play(&mut tamperer, port, &turns).into_iter().filter(|it| *it == Verdict::Reset).count());

    assert_eq!(resets, [0, 2, 0], "the first reset may be lost");
    assert_eq!(
        Vec::from_iter(tamperer.take_hits().iter().map(|hit| (hit.caller.port(), hit.number))),
        [(3, 2)]
    );
}

#[test]
fn a_list_shows_which_requests_have_the_same_content() {
    let mut tamperer = Tamperer::new(rule(Tampering::List));
    for body in [b"ab", b"cd", b"ab"] {
        play(&mut tamperer, 2, &[caller(&[PUT]), caller(&[body]), server(&[OK])]);
    }
    assert_eq!(Vec::from_iter(tamperer.take_hits().iter().map(|hit| hit.same_as)), [1, 2, 1].map(Some));
}

#[test]
fn a_copy_has_the_whole_request_and_is_not_copied_again() {
    let mut tamperer = Tamperer::new(Rule { times: 9, ..rule(Tampering::Copy) });
    play(&mut tamperer, 1, &[caller(&[PUT]), caller(&[b"ab"])]);
    let copy = tamperer.take_hits().remove(0).copy;
    assert_eq!(copy, [PUT, b"ab"].concat());

    play(&mut tamperer, 2, &[Caller(copy)]);
    assert_eq!(tamperer.take_hits(), []);
}

#[test]
fn the_body_of_a_request_that_gets_a_status_is_acknowledged() {
    let verdicts =
        play(&mut Tamperer::new(rule(Tampering::Status(503))), 1, &[caller(&[PUT]), caller(&[b"ab"])]);
    assert!(matches!(verdicts[..], [Verdict::Answer(..), Verdict::Absorb]), "{verdicts:?}");
}

#[test]
fn a_share_hits_rare_requests_about_as_often_as_frequent_ones() {
    let mut tamperer =
        Tamperer::new(Rule { share: (50, 1), times: u32::MAX, ..rule(Tampering::LoseRequest) });
    for port in 0..4_000 {
        let path = if port % 10 == 0 { "rare" } else { "usual" };
        play(&mut tamperer, port, &[Caller(format!("GET /{path}/{port} HTTP/1.1\r\n\r\n").into_bytes())]);
    }
    let (rare, usual): (Vec<Hit>, Vec<Hit>) =
        tamperer.take_hits().into_iter().partition(|hit| hit.caller.port() % 10 == 0);
    assert!(
        [&rare, &usual].iter().all(|hits| (70..130).contains(&hits.len())),
        "{} {}",
        rare.len(),
        usual.len()
    );
}

#[test]
fn closed_protocols_are_counted_in_bytes() {
    let filter = Filter { after_bytes: 40, ..Filter::default() };
    loses_last(
        Rule { filter, ..rule(Tampering::LoseRequest) },
        1,
        &[Caller(sealed(30)), Caller(sealed(30))],
        "data in TLS",
    );
}
