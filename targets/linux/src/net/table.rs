//! An nftables table: how it is created, changed and read.
//!
//! It belongs to the socket that created it. When the socket is closed, for example because its process ends,
//! the kernel removes the table with everything in it.
//!
//! The requests are netlink messages, so the program `nft` is not needed. A rule is a list of expressions for
//! the kernel's virtual machine: one loads a part of the packet into a register, the next compares the
//! register, and the last gives a verdict. Messages consist of numbered attributes from
//! `linux/netfilter/nf_tables.h`.

use super::message::{ACKNOWLEDGE, CREATE, CREATE_NEW, DUMP, Message, attribute, attributes};
use super::netlink::{NetError, Socket};

/// The address family of an nftables table, which decides what packets it gets.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Family {
    /// IPv4 and IPv6 packets.
    Inet = 1,
    /// The frames of single network interfaces.
    Netdev = 5,
    /// The frames of a bridge.
    Bridge = 7,
}

/// The netfilter hook of a chain: the point on a packet's way through the kernel at which its rules apply.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Hook {
    /// Packets for this machine.
    Input,
    /// Packets that are forwarded.
    Forward,
    /// Packets that this machine sends.
    Output,
    /// Frames that leave by the network interfaces with these names, for [`Family::Netdev`].
    Egress(Vec<String>),
}

impl Hook {
    /// Returns the kernel's number, which depends on the family.
    fn number(&self) -> u32 {
        match self {
            Hook::Input | Hook::Egress(_) => 1,
            Hook::Forward => 2,
            Hook::Output => 3,
        }
    }
}

/// A chain of rules in an nftables table. Packets that one chain accepts go on to the next.
#[derive(Debug, Clone)]
pub(super) struct Chain {
    /// The name of the chain.
    pub name: &'static str,
    /// The point on a packet's way through the kernel at which the chain applies.
    pub hook: Hook,
    /// The priority among the chains at the same point: the chain with the lowest number is first.
    pub priority: i32,
    /// The rules, in the order in which they apply. A packet for which none of them decides is accepted.
    pub rules: Vec<Rule>,
}

/// A set in an nftables table, against which rules match packets. Each element counts the packets that
/// matched it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Set {
    /// The name of the set.
    pub name: &'static str,
    /// The number by which rules refer to the set when both are created in one request. No other set of the
    /// table has it.
    pub id: u32,
    /// The type of the keys, as the program `nft` numbers types. Only `nft` uses it, to print the keys.
    pub kind: u32,
    /// The length of a key in bytes.
    pub length: u32,
}

/// What an element of a set has counted since it was added.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Traffic {
    /// The number of packets that matched the element.
    pub packets: u64,
    /// The size of these packets in bytes, with their network headers.
    pub bytes: u64,
}

/// An nftables table that belongs to this process: the kernel removes it when this is dropped, or the process
/// ends.
#[derive(Debug)]
pub(super) struct Table {
    socket: Socket,
    family: Family,
    name: String,
}

/// `linux/netfilter/nf_tables.h` and `nfnetlink.h`: message types.
mod request {
    pub const SUBSYSTEM: u16 = 10;
    pub const BATCH_BEGIN: u16 = 0x10;
    pub const BATCH_END: u16 = 0x11;
    pub const NEW_TABLE: u16 = 0;
    pub const GET_TABLE: u16 = 1;
    pub const NEW_CHAIN: u16 = 3;
    pub const NEW_RULE: u16 = 6;
    pub const NEW_SET: u16 = 9;
    pub const NEW_ELEMENT: u16 = 12;
    pub const GET_ELEMENT: u16 = 13;
    pub const DEL_ELEMENT: u16 = 14;
}

/// Attributes of the elements of a set, with their names in `linux/netfilter/nf_tables.h`.
mod element {
    /// `NFTA_SET_ELEM_LIST_SET`: the name of the set.
    pub const SET: u16 = 2;
    /// `NFTA_SET_ELEM_LIST_ELEMENTS`: the list of elements.
    pub const LIST: u16 = 3;
    /// `NFTA_LIST_ELEM`: one element in the list of elements.
    pub const ITEM: u16 = 1;
    /// `NFTA_SET_ELEM_KEY`: the key of an element.
    pub const KEY: u16 = 1;
    /// `NFTA_DATA_VALUE`: the bytes of a key.
    pub const VALUE: u16 = 1;
    /// `NFTA_SET_ELEM_EXPR`: the counter of an element.
    pub const EXPRESSION: u16 = 7;
    /// `NFTA_COUNTER_BYTES`: the size of the packets that a counter has counted.
    pub const BYTES: u16 = 1;
    /// `NFTA_COUNTER_PACKETS`: how many packets a counter has counted.
    pub const PACKETS: u16 = 2;
}

/// The netlink flags of a request that adds a rule at the end of its chain.
const APPEND: u16 = CREATE | libc::NLM_F_APPEND as u16;
/// The flag of a table that is removed with the socket that created it (`NFT_TABLE_F_OWNER`).
const OWNED: u32 = 2;
/// The default verdict of a chain, `NF_ACCEPT`.
const ACCEPT: u32 = 1;
/// The maximum number of elements in one request: attributes are at most 64 KiB long.
const ELEMENTS: usize = 1000;

impl Table {
    /// Creates a table with these sets and chains, atomically, in the network namespace of `socket`.
    ///
    /// # Errors
    /// If the kernel refuses: it has no nf_tables, or is older than 5.12, or the table exists.
    pub fn create(
        socket: Socket,
        family: Family,
        name: &str,
        sets: &[Set],
        chains: Vec<Chain>,
    ) -> Result<Table, NetError> {
        let mut table = Table { socket, family, name: name.to_owned() };
        let mut changes = vec![table.table_request()];
        changes.extend(sets.iter().map(|set| table.set_request(*set)));
        changes.extend(chains.into_iter().flat_map(|chain| table.chain_requests(chain)));
        table.change(changes)?;
        Ok(table)
    }

    /// Adds a chain with its rules to the table, atomically.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn add_chain(&mut self, chain: Chain) -> Result<(), NetError> {
        let requests = self.chain_requests(chain);
        self.change(requests)
    }

    /// Adds keys to sets, atomically: each item of `keys` is a set with the keys to add. Keys that a set
    /// contains already stay. `operation` describes this in error messages.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn insert(&mut self, keys: &[(Set, Vec<Vec<u8>>)], operation: &str) -> Result<(), NetError> {
        self.elements(request::NEW_ELEMENT, CREATE, keys, operation)
    }

    /// Removes keys from sets, atomically: each item of `keys` is a set with the keys to remove, which it
    /// must contain. `operation` describes this in error messages.
    ///
    /// # Errors
    /// If the kernel refuses; then nothing has changed.
    pub fn remove(&mut self, keys: &[(Set, Vec<Vec<u8>>)], operation: &str) -> Result<(), NetError> {
        self.elements(request::DEL_ELEMENT, ACKNOWLEDGE, keys, operation)
    }

    /// Returns the keys of a set, and the traffic that matched each key since the key was added.
    pub fn counts(&mut self, set: Set) -> Result<Vec<(Vec<u8>, Traffic)>, NetError> {
        let operation = format!("read the counters of {}", set.name);
        let mut message = self.request(request::GET_ELEMENT, DUMP, &operation);
        message.text(element::SET, set.name);
        let lists = self.socket.list(message)?;
        // Each message begins with a `struct nfgenmsg` of four bytes, which the attributes follow.
        let elements = lists.iter().filter_map(|list| attribute(list.get(4..)?, element::LIST));
        Ok(elements.flat_map(attributes).filter_map(|(_, element)| count(element)).collect())
    }

    /// Returns the names of all tables of a family in the calling thread's network namespace, including those
    /// of other programs.
    pub fn all(family: Family) -> Result<Vec<String>, NetError> {
        let operation = "list the nftables tables";
        let socket = Socket::open(libc::NETLINK_NETFILTER).map_err(NetError::of(operation));
        let kind = request::SUBSYSTEM << 8 | request::GET_TABLE;
        let tables = socket?.list(Message::new(kind, DUMP, &[family as u8, 0, 0, 0], operation))?;
        // Attribute 1 is `NFTA_TABLE_NAME`. The attributes follow a `struct nfgenmsg` of four bytes.
        let names = tables.iter().filter_map(|table| attribute(table.get(4..)?, 1));
        Ok(names.map(|name| String::from_utf8_lossy(name).trim_end_matches('\0').to_owned()).collect())
    }

    /// Adds keys to sets or removes them, in one batch. `kind` is the type of the netlink messages.
    fn elements(
        &mut self,
        kind: u16,
        flags: u16,
        keys: &[(Set, Vec<Vec<u8>>)],
        operation: &str,
    ) -> Result<(), NetError> {
        let lists = keys.iter().flat_map(|(set, keys)| keys.chunks(ELEMENTS).map(move |keys| (set, keys)));
        let changes = lists.map(|(set, keys)| {
            let mut message = self.request(kind, flags, operation);
            message.text(element::SET, set.name).nest(element::LIST, |message| {
                for key in keys {
                    message.nest(element::ITEM, |message| {
                        message.nest(element::KEY, |message| {
                            message.put(element::VALUE, key);
                        });
                    });
                }
            });
            message
        });
        let changes: Vec<Message> = changes.collect();
        if changes.is_empty() { Ok(()) } else { self.change(changes) }
    }

    /// Sends these requests as one batch, which the kernel applies completely or not at all.
    fn change(&mut self, changes: Vec<Message>) -> Result<(), NetError> {
        let mut batch = vec![bracket(request::BATCH_BEGIN, "begin a change of nftables rules")];
        batch.extend(changes);
        batch.push(bracket(request::BATCH_END, "complete a change of nftables rules"));
        self.socket.request_all(batch)
    }

    /// Returns a request about this table. Its name is the first attribute of all such requests.
    fn request(&self, kind: u16, flags: u16, operation: &str) -> Message {
        let operation = format!("{operation} in the table {} of nftables", self.name);
        let fixed = [self.family as u8, 0, 0, 0];
        let mut message = Message::new(request::SUBSYSTEM << 8 | kind, flags, &fixed, operation);
        message.text(1, &self.name);
        message
    }

    fn table_request(&self) -> Message {
        const FLAGS: u16 = 2;
        let mut message = self.request(request::NEW_TABLE, CREATE_NEW, "create the packet filter");
        message.big_endian(FLAGS, OWNED);
        message
    }

    fn chain_requests(&self, chain: Chain) -> Vec<Message> {
        let Chain { name, hook, priority, rules } = chain;
        let mut requests = vec![self.chain_request(name, &hook, priority)];
        requests.extend(rules.into_iter().map(|rule| self.rule_request(name, rule)));
        requests
    }

    fn chain_request(&self, name: &str, hook: &Hook, priority: i32) -> Message {
        const NAME: u16 = 3;
        const HOOK: u16 = 4;
        const HOOK_NUMBER: u16 = 1;
        const HOOK_PRIORITY: u16 = 2;
        const HOOK_DEVICES: u16 = 4;
        const DEVICE_NAME: u16 = 1;
        const POLICY: u16 = 5;
        const TYPE: u16 = 7;
        let mut message = self.request(request::NEW_CHAIN, CREATE_NEW, &format!("create the chain {name}"));
        message.text(NAME, name).nest(HOOK, |message| {
            let priority = priority.cast_unsigned();
            message.big_endian(HOOK_NUMBER, hook.number()).big_endian(HOOK_PRIORITY, priority);
            if let Hook::Egress(cards) = hook {
                message.nest(HOOK_DEVICES, |message| {
                    for card in cards {
                        message.text(DEVICE_NAME, card);
                    }
                });
            }
        });
        message.big_endian(POLICY, ACCEPT).text(TYPE, "filter");
        message
    }

    fn set_request(&self, set: Set) -> Message {
        const NAME: u16 = 2;
        const FLAGS: u16 = 3;
        const TYPE: u16 = 4;
        const LENGTH: u16 = 5;
        const ID: u16 = 10;
        const EXPRESSION: u16 = 17;
        let mut message = self.request(request::NEW_SET, CREATE_NEW, &format!("create the set {}", set.name));
        message.text(NAME, set.name).big_endian(FLAGS, 0).big_endian(TYPE, set.kind);
        message.big_endian(LENGTH, set.length).big_endian(ID, set.id);
        message.nest(EXPRESSION, |message| {
            message.text(expression::NAME, "counter").nest(expression::DATA, |_| {});
        });
        message
    }

    fn rule_request(&self, chain: &str, rule: Rule) -> Message {
        const CHAIN: u16 = 2;
        const EXPRESSIONS: u16 = 4;
        let mut message =
            self.request(request::NEW_RULE, APPEND, &format!("add the rule {}", rule.operation));
        message.text(CHAIN, chain).nest(EXPRESSIONS, |message| {
            message.fixed(&rule.expressions);
        });
        message
    }
}

/// Returns the request that begins or ends a batch.
fn bracket(kind: u16, operation: &str) -> Message {
    let [high, low] = request::SUBSYSTEM.to_be_bytes();
    Message::new(kind, libc::NLM_F_REQUEST as u16, &[0, 0, high, low], operation)
}

/// Returns an element's key and the value of its counter.
fn count(element: &[u8]) -> Option<(Vec<u8>, Traffic)> {
    let key = attribute(attribute(element, element::KEY)?, element::VALUE)?;
    let counter = attribute(attribute(element, element::EXPRESSION)?, expression::DATA)?;
    let packets = u64::from_be_bytes(*attribute(counter, element::PACKETS)?.first_chunk()?);
    let bytes = u64::from_be_bytes(*attribute(counter, element::BYTES)?.first_chunk()?);
    Some((key.to_vec(), Traffic { packets, bytes }))
}

/// An nftables rule: conditions that a packet must meet, in order, and then a verdict. Its methods add one
/// after the other.
#[derive(Debug, Clone)]
pub(super) struct Rule {
    operation: String,
    expressions: Vec<u8>,
}

/// Attributes of an expression, with their names in `linux/netfilter/nf_tables.h`.
mod expression {
    /// `NFTA_LIST_ELEM`: an item of the list of expressions.
    pub const ITEM: u16 = 1;
    /// `NFTA_EXPR_NAME`: the type of the expression, such as `counter`.
    pub const NAME: u16 = 1;
    /// `NFTA_EXPR_DATA`: the attributes that this type of expression has.
    pub const DATA: u16 = 2;
}

/// A property of a packet that a rule can compare (`enum nft_meta_keys`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Property {
    /// The protocol that the Ethernet header names (`ETH_P_…`).
    Ethertype = 1,
    /// The index of the interface at which the packet came in.
    Incoming = 4,
    /// The index of the interface at which the packet would leave.
    Outgoing = 5,
    /// The network protocol (`NFPROTO_…`): IPv4 or IPv6.
    Protocol = 15,
    /// The transport protocol (`IPPROTO_…`), such as TCP.
    Transport = 16,
}

/// The header of a packet from which a rule reads bytes (`enum nft_payload_bases`). Offsets count from its
/// beginning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Header {
    /// The Ethernet header.
    Link = 0,
    /// The network header: IPv4 or IPv6.
    Network = 1,
    /// The transport header, such as that of TCP or ICMP.
    Transport = 2,
}

/// How a rule compares a value of a packet with a constant (`enum nft_cmp_ops`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    /// The packet's value must be equal to the constant.
    Equal = 0,
    /// The packet's value must differ from the constant.
    Other = 1,
    /// The packet's value must not be greater than the constant.
    AtMost = 3,
    /// The packet's value must not be less than the constant.
    AtLeast = 5,
}

/// The verdict of a rule: what happens to the packets that match it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// The packet is dropped.
    Drop = 0,
    /// The packet passes this chain.
    Accept = 1,
}

/// `NFT_REG_VERDICT`: the register for the verdict.
const VERDICT_REGISTER: u32 = 0;
/// `NFT_REG32_00`: the first of the data registers, which have four bytes each.
const FIRST_REGISTER: u32 = 8;

impl Rule {
    /// Returns a rule without conditions and without effect. `operation` describes it in error messages.
    pub fn new(operation: impl Into<String>) -> Rule {
        Rule { operation: operation.into(), expressions: Vec::new() }
    }

    /// Appends an expression of the type `name`. `data` writes its attributes.
    fn expression(mut self, name: &str, data: impl FnOnce(&mut Message)) -> Rule {
        let mut message = Message::new(0, 0, &[], "");
        message.nest(expression::ITEM, |message| {
            message.text(expression::NAME, name).nest(expression::DATA, data);
        });
        self.expressions.extend_from_slice(message.body());
        self
    }

    /// Adds a step that loads a property of the packet into the `register`, counted from 0.
    /// [`Rule::only_if`] compares register 0, and [`Rule::only_in`] that and as many of the following ones as
    /// a key of the set needs.
    pub fn load(self, register: u32, what: Property) -> Rule {
        // The attributes are `NFTA_META_DREG` (1) and `NFTA_META_KEY` (2).
        self.expression("meta", |message| {
            message.big_endian(1, FIRST_REGISTER + register).big_endian(2, what as u32);
        })
    }

    /// Adds a step that loads `length` bytes of the packet, from this offset in the header on, into the first
    /// registers, to be compared.
    pub fn load_bytes(self, header: Header, offset: u32, length: u32) -> Rule {
        // The attributes are `NFTA_PAYLOAD_DREG` (1), `_BASE` (2), `_OFFSET` (3) and `_LEN` (4).
        self.expression("payload", |message| {
            message.big_endian(1, FIRST_REGISTER).big_endian(2, header as u32);
            message.big_endian(3, offset).big_endian(4, length);
        })
    }

    /// Adds a condition: the comparison `how` must hold between the value in the first register and the
    /// constant `with`.
    pub fn only_if(self, how: Comparison, with: &[u8]) -> Rule {
        // The attributes are `NFTA_CMP_SREG` (1), `_OP` (2) and `_DATA` (3), which has `NFTA_DATA_VALUE` (1).
        self.expression("cmp", |message| {
            message.big_endian(1, FIRST_REGISTER).big_endian(2, how as u32).nest(3, |message| {
                message.put(1, with);
            });
        })
    }

    /// Adds a condition: a property of the packet must have this value.
    pub fn only_with(self, property: Property, value: &[u8]) -> Rule {
        self.load(0, property).only_if(Comparison::Equal, value)
    }

    /// Adds a condition: a header of the packet must have these bytes at this offset.
    pub fn only_bytes(self, header: Header, offset: u32, bytes: &[u8]) -> Rule {
        self.load_bytes(header, offset, bytes.len() as u32).only_if(Comparison::Equal, bytes)
    }

    /// Adds a condition: the packet must be a TCP segment.
    pub fn only_tcp(self) -> Rule {
        self.only_with(Property::Transport, &[libc::IPPROTO_TCP as u8])
    }

    /// Adds a condition: the first registers must contain a key of this set. The key's element counts the
    /// packet.
    pub fn only_in(self, set: Set) -> Rule {
        // The attributes are `NFTA_LOOKUP_SET` (1), `_SREG` (2) and `_SET_ID` (4).
        self.expression("lookup", |message| {
            message.text(1, set.name).big_endian(2, FIRST_REGISTER).big_endian(4, set.id);
        })
    }

    /// Adds a counter of the packets that meet all conditions before it. It is shown by `nft list`.
    pub fn count(self) -> Rule {
        self.expression("counter", |_| {})
    }

    /// Ends the rule with a verdict.
    pub fn decide(self, verdict: Verdict) -> Rule {
        // The attributes are `NFTA_IMMEDIATE_DREG` (1) and `_DATA` (2). The data has `NFTA_DATA_VERDICT` (2),
        // which has `NFTA_VERDICT_CODE` (1).
        self.expression("immediate", |message| {
            message.big_endian(1, VERDICT_REGISTER).nest(2, |message| {
                message.nest(2, |message| {
                    message.big_endian(1, verdict as u32);
                });
            });
        })
    }

    /// Ends the rule: the packet waits in the nfnetlink_queue with this number, until a program accepts or
    /// drops it.
    pub fn queue(self, number: u16) -> Rule {
        // The attributes are `NFTA_QUEUE_NUM` (1) and `NFTA_QUEUE_TOTAL` (2), the number of queues.
        self.expression("queue", |message| {
            message.put(1, &number.to_be_bytes()).put(2, &1u16.to_be_bytes());
        })
    }

    /// Ends the rule like [`Rule::queue`], but by the extension of `iptables` for this purpose
    /// (`xt_NFQUEUE`). Some kernels support only that.
    pub fn queue_as_iptables(self, number: u16) -> Rule {
        // The attributes are `NFTA_TARGET_NAME` (1), `_REV` (2) and `_INFO` (3).
        self.expression("target", |message| {
            // `struct xt_NFQ_info`: one number, padded to the length that the kernel expects.
            let info = [number.to_ne_bytes().as_slice(), &[0; 6]].concat();
            message.text(1, "NFQUEUE").big_endian(2, 0).put(3, &info);
        })
    }
}
