//! The usual names of fields, outcomes and functions: what a [`Mapping`](super::Mapping) is guessed from.
//!
//! The lists cover Jepsen, Porcupine and OpenTelemetry, and common words. Case and punctuation do not matter.
//!
//! A list of words is one string with spaces between the words. A *path* names a nested field, such as
//! `Input.Key`. A *plain* name is in lower case and has no punctuation, so that `client_id` and `ClientId`
//! both match `clientid`.

/// What a field says about an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Role {
    Type,
    Function,
    Process,
    Key,
    Value,
    /// The value that a compare-and-set expects, or the account from which a transfer takes.
    From,
    /// The value that a compare-and-set writes, or the account to which a transfer gives.
    To,
    Result,
    /// Whether a read found its key.
    Found,
    Error,
    Start,
    End,
    Duration,
    Time,
    Index,
    /// Whether a change that returned had its effect.
    Applied,
    /// The version of a register that an operation wrote or read.
    Version,
    /// The fencing token of an acquired lock.
    Token,
    /// The time for which a lock is acquired.
    Lease,
}

impl Role {
    /// All roles that any operation may have, in the order in which they choose their fields.
    pub const ALL: [Role; 15] = {
        use Role::*;
        [
            Type, Function, Process, Key, Value, From, To, Result, Found, Error, Start, End, Duration, Time,
            Index,
        ]
    };

    /// The roles that only some functions have. They choose their fields when the functions are known.
    pub const DETAILS: [Role; 4] = [Role::Applied, Role::Token, Role::Lease, Role::Version];

    /// The number of roles.
    pub const COUNT: usize = Role::ALL.len() + Role::DETAILS.len();

    /// Returns the name of the role in a mapping.
    pub fn name(self) -> &'static str {
        match self {
            Role::Function => "function",
            _ => self.usual_names().split(' ').next().unwrap_or_default(),
        }
    }

    /// Returns the name of the role's field in Jepsen, or else of the role.
    pub fn field(self) -> &'static str {
        self.usual_names().split(' ').next().unwrap_or_default()
    }

    /// Returns the names that fields of this role usually have, the most certain first.
    fn usual_names(self) -> &'static str {
        match self {
            Role::Type => {
                "type event eventtype phase kind outcome status statuscode state ok success succeeded result"
            }
            Role::Function => {
                "f function func fn op operation operationname optype opname method action command cmd name type kind"
            }
            Role::Process => {
                "process processid proc client clientid thread threadid worker workerid session sessionid actor pid tid"
            }
            Role::Key => "key k register object",
            Role::Value => "value val v amount delta element argument arg args input",
            Role::From => "from old oldvalue expected expectedvalue expect compare",
            Role::To => "to new newvalue",
            Role::Result => {
                "result output response reply returned returnvalue retval ret res out readvalue return"
            }
            Role::Found => "found exists",
            Role::Error => "error err exception errortype errormessage unknown indeterminate timedout",
            Role::Start => {
                "start starttime starttimeunixnano startedat started begin begintime call calltime invoke invoketime \
                 invoked invokedat invocation startts requesttime"
            }
            Role::End => {
                "end endtime endtimeunixnano endedat ended finish finishtime finished finishedat return returntime \
                 returnedat complete completetime completed completedat responsetime response endts"
            }
            Role::Duration => "duration latency elapsed took dur",
            Role::Time => "time timestamp ts at t",
            Role::Index => "index",
            Role::Applied => {
                "applied swapped exchanged acquired granted released written stored committed accepted success \
                 succeeded successful ok acked acknowledged matched updated modified changed rowsaffected affectedrows \
                 rowcount conflict rejected refused denied aborted failed mismatch"
            }
            Role::Version => "version modrevision modifyindex revision rev ver",
            Role::Token => "token fencingtoken fencetoken fence fencing fencingnumber",
            Role::Lease => "lease leasetime leaseduration leasettl ttl expiresin",
        }
    }
}

/// Fields of Jepsen that keep their name and their meaning.
pub(super) const KEPT_FIELDS: [&str; 8] = [
    "final?",
    "seek-to-beginning?",
    "seek-to-committed?",
    "start-ts",
    "commit-ts",
    "rebalance-log",
    "rebalance_log",
    "logged-at",
];

/// Returns a name in lower case and without punctuation.
pub(super) fn plain(name: &str) -> String {
    let mut plain = String::with_capacity(name.len());
    for letter in name.chars() {
        match letter {
            'a'..='z' | '0'..='9' => plain.push(letter),
            _ if letter.is_alphanumeric() => plain.extend(letter.to_lowercase()),
            _ => {}
        }
    }
    plain
}

/// Returns the index of `word` in a list of words that are separated by spaces.
fn position(words: &str, word: &str) -> Option<usize> {
    words.split(' ').position(|other| other == word)
}

/// Splits a text before a unit of time at its end. Returns the first part and the unit in nanoseconds.
pub(super) fn split_unit(text: &str) -> Option<(&str, i128)> {
    // This is a fast path: every unit name below ends in one of these letters.
    if !text.ends_with(['s', 'o', 'c']) {
        return None;
    }

    let units = [
        (1, "nanoseconds nanos nano ns"),
        (1_000, "microseconds micros us µs"),
        (1_000_000, "milliseconds millis ms"),
        (1_000_000_000, "seconds secs sec s"),
    ];
    for (nanoseconds, names) in units {
        if let Some(before) = names.split(' ').find_map(|name| text.strip_suffix(name)) {
            return Some((before, nanoseconds));
        }
    }
    None
}

/// Whether programs write this word for null.
pub(super) fn means_null(word: &str) -> bool {
    word == "-" || matches!(&*plain(word), "nil" | "null" | "none" | "undefined" | "na")
}

/// Whether programs write this word for an object that does not exist.
pub(super) fn means_absent(word: &str) -> bool {
    let plain = plain(word);
    means_null(word)
        || position("missing empty", &plain).is_some()
        || ["notfound", "nokey", "nosuchkey", "notexist"].iter().any(|part| plain.contains(part))
}

/// Returns the part of a text that makes it read like the message of an error.
pub(super) fn error_text(text: &str) -> Option<&'static str> {
    let lower = text.to_lowercase();
    let parts = "error,err,exception,timeout,timed out,deadline,fail,refused,reset,unavailable,unknown";
    parts.split(',').find(|part| lower.contains(part))
}

/// Returns how well the field with this path, such as `Input.Key`, fits a role: 0 is best, `None` not at all.
pub(super) fn rank(path: &str, role: Role) -> Option<usize> {
    let parts: Vec<String> = path.split('.').map(plain).collect();
    let in_result = parts.len() > 1 && position(Role::Result.usual_names(), &parts[0]).is_some();
    let sought = match role {
        _ if KEPT_FIELDS.contains(&path) => return None,
        // Inside a result, a field such as `value` is the result.
        Role::Result if in_result && position_of_path(&parts, Role::Value).is_some() => Role::Value,
        Role::Result | Role::Type | Role::Found | Role::Error => role,
        _ if Role::DETAILS.contains(&role) => role,
        Role::End if in_result && parts[1..] == ["time"] => role,
        _ if in_result => return None,
        _ => role,
    };
    // The position of the name ranks first, and the nesting depth breaks ties: the least nested field is
    // best. The factor 8 leaves room for paths of up to eight names.
    Some(position_of_path(&parts, sought)? * 8 + parts.len() - 1)
}

/// Returns the position of a field among the usual names of a role. `parts` are the plain names in its path.
fn position_of_path(parts: &[String], role: Role) -> Option<usize> {
    let last = parts.last()?;
    let last_two = parts[parts.len().saturating_sub(2)..].concat();
    let mut names = vec![last_two.as_str(), last];
    if matches!(role, Role::Start | Role::End | Role::Duration | Role::Time | Role::Lease) {
        // Names of times may have a unit or a prefix, as in `start_ms` and `t_start`.
        let bare = split_unit(last).map_or(last.as_str(), |(bare, _)| bare);
        names.push(bare);
        names.extend(["t", "ts", "time"].iter().filter_map(|prefix| bare.strip_prefix(prefix)));
    }
    if role == Role::Applied {
        names.push(bare_flag(last));
    }
    names.into_iter().find_map(|name| position(role.usual_names(), name))
}

/// Removes the prefix `is`, `was` or `cas` from the plain name of a flag: `wasapplied` becomes `applied`.
fn bare_flag(name: &str) -> &str {
    ["is", "was", "cas"].iter().find_map(|prefix| name.strip_prefix(prefix)).unwrap_or(name)
}

/// Whether the last name in a path is one of these.
fn is_named(names: &str, path: &str) -> bool {
    path.rsplit('.').next().is_some_and(|name| position(names, bare_flag(&plain(name))).is_some())
}

/// Whether one of the words in a path, such as `retryCount` or `trace_id`, is one of these.
fn has_word(words: &str, path: &str) -> bool {
    let mut spaced = String::new();
    let mut is_after_lower = false;
    for c in path.chars() {
        if is_after_lower && c.is_uppercase() {
            spaced.push(' ');
        }
        spaced.extend(c.to_lowercase());
        is_after_lower = c.is_lowercase();
    }
    spaced.split(|c: char| !c.is_alphanumeric()).any(|word| position(words, word).is_some())
}

/// Whether a field describes where or how an operation ran, and so cannot change its meaning.
pub(super) fn is_harmless(path: &str) -> bool {
    let words = "node nodes server host hostname replica endpoint peer leader coordinator addr address ip port region zone \
                 az dc datacenter rack pod latency duration elapsed rtt logger trace span correlation debug comment \
                 comments note notes remark remarks description attempt attempts retry retries retried cached slow \
                 sampled bytes thread";
    let names = "nodeid latencyms durationms level loglevel traceid spanid parentspanid parentid requestid reqid opid \
                 uid uuid kind metadata term run runid test";
    let is_described = has_word(words, path)
        || path.split('.').any(|part| position(names, &plain(part)).is_some())
        || path.starts_with("resource.");
    is_described && !limits_lifetime(path) && !has_word("consistency isolation", path)
}

/// Whether a field cannot name the object or the outcome of an operation.
pub(super) fn is_incidental(path: &str) -> bool {
    is_harmless(path)
        || limits_lifetime(path)
        || [Role::Version, Role::Token].iter().any(|role| rank(path, *role).is_some())
}

/// Whether a flag of this name is true if its operation had no effect.
pub(super) fn is_negative_flag(path: &str) -> bool {
    is_named("conflict rejected refused denied aborted failed mismatch", path)
}

/// Whether a flag of this name certainly reports the effect of a change. Other flags may describe the
/// response, or distinguish an update from an insert.
pub(super) fn is_flag_of_effect(path: &str) -> bool {
    is_named("applied swapped written stored committed accepted rejected aborted", path)
}

/// Whether a word in the answer to a change may say that it had no effect.
pub(super) fn may_deny(word: &str) -> bool {
    let words = "no not conflict mismatch rejected denied aborted busy held locked exists stale lost noop skipped unchanged \
                 rollback";
    error_text(word).is_some() || has_word(words, word)
}

/// Whether a field of this name usually holds the name of an object, or a part of it.
pub(super) fn names_object(path: &str) -> bool {
    let names = "bucket table namespace tenant db database keyspace collection queue topic resource path name item \
                 doc document objectid keyname";
    is_named(names, path) && !is_harmless(path)
}

/// Whether a field of this name holds the name of the lock in a call on one.
pub(super) fn names_lock(path: &str) -> bool {
    is_named("lock lockname lockkey mutex resource key", path)
}

/// Whether a field of this name usually holds a number that only rises.
pub(super) fn is_counter(path: &str) -> bool {
    let words = "token fence fencing epoch generation gen sequence seq seqno sequencer serial ticket grant version \
                 revision rev zxid czxid txid";
    has_word(words, path)
}

/// Whether a field of this name says when a value or a lock expires.
pub(super) fn limits_lifetime(path: &str) -> bool {
    has_word("ttl lease expire expires expiry expiration", path) || rank(path, Role::Lease).is_some()
}

/// Whether a field of this name may weaken what a call promises, or add a condition to it.
pub(super) fn qualifies_call(path: &str) -> bool {
    let names = "mode lockmode readmode stale staleok allowstale staleness maxstaleness asof snapshot readconcern \
                 readpreference shared permits nx xx ifabsent ifnotexists ifexists ifmatch ifversion expectedversion \
                 prevversion condition dryrun priority delay";
    is_named(names, path) || has_word("consistency isolation", path)
}

/// Whether this value of a field such as `consistency` or `ttl` leaves the usual guarantee of a call intact.
pub(super) fn is_strict(word: &str) -> bool {
    let words = "false no f 0 none linearizable strong strict strictserializable serializable serial quorum majority all \
                 exclusive default normal";
    word == "-1" || position(words, &plain(word)).is_some()
}

/// Whether a cell names a row of totals.
pub(super) fn is_total(cell: &str) -> bool {
    has_word(
        "total totals subtotal sum summe gesamt gesamtergebnis somme totale average avg mean median count min max all",
        cell,
    )
}

/// Returns the warning that names the fields which were not read.
pub(super) fn unread_warning(names: &[String]) -> String {
    let ignore: Vec<String> = names.iter().map(|name| format!("ignore={name}")).collect();
    format!(
        "not read: the {} {}; if that matters, add --map ROLE=FIELD with a role such as key, applied, version, token or \
         lease, or else {}",
        if names.len() == 1 { "field" } else { "fields" },
        names.join(", "),
        super::mapping::option(&ignore)
    )
}

/// What the type of a record says.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Invoke,
    Ok,
    Fail,
    Info,
    /// The call ended; its error and its result say how.
    Return,
    /// The call did not succeed. That is a failure if it is conditional, and otherwise leaves its effect
    /// unknown.
    Refused,
    /// The record is no part of an operation.
    Ignore,
}

/// Returns the meaning of a type. Only words that say "certainly not done" are failures.
pub(super) fn kind(word: &str) -> Option<Kind> {
    // Most results are numbers.
    if let [b'0'..=b'9', ..] = word.as_bytes() {
        return None;
    }

    Some(match plain(word).as_bytes() {
        b"invoke" | b"invoked" | b"invocation" | b"call" | b"start" | b"begin" | b"request" => Kind::Invoke,
        b"ok" | b"success" | b"succeeded" | b"committed" | b"true" | b"statuscodeok" => Kind::Ok,
        b"fail" | b"abort" | b"aborted" | b"rejected" => Kind::Fail,
        b"info" | b"unknown" | b"indeterminate" | b"timeout" | b"timedout" => Kind::Info,
        b"error" | b"err" | b"statuscodeerror" => Kind::Info,
        b"return" | b"response" | b"complete" | b"completed" | b"completion" | b"end" | b"done" => {
            Kind::Return
        }
        b"unset" | b"statuscodeunset" => Kind::Return,
        b"false" | b"failed" | b"failure" => Kind::Refused,
        _ => return None,
    })
}

/// The functions of Jepsen, each followed by other names for it.
const FUNCTIONS: &str = "read r load,write w set store,cas compareandset compareandswap,get,put,append,delete del,\
    txn transaction,add,remove,contains,inc incr,increment,dec decr,decrement,enqueue enq,dequeue deq,drain,acquire,release,\
    lock,unlock,transfer,generate,broadcast,insert,send,poll,assign,subscribe,publish,fetch,next-message,read-init,echo,watch,\
    guarded,leader,ledger,crash,debug-topic-partitions,topology";

/// Returns the function of Jepsen that a name stands for: `READ`, `final-read` and `kv.Store/Read` are
/// `read`.
pub(super) fn function(name: &str) -> Option<&'static str> {
    let name = plain(name.rsplit(['.', '/']).next()?);
    let name = name.strip_prefix("final").unwrap_or(&name);
    let mut functions = FUNCTIONS.split(',').map(|names| names.split(' '));
    functions.find(|names| names.clone().any(|other| plain(other) == name))?.next()
}

/// Whether the value of this function's completion is a result, and not a copy of its argument.
pub(super) fn has_result(function: &str) -> bool {
    has_no_argument(function)
        || matches!(
            function.as_bytes(),
            b"txn" | b"send" | b"poll" | b"contains" | b"echo" | b"watch" | b"leader" | b"ledger"
        )
}

/// Whether this function acquires or releases a lock.
pub(super) fn is_of_lock(function: &str) -> bool {
    matches!(function, "acquire" | "lock" | "release" | "unlock")
}

/// Whether this function may be one of a register.
pub(super) fn is_of_register(function: &str) -> bool {
    matches!(function, "read" | "get" | "write" | "put" | "cas" | "delete")
}

/// Whether it is normal for this function to return without having its effect.
pub(super) fn is_conditional(function: &str) -> bool {
    is_of_lock(function) || function == "cas"
}

/// Whether this function takes nothing but the name of its object.
pub(super) fn has_no_argument(function: &str) -> bool {
    matches!(
        function.as_bytes(),
        b"read" | b"read-init" | b"get" | b"dequeue" | b"drain" | b"generate" | b"fetch" | b"next-message"
    )
}
