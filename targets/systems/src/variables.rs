//! The variables of a definition, and their values for one node.
//!
//! Commands, files and probes in a definition are minijinja templates, such as `--listen {{ ip }}:{{
//! port.client }}`. [`Variables`] holds the values for one node and renders the templates.
//!
//! Each template of a command normally gives one word. The template function `args(list)` gives any number of
//! words: it returns each between two NUL characters, at which the rendered text is split afterwards.

use crate::definition::Definition;
use crate::definition::sections::Process;
use cluster::{NodeConfig, Roles};
use history::NodeId;
use history::wording::shortened;
use minijinja::syntax::SyntaxConfig;
use minijinja::value::{Serde, ValueKind};
use minijinja::{Environment, ErrorKind, Output, State, UndefinedBehavior, Value};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

/// The names of all variables, for error messages.
const NAMES: &str = "id, name, ip, port.NAME, data, dir, home, n, nodes, peers, first, joins, role, roles.NAME[0], settings.NAME; in \
                     the commands of [members] also node";

/// Surrounds each word that the function `args` returns. No argument can contain it.
const SEPARATOR: char = '\0';
/// Precedes each of these words, so that an empty word differs from an empty list.
const WORD: char = '=';

/// The variables that describe one node in the templates of a definition.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeVariables {
    /// The node's number, from 1.
    pub id: u16,
    /// The node's name, such as `n1`, or `app1` for a node of the role `app`.
    pub name: String,
    /// The node's IP address.
    pub ip: IpAddr,
    /// The node's ports, by name.
    pub port: BTreeMap<String, u16>,
}

/// The values of all variables with which the templates of a definition are filled in for one node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Variables {
    /// The node itself.
    pub node: NodeVariables,
    /// The node's data directory, which disk faults affect.
    pub data: PathBuf,
    /// The node's directory for configuration files.
    pub dir: PathBuf,
    /// The directory of the definition, in which commands run; for definitions that are part of the program,
    /// `dir`.
    pub home: PathBuf,
    /// The members of the cluster, in the order of their numbers.
    pub nodes: Vec<NodeVariables>,
    /// How often the node has joined the running cluster; 0 for an initial member.
    #[serde(default)]
    pub joins: u32,
    /// The settings of the definition, by name, as the command line may have changed them.
    #[serde(default)]
    pub settings: BTreeMap<String, serde_json::Value>,
}

/// The names under which templates see the variables.
#[derive(Serialize)]
struct Context<'a> {
    #[serde(flatten)]
    node: &'a NodeVariables,
    data: &'a PathBuf,
    dir: &'a PathBuf,
    home: &'a PathBuf,
    n: usize,
    /// The nodes of the same role.
    nodes: &'a [&'a NodeVariables],
    role: &'a str,
    roles: BTreeMap<&'a str, Vec<NodeOfRole<'a>>>,
    /// The file with the operations, for checks.
    #[serde(skip_serializing_if = "Option::is_none")]
    history: Option<&'a Path>,
    /// The file with the faults, which is beside it.
    #[serde(skip_serializing_if = "Option::is_none")]
    faults: Option<PathBuf>,
    peers: Vec<&'a NodeVariables>,
    first: Option<&'a NodeVariables>,
    joins: u32,
    /// The node that a command of `[members]` adds or removes.
    #[serde(rename = "node", skip_serializing_if = "Option::is_none")]
    subject: Option<&'a NodeVariables>,
    settings: &'a BTreeMap<String, serde_json::Value>,
}

/// A node in the variable `roles`.
#[derive(Serialize)]
struct NodeOfRole<'a> {
    #[serde(flatten)]
    node: &'a NodeVariables,
    /// Its data directory. Only checks have it: other commands may run on another host.
    #[serde(skip_serializing_if = "Option::is_none")]
    data: Option<PathBuf>,
}

/// The variables that only some commands have.
#[derive(Clone, Copy, Default)]
struct Extras<'a> {
    /// The node that a command of `[members]` adds or removes.
    subject: Option<&'a NodeVariables>,
    history: Option<&'a Path>,
    is_check: bool,
}

impl NodeVariables {
    /// Returns a node without a role and without ports.
    pub(crate) fn at(id: u16, ip: impl Into<IpAddr>) -> NodeVariables {
        NodeVariables { id, name: format!("n{id}"), ip: ip.into(), port: BTreeMap::new() }
    }
}

impl Definition {
    fn variables_of_node(&self, node: NodeId, ip: IpAddr) -> NodeVariables {
        let port = self.processes_of(node).into_iter().flat_map(|process| process.ports).collect();
        NodeVariables { id: node.0, name: self.application.roles.name(node), ip, port }
    }

    /// Returns the variables of all nodes that the node with this configuration can reach, and its own, in
    /// the order of their numbers. Not all of them have to be members.
    pub(crate) fn reachable_nodes(&self, config: &NodeConfig) -> Vec<NodeVariables> {
        let peers = config.peers.iter().map(|(peer, address)| (*peer, address.ip()));
        let mut nodes = Vec::new();
        for (node, ip) in peers.chain([(config.node, config.listen)]) {
            // Nodes that share this machine's loopback interface each get an address of their own. Containers
            // that are reached through forwarded loopback addresses have one already; their `parent` is 0.
            let is_shared = ip == Ipv4Addr::LOCALHOST || (ip.is_loopback() && config.parent != 0);
            let ip = if is_shared { loopback(config.parent, node.0) } else { ip };
            nodes.push(self.variables_of_node(node, ip));
        }
        nodes.sort_by_key(|node| node.id);
        nodes
    }

    /// Returns the values of the variables for the node with this configuration.
    pub(crate) fn variables(&self, config: &NodeConfig) -> Variables {
        let mut nodes = self.reachable_nodes(config);
        let own = nodes.iter().find(|node| node.id == config.node.0).cloned();
        nodes.retain(|node| config.members.contains(&NodeId(node.id)));

        let dir = config.ready.parent().map_or_else(|| config.data.clone(), PathBuf::from);
        let home = self.home.clone().unwrap_or_else(|| dir.clone());
        Variables {
            node: own.expect("a node is one of all nodes"),
            data: config.data.clone(),
            dir,
            home,
            nodes,
            joins: config.joins,
            settings: self.settings.clone(),
        }
    }

    /// Returns the values for each node of a cluster with these addresses, as commands see them that run
    /// where clients run. `dir` is a directory for their files.
    pub fn cluster_variables(&self, addresses: &[(NodeId, IpAddr)], dir: &Path) -> Vec<Variables> {
        let nodes: Vec<NodeVariables> =
            addresses.iter().map(|(node, ip)| self.variables_of_node(*node, *ip)).collect();

        nodes
            .iter()
            .map(|node| Variables {
                node: node.clone(),
                data: dir.to_owned(),
                dir: dir.to_owned(),
                home: self.home.clone().unwrap_or_else(|| dir.to_owned()),
                nodes: nodes.clone(),
                joins: 0,
                settings: self.settings.clone(),
            })
            .collect()
    }

    /// Returns the values for each node of an imaginary cluster, with which texts are checked before anything
    /// is started.
    pub fn imaginary_variables(&self) -> Vec<Variables> {
        self.imaginary_variables_of(self.nodes.max(1))
    }

    /// Like [`Definition::imaginary_variables`], for a cluster with this number of nodes.
    pub fn imaginary_variables_of(&self, count: u16) -> Vec<Variables> {
        let nodes = NodeId::all(count);
        let addresses: Vec<_> =
            nodes.into_iter().map(|node| (node, IpAddr::from([10, 0, 0, node.0 as u8]))).collect();
        self.cluster_variables(&addresses, Path::new("/dir"))
    }
}

impl Variables {
    /// The name of the file to which the variable `faults` points. It is in the directory of the history.
    pub const FAULTS_FILE: &str = "faults.jsonl";

    /// Returns the values for the first of these nodes, whose directories are all the current one.
    #[cfg(test)]
    pub(crate) fn of_first(nodes: Vec<NodeVariables>) -> Variables {
        let [data, dir, home] = ["."; 3].map(PathBuf::from);
        Variables { node: nodes[0].clone(), nodes, data, dir, home, joins: 0, settings: BTreeMap::new() }
    }

    /// Returns these values with the directories that the node has in the run directory `run`.
    #[must_use]
    pub fn in_run(self, run: &Path) -> Variables {
        let dir = run.join(format!("nodes/n{}", self.node.id));
        Variables { data: dir.join("data"), dir, ..self }
    }

    /// Returns the data directory of a node, after [`Variables::in_run`].
    pub fn data_of(&self, node: &NodeVariables) -> PathBuf {
        self.dir.with_file_name(format!("n{}", node.id)).join("data")
    }

    /// Returns the nodes by role. Without roles, all have the role `n`.
    pub fn roles(&self) -> BTreeMap<&str, Vec<&NodeVariables>> {
        let mut roles: BTreeMap<&str, Vec<&NodeVariables>> = BTreeMap::new();
        for node in &self.nodes {
            roles.entry(Roles::in_name(&node.name)).or_default().push(node);
        }
        roles
    }

    /// Returns the text with its variables, such as `{{ port.client }}`, replaced by their values.
    ///
    /// # Errors
    /// If the text is not a valid template, or has an unknown variable.
    pub fn render(&self, text: &str) -> Result<String, String> {
        self.render_for(text, None)
    }

    /// Returns the text with its variables replaced by their values. `subject` is the value of `node`: the
    /// node that a command of `[members]` adds or removes.
    ///
    /// # Errors
    /// If the text is not a valid template, or has an unknown variable.
    pub fn render_for(&self, text: &str, subject: Option<&NodeVariables>) -> Result<String, String> {
        self.render_with(text, Extras { subject, ..Extras::default() })
    }

    /// Like [`Variables::render_all`], with a value for the variable `history`.
    ///
    /// # Errors
    /// If a text is not a valid template, or has an unknown variable.
    pub fn render_check(&self, texts: &[String], history: Option<&Path>) -> Result<Vec<String>, String> {
        self.render_words(texts, Extras { subject: None, history, is_check: true })
    }

    /// Returns the words of a command. Each text is one word, unless it calls `args`.
    pub(crate) fn render_command(
        &self,
        texts: &[String],
        subject: Option<&NodeVariables>,
    ) -> Result<Vec<String>, String> {
        self.render_words(texts, Extras { subject, ..Extras::default() })
    }

    fn render_words(&self, texts: &[String], extras: Extras<'_>) -> Result<Vec<String>, String> {
        let mut words = Vec::new();
        for text in texts {
            let rendered = self.render_with(text, extras)?;
            // In a loop or a condition, `args` may not have been called at all.
            let has_no_words = text.contains('{') && text.contains("args(") && rendered.trim().is_empty();
            if rendered.contains(SEPARATOR) {
                let Some(listed) = listed_words(&rendered) else {
                    return Err(format!("{:?}: args(…) must stand alone", shortened(text, MAX_SHOWN)));
                };
                words.extend(listed);
            } else if !has_no_words {
                words.push(rendered);
            }
        }
        Ok(words)
    }

    fn render_with(&self, text: &str, extras: Extras<'_>) -> Result<String, String> {
        // Most texts are no templates, and those of probes are rendered ten times a second.
        if !text.contains('{') {
            return Ok(text.to_owned());
        }

        let Extras { subject, history, is_check } = extras;
        let role = Roles::in_name(&self.node.name);
        let roles = self.roles();
        let nodes = roles.get(role).map_or(&[][..], Vec::as_slice);
        let mut environment = environment();
        let syntax =
            SyntaxConfig::builder().keep_trailing_newline(true).trim_blocks(true).lstrip_blocks(true).build();
        environment.set_syntax(syntax.expect("the delimiters are the usual ones"));
        environment.add_function("args", |words: Vec<Value>| {
            let texts = words.iter().map(|word| word.as_str().map_or_else(|| literal(word), str::to_owned));
            let words: Vec<String> = texts.map(|text| format!("{WORD}{text}")).collect();
            format!("{SEPARATOR}{}{SEPARATOR}", words.join(&format!("{SEPARATOR}{SEPARATOR}")))
        });

        let mut nodes_of_roles = BTreeMap::<&str, Vec<NodeOfRole<'_>>>::new();
        for (role, members) in &roles {
            for &node in members {
                let data = if is_check { Some(self.data_of(node)) } else { None };
                nodes_of_roles.entry(*role).or_default().push(NodeOfRole { node, data });
            }
        }

        let context = Context {
            node: &self.node,
            data: &self.data,
            dir: &self.dir,
            home: &self.home,
            n: nodes.len(),
            nodes,
            role,
            roles: nodes_of_roles,
            history,
            faults: history.map(|file| file.with_file_name(Variables::FAULTS_FILE)),
            peers: nodes.iter().copied().filter(|node| node.id != self.node.id).collect(),
            first: nodes.first().copied(),
            joins: self.joins,
            subject,
            settings: &self.settings,
        };
        environment
            .render_str(&crate::line_breaks::kept(text), Serde(context))
            .map_err(|error| self.explain(text, &error))
    }

    /// Returns the message for an error in a template, with the variables that exist.
    fn explain(&self, text: &str, error: &minijinja::Error) -> String {
        let line = match error.line() {
            Some(line) if text.contains('\n') => format!("line {line}: "),
            _ => String::new(),
        };
        let why = match error.detail() {
            Some(detail) => format!("{}: {detail}", error.kind()),
            None => error.kind().to_string(),
        };

        let mut message = format!("{:?}: {line}{why}; variables are {NAMES}", shortened(text, MAX_SHOWN));
        if text.contains("settings.") {
            let settings: Vec<_> = self.settings.keys().map(String::as_str).collect();
            message += &format!("; settings are: {}", settings.join(", "));
        }
        message
    }

    /// Returns the texts, such as a program and its arguments, with their variables replaced by their values.
    ///
    /// # Errors
    /// If a text is not a valid template, or has an unknown variable.
    pub fn render_all(&self, texts: &[String]) -> Result<Vec<String>, String> {
        self.render_command(texts, None)
    }

    /// Returns the node's address with the port of this name; `None` if there is no such port.
    pub fn address(&self, port: &str) -> Option<SocketAddr> {
        Some(SocketAddr::new(self.node.ip, *self.node.port.get(port)?))
    }
}

/// Returns the words of a rendered text in which `args` was called; `None` if other text precedes them. Text
/// after a call is a word too, unless it is only the white space of the template.
fn listed_words(rendered: &str) -> Option<Vec<String>> {
    let mut words = Vec::new();
    for (index, part) in rendered.split(SEPARATOR).enumerate() {
        let is_from_args = index % 2 == 1;
        if is_from_args {
            words.extend(part.strip_prefix(WORD).map(str::to_owned));
        } else if !part.trim().is_empty() {
            if index == 0 {
                return None;
            }
            words.push(part.to_owned());
        }
    }
    Some(words)
}

/// Returns what all templates of a definition have in common: unknown variables are errors, and there are the
/// filters `tojson` and `urlencode`. Those of minijinja need further features, and escape JSON for HTML.
pub(crate) fn environment() -> Environment<'static> {
    let mut environment = Environment::new();
    environment.set_undefined_behavior(UndefinedBehavior::Strict);
    environment.set_formatter(write_value);
    environment.add_filter("tojson", |value: Value| {
        serde_json::to_string(&defined(value)?)
            .map_err(|why| minijinja::Error::new(ErrorKind::InvalidOperation, why.to_string()))
    });
    environment.add_filter("urlencode", |value: Value| defined(value).map(|value| url_encoded(&value)));
    environment
}

/// Writes a value into a template. The strings in lists and maps get double quotes, as JSON needs them.
pub(crate) fn write_value(
    output: &mut Output,
    state: &mut State,
    value: &Value,
) -> Result<(), minijinja::Error> {
    match value.kind() {
        ValueKind::Seq | ValueKind::Iterable | ValueKind::Map => Ok(output.write_str(&literal(value))?),
        _ => minijinja::escape_formatter(output, state, value),
    }
}

fn literal(value: &Value) -> String {
    let elements = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::String => serde_json::Value::from(value.to_string()).to_string(),
        ValueKind::Seq | ValueKind::Iterable => {
            let elements: Vec<String> = elements().map(|element| literal(&element)).collect();
            format!("[{}]", elements.join(", "))
        }
        ValueKind::Map => {
            let mut entries = Vec::new();
            for key in elements() {
                entries.push(format!(
                    "{}: {}",
                    literal(&key),
                    literal(&value.get_item(&key).unwrap_or_default())
                ));
            }
            format!("{{{}}}", entries.join(", "))
        }
        _ => value.to_string(),
    }
}

/// Refuses an unknown variable as the input of a filter.
fn defined(value: Value) -> Result<Value, minijinja::Error> {
    if value.is_undefined() { Err(ErrorKind::UndefinedError.into()) } else { Ok(value) }
}

/// The number of characters of a template that an error shows.
const MAX_SHOWN: usize = 60;

/// All characters but letters, digits and `-._~`, which mean themselves in every part of a URL.
pub const RESERVED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Returns a value as a segment of a path or a value of a query, and a map as a whole query. Only letters,
/// digits and `-._~` stay.
fn url_encoded(value: &Value) -> String {
    if let Some(pairs) = value.as_object().and_then(|object| object.try_iter_pairs())
        && value.kind() == ValueKind::Map
    {
        let pairs = pairs.map(|(name, value)| format!("{}={}", url_encoded(&name), url_encoded(&value)));
        return pairs.collect::<Vec<_>>().join("&");
    }

    // Servers expect `true` and `null`, not the words of templates.
    let text = value.as_str().map_or_else(|| serde_json::to_string(value).unwrap_or_default(), str::to_owned);
    utf8_percent_encode(&text, RESERVED_IN_URLS).to_string()
}

/// Returns an address for a node that shares this machine's loopback interface with others: unique to the
/// node and to the run, which is identified by its process id.
fn loopback(run: u32, node: u16) -> IpAddr {
    // The address is 127.X.Y.NODE. X is from 1 to 254, which avoids the commonly used 127.0.0.0/16.
    let [.., high, low] = run.to_be_bytes();
    IpAddr::V4(Ipv4Addr::new(127, 1 + high % 254, low, node as u8))
}

impl Variables {
    /// Checks that a process can be started, and its texts with these values.
    pub(crate) fn check(&self, process: &Process) -> Result<(), String> {
        let Process { setup, start, unit, restart, env, user, files, ready, directory, .. } = process;
        match (start.first(), unit) {
            (None, None) => {
                return Err(
                    "it needs `start`, the command that runs it, or `unit`, a systemd unit".to_owned()
                );
            }
            (Some(program), _) if program.trim().is_empty() => {
                return Err("the program in `start` is empty".to_owned());
            }
            _ => {}
        }
        let commands = [setup, start, restart].into_iter().flatten().chain(unit);
        for text in commands.chain(env.values()).chain(files.values()).chain(user) {
            self.render_all(std::slice::from_ref(text))?;
        }
        if let Some(directory) = directory {
            self.render(directory)?;
        }
        if let Some(probe) = ready {
            probe.validate(self).map_err(|why| format!("ready: {why}"))?;
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn variables(listen: &str) -> Variables {
        let text = "name = \"kv\"\n[[process]]\nname = \"kv\"\nstart = [\"kv\"]\nports = { client = 7000 }\n[client]\n\
                    command = [\"c\"]\n[guarantees]\nregister = \"linearizable\"";
        let definition = Definition::parse(text, None).unwrap();
        let config = NodeConfig {
            node: NodeId(2),
            peers: vec![
                (NodeId(1), SocketAddr::new(listen.parse().unwrap(), 1)),
                (NodeId(3), "10.0.0.3:1".parse().unwrap()),
            ],
            spares: Vec::new(),
            members: NodeId::all(3),
            joins: 0,
            is_idle: false,
            data: "/run/n2/data".into(),
            ready: "/run/n2/ready".into(),
            messages: None,
            seed: 0,
            listen: listen.parse().unwrap(),
            ports: cluster::Ports::default(),
            parent: 0x1_0203,
        };
        definition.variables(&config)
    }

    #[test]
    fn args_gives_a_command_any_number_of_words() {
        let words = |texts: &[&str]| {
            variables("10.0.0.2").render_all(&texts.iter().map(|it| it.to_string()).collect::<Vec<_>>())
        };
        let texts = [
            "kv",
            "{{ args([]) }}",
            "",
            "{{ args(['a b', '', id]) }}",
            "{{ args(peers | map(attribute='name')) }}",
        ];
        assert_eq!(words(&texts).unwrap(), ["kv", "", "a b", "", "2", "n1", "n3"]);
        assert!(words(&["--peers={{ args([1]) }}"]).unwrap_err().contains("must stand alone"));
    }

    #[test]
    fn args_in_loops_and_conditions_gives_exactly_its_words() {
        for (text, expected) in [
            ("{% for p in peers %}{{ args(['-r', p.name]) }}{% endfor %}", &["-r", "n1", "-r", "n3"][..]),
            ("{% for p in peers %}\n  {{ args([p.name, '']) }}\n{% endfor %}\n", &["n1", "", "n3", ""]),
            ("{% for p in peers %}{{ args(['-r']) }}{{ p.name }}{% endfor %}", &["-r", "n1", "-r", "n3"]),
            ("{{ args([]) }} {{ args(['=']) }} {{ args([]) }}", &["="]),
            ("{% for p in [] %}{{ args([p]) }}{% endfor %}", &[]),
            ("{% if id == 1 %}{{ args(['--first']) }}{% endif %}", &[]),
            ("{% if id == 1 %}--first{% endif %}", &[""]),
        ] {
            assert_eq!(variables("10.0.0.2").render_all(&[text.to_owned()]).unwrap(), expected, "{text:?}");
        }
    }

    #[test]
    fn a_text_sees_the_node_and_its_peers() {
        let variables = variables("10.0.0.2");
        let text = "{{name}} of {{n}} at {{ip}}:{{port.client}} in {{data}} and {{dir}}: \
                    {% for node in nodes %}{{node.name}}={{node.ip}}{{ \",\" if not loop.last }}{% endfor %}; \
                    {{ peers | map(attribute=\"id\") | join(\"+\") }}{% if id == first.id %} first{% endif %}";
        let expected =
            "n2 of 3 at 10.0.0.2:7000 in /run/n2/data and /run/n2: n1=10.0.0.2,n2=10.0.0.2,n3=10.0.0.3; 1+3";
        assert_eq!(variables.render(text).unwrap(), expected);
        assert_eq!(variables.render("a {b} ${c}\n").unwrap(), "a {b} ${c}\n", "other braces are text");
    }

    #[test]
    fn the_strings_in_lists_and_maps_have_double_quotes() {
        let render = |text| variables("10.0.0.2").render(text).unwrap();
        assert_eq!(render(r#"{{ ['a"b', id, {'c': ['d']}] }}"#), r#"["a\"b", 2, {"c": ["d"]}]"#);
        assert_eq!(render("{{ nodes | map(attribute='name') }}"), r#"["n1", "n2", "n3"]"#);
    }

    #[test]
    fn filters_write_json_and_parts_of_urls() {
        let render = |text| variables("10.0.0.2").render(text);
        assert_eq!(render(r#"{{ ['a"<b', id, true, none] | tojson }}"#).unwrap(), r#"["a\"<b",2,true,null]"#);
        assert_eq!(render("{{ 'a b/c&d=é+~' | urlencode }}").unwrap(), "a%20b%2Fc%26d%3D%C3%A9%2B~");
        assert_eq!(render("{{ {'a': '1 2', 'b': true} | urlencode }}").unwrap(), "a=1%202&b=true");
        assert!(render("{{ ipp | tojson }}").is_err() && render("{{ ipp | urlencode }}").is_err());
    }

    #[test]
    fn only_checks_have_the_data_directories_of_other_nodes() {
        let variables = variables("10.0.0.2").in_run(Path::new("/r"));
        let texts = ["{{ data }}", "{{ roles.n[2].data }}"].map(str::to_owned);
        assert_eq!(variables.render_check(&texts, None).unwrap(), ["/r/nodes/n2/data", "/r/nodes/n3/data"]);
        assert!(variables.render_all(&texts).is_err());
    }

    #[test]
    fn a_misspelt_variable_is_an_error_that_lists_all() {
        let error = variables("10.0.0.2").render("--listen {{ipp}}").unwrap_err();
        assert!(error.contains("--listen {{ipp}}") && error.contains("port.NAME"), "{error}");
    }

    #[test]
    fn nodes_on_one_loopback_interface_have_their_own_addresses() {
        let variables = variables("127.0.0.1");
        assert_eq!(variables.address("client"), Some("127.3.3.2:7000".parse().unwrap()));
        assert_eq!(variables.nodes[0].ip, "127.3.3.1".parse::<IpAddr>().unwrap());
    }

    #[test]
    fn only_a_line_that_has_nothing_but_tags_loses_its_line_break() {
        for (text, expected) in [
            ("peers{% for p in peers %} {{ p.name }}{% endfor %}\nport 1\n", "peers n1 n3\nport 1\n"),
            ("a{% if id == 1 %} b{% endif %}\nc", "a\nc"),
            ("{{ id }}{% if true %}{% endif %}\nc", "2\nc"),
            ("a {# é #}\nb", "a \nb"),
            ("{% raw %}{{ x %}\n{% y %}\n{% endraw %}\nb", "{{ x %}\n{% y %}\nb"),
            ("{% raw %}{{ x }}{% endraw %}\nb", "{{ x }}\nb"),
            ("a{% if true -%}\nb{% endif +%}\nc", "ab\nc"),
            ("run \\\n  {% if true %}\n  -a \\\n  {% endif %}{# why #}\n  -b", "run \\\n  -a \\\n  -b"),
            ("{% for p in peers %}peer {{ p.id }}\n{% endfor %}\nend", "peer 1\npeer 3\nend"),
            ("echo ${x%}\n{{ id }}", "echo ${x%}\n2"),
        ] {
            assert_eq!(variables("10.0.0.2").render(text).unwrap(), expected, "{text:?}");
        }
    }
}
