//! The usual names of fields, outcomes and functions: what a [`Mapping`](super::Mapping) is guessed from.
//!
//! The lists cover Jepsen, Porcupine and OpenTelemetry, and common words. Case and punctuation do not matter.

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
}

impl Role {
    /// All roles, in the order in which they choose their fields.
    pub const ALL: [Role; 15] = {
        use Role::*;
        [
            Type, Function, Process, Key, Value, From, To, Result, Found, Error, Start, End, Duration, Time,
            Index,
        ]
    };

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
                 invoked invokedat invocation startts"
            }
            Role::End => {
                "end endtime endtimeunixnano endedat ended finish finishtime finished finishedat return returntime \
                 returnedat complete completetime completed completedat responsetime response endts"
            }
            Role::Duration => "duration latency elapsed took dur",
            Role::Time => "time timestamp ts at t",
            Role::Index => "index",
        }
    }
}

/// Fields of Jepsen that keep their name and their meaning.
pub(super) const KEPT_FIELDS: [&str; 7] =
    ["final?", "start-ts", "commit-ts", "lease-ms", "rebalance-log", "rebalance_log", "logged-at"];

/// Returns a name in lower case and without punctuation.
pub(super) fn plain(name: &str) -> String {
    name.chars().filter(|c| c.is_alphanumeric()).flat_map(char::to_lowercase).collect()
}

fn position(words: &str, word: &str) -> Option<usize> {
    words.split(' ').position(|other| other == word)
}

/// Splits a text before a unit of time at its end. Returns the first part and the unit in nanoseconds.
pub(super) fn split_unit(text: &str) -> Option<(&str, i128)> {
    let units = [
        "nanoseconds nanos nano ns",
        "microseconds micros us µs",
        "milliseconds millis ms",
        "seconds secs sec s",
    ];
    let mut names = (0..)
        .zip(units)
        .flat_map(|(power, names)| names.split(' ').map(move |name| (name, 1000_i128.pow(power))));
    names.find_map(|(name, unit)| Some((text.strip_suffix(name)?, unit)))
}

/// Whether programs write this word for null.
pub(super) fn means_null(word: &str) -> bool {
    word == "-" || position("nil null none undefined na", &plain(word)).is_some()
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
    let find = |role: Role| {
        let (last, two) = (parts.last()?, parts[parts.len().saturating_sub(2)..].concat());
        let is_time = matches!(role, Role::Start | Role::End | Role::Duration | Role::Time);
        // `start_ms` and `t_start`.
        let bare = split_unit(last).map_or(last.as_str(), |(bare, _)| bare);
        let others = [Some(bare), bare.strip_prefix('t'), bare.strip_prefix("ts"), bare.strip_prefix("time")];
        let mut names =
            [two.as_str(), last].into_iter().chain(others.into_iter().flatten().filter(|_| is_time));
        names.find_map(|name| position(role.usual_names(), name))
    };
    let found = match role {
        _ if KEPT_FIELDS.contains(&path) => None,
        Role::Result if in_result => find(Role::Value).or_else(|| find(Role::Result)),
        Role::Type | Role::Found | Role::Error => find(role),
        _ if in_result => None,
        _ => find(role),
    };
    found.map(|position| position * 8 + parts.len() - 1)
}

/// Whether a field describes where or how an operation ran, and so cannot change its meaning.
pub(super) fn is_incidental(path: &str) -> bool {
    let words = "node nodeid server host hostname replica endpoint peer leader latency latencyms duration durationms \
                 elapsed level logger traceid spanid parentspanid parentid kind debug metadata revision version term";
    let is_listed = |part: &str| position(words, &plain(part)).is_some();
    path.split('.').any(is_listed) || path.starts_with("resource.")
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
    /// The call did not succeed. That is a failure if it is conditional, and otherwise leaves its effect unknown.
    Refused,
    /// The record is no part of an operation.
    Ignore,
}

/// Returns the meaning of a type. Only words that say "certainly not done" are failures.
pub(super) fn kind(word: &str) -> Option<Kind> {
    let kinds = [
        (Kind::Invoke, "invoke invoked invocation call start begin request"),
        (Kind::Ok, "ok success succeeded committed true statuscodeok"),
        (Kind::Fail, "fail abort aborted rejected"),
        (Kind::Info, "info unknown indeterminate timeout timedout error err statuscodeerror"),
        (Kind::Return, "return response complete completed completion end done unset statuscodeunset"),
        (Kind::Refused, "false failed failure"),
    ];
    let word = plain(word);
    kinds.into_iter().find(|(_, words)| position(words, &word).is_some()).map(|(kind, _)| kind)
}

/// The functions of Jepsen, each followed by other names for it.
const FUNCTIONS: &str = "read r load,write w set store,cas compareandset compareandswap,get,put,append,delete del,\
    txn transaction,add,remove,contains,inc incr,increment,dec decr,decrement,enqueue enq,dequeue deq,drain,acquire,release,\
    lock,unlock,transfer,generate,broadcast,insert,send,poll,assign,subscribe,publish,fetch,next-message,read-init,echo,watch,\
    guarded,leader,ledger,crash,debug-topic-partitions,topology";

/// Returns the function of Jepsen that a name stands for: `READ`, `final-read` and `kv.Store/Read` are `read`.
pub(super) fn function(name: &str) -> Option<&'static str> {
    let name = plain(name.rsplit(['.', '/']).next()?);
    let name = name.strip_prefix("final").unwrap_or(&name);
    let mut functions = FUNCTIONS.split(',').map(|names| names.split(' '));
    functions.find(|names| names.clone().any(|other| plain(other) == name))?.next()
}

/// Whether the value of this function's completion is a result, and not a copy of its argument.
pub(super) fn has_result(function: &str) -> bool {
    let functions = "read read-init get txn send poll contains dequeue drain generate fetch next-message echo watch leader ledger";
    position(functions, function).is_some()
}

/// Whether this function takes nothing but the name of its object.
pub(super) fn has_no_argument(function: &str) -> bool {
    position("read read-init get dequeue drain generate fetch next-message", function).is_some()
}
