//! Calls the user's `kubectl`, which knows the cluster and the credentials.
//!
//! Every call has limits on its time and its output, and is killed if this process ends. The output goes to
//! temporary files. If a call is slow, its standard error is shown while it runs, because a credential plugin
//! may be waiting for the user to log in.

use super::objects::{list, text};
use cluster::HarnessError;
use http::Uri;
use linux::log_file;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, IsTerminal, Read, Seek, Write};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// The time limit of one call. The option `--request-timeout` would make kubectl ignore the credentials of a
/// pod in which it runs.
const TIME_LIMIT: Duration = Duration::from_secs(45);
/// The time limit of a login, in which the user takes part.
const LOGIN_TIME: Duration = Duration::from_secs(600);
/// Once a call has taken this long, its error output is shown at once. It may be a prompt to log in.
const SLOW: Duration = Duration::from_secs(3);

/// The context and the namespace of a sweep or a run; `None` for the defaults of kubectl. They stay the same
/// if the user selects others later.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Kubectl {
    context: Option<String>,
    namespace: Option<String>,
    /// A shell script that stands for kubectl.
    #[cfg(test)]
    #[serde(skip)]
    script: Option<std::path::PathBuf>,
}

/// The pods of a namespace in the API, for requests that kubectl has no command for.
pub(super) struct RawPods {
    options: Vec<String>,
    path: String,
}

impl RawPods {
    /// Returns the arguments of kubectl for a raw request. `rest` is appended to the pods' URL path.
    pub fn arguments(&self, verb: &str, rest: &str) -> Vec<String> {
        [&[verb.to_owned(), format!("--raw={}{rest}", self.path)], &self.options[..]].concat()
    }
}

/// The output of a call that has ended.
struct Output {
    is_success: bool,
    data: String,
    errors: String,
}

impl Kubectl {
    /// Selects the given context, or else the current one, and its namespace. Inside a pod, there is neither.
    ///
    /// # Errors
    /// If kubectl cannot be started, or does not know the context.
    pub fn select(context: Option<&str>) -> Result<Kubectl, HarnessError> {
        let named = Kubectl::default().with(context.map(str::to_owned), None);
        let output = named.call(&["config", "view", "--minify", "--output=json"], "")?;
        if !output.is_success
            && let Some(context) = context
        {
            let error = HarnessError::new(format!("use the context {context}"), cause(&output.errors));
            return Err(error.advise("`kubectl config get-contexts` lists the contexts that you have."));
        }

        let config: Value = serde_json::from_str(&output.data).unwrap_or_default();
        let current = &config["contexts"][0];
        let context = current["name"].as_str();
        let namespace = match current["context"]["namespace"].as_str() {
            None if context.is_some() => Some("default"),
            namespace => namespace,
        };
        Ok(named.with(context.map(str::to_owned), namespace.map(str::to_owned)))
    }

    fn with(mut self, context: Option<String>, namespace: Option<String>) -> Kubectl {
        self.context = context;
        self.namespace = namespace;
        self
    }

    /// Returns one that runs this script in a directory, in the namespace `a`.
    #[cfg(test)]
    pub(super) fn scripted(directory: &Path, script: &str) -> Kubectl {
        let file = directory.join("kubectl");
        std::fs::write(&file, format!("cd {}\n{script}", directory.display())).unwrap();
        Kubectl { context: None, namespace: Some("a".to_owned()), script: Some(file) }
    }

    /// Returns the settings of the context. In a pod, there are none.
    fn configuration(&self) -> Value {
        self.json("read the configuration", &["config", "view", "--minify"], "").unwrap_or_default()
    }

    /// Lets the credential plugin of the context, if it has one, use the terminal for a login. Only the first
    /// call does something.
    pub fn log_in(&self) {
        static DONE: Mutex<BTreeSet<Option<String>>> = Mutex::new(BTreeSet::new());
        // Other threads wait for the login.
        let mut done = DONE.lock();
        if !done.insert(self.context.clone()) || self.configuration()["users"][0]["user"]["exec"].is_null() {
            return;
        }

        let mut command = self.command(&["version"]);
        command
            .stdin(if io::stdin().is_terminal() { Stdio::inherit() } else { Stdio::null() })
            .stdout(Stdio::null());
        linux::process::kill_on_parent_exit(&mut command);
        let _reported_by_next_call =
            command.spawn().and_then(|mut child| wait(&mut child, LOGIN_TIME, || Ok(())));
    }

    /// Returns where the API has the pods of the namespace.
    pub(super) fn raw_pods(&self) -> RawPods {
        // The URL of a server behind a proxy may have a path prefix. Only newer versions of kubectl put that
        // prefix before the path of `--raw`. So it is moved from the server to the path here.
        let cluster = &self.configuration()["clusters"][0]["cluster"];
        let server: Uri = text(&cluster["server"]).parse().unwrap_or_default();
        let prefix = server.path().trim_end_matches('/');

        let mut options = Vec::new();
        if !prefix.is_empty()
            && let Some(scheme) = server.scheme()
            && let Some(host) = server.authority()
        {
            options.push(format!("--server={scheme}://{host}"));
            if let Some(name) = cluster["tls-server-name"].as_str() {
                options.push(format!("--tls-server-name={name}"));
            }
        }
        RawPods { options, path: format!("{prefix}/api/v1/namespaces/{}/pods", self.namespace()) }
    }

    /// Returns the same context with this namespace.
    #[must_use]
    pub fn in_namespace(&self, namespace: &str) -> Kubectl {
        Kubectl { namespace: Some(namespace.to_owned()), ..self.clone() }
    }

    /// Returns the name of the context.
    pub fn context(&self) -> Option<&str> {
        self.context.as_deref()
    }

    /// Returns the name of the namespace; an empty one for the default of kubectl.
    pub fn namespace(&self) -> &str {
        self.namespace.as_deref().unwrap_or_default()
    }

    /// Returns the command for these arguments.
    pub fn command(&self, arguments: &[&str]) -> Command {
        #[cfg(test)]
        if let Some(script) = &self.script {
            let mut command = Command::new("sh");
            command.arg(script).args(arguments);
            return command;
        }

        let mut command = Command::new("kubectl");
        if let Some(context) = &self.context {
            command.arg(format!("--context={context}"));
        }
        if let Some(namespace) = &self.namespace {
            command.arg(format!("--namespace={namespace}"));
        }
        command.args(arguments);
        command
    }

    /// Describes the context and the namespace.
    pub fn place(&self) -> String {
        match (&self.context, &self.namespace) {
            (Some(context), Some(namespace)) => format!("namespace {namespace} of context {context}"),
            (None, Some(namespace)) => format!("namespace {namespace} of the cluster of this pod"),
            _ => "the default namespace of kubectl".to_owned(),
        }
    }

    /// Runs kubectl with this input and returns its output. `doing` completes "cannot …".
    ///
    /// # Errors
    /// If it fails.
    pub fn text(&self, doing: &str, arguments: &[&str], input: &str) -> Result<String, HarnessError> {
        let output = self.call(arguments, input)?;
        if output.is_success { Ok(output.data) } else { Err(HarnessError::new(doing, cause(&output.errors))) }
    }

    /// Like [`Kubectl::text`], but a failure counts only if nothing was printed.
    pub(super) fn printed(&self, doing: &str, arguments: &[&str]) -> Result<String, HarnessError> {
        let Output { data, errors, .. } = self.call(arguments, "")?;
        if data.is_empty() { Err(HarnessError::new(doing, cause(&errors))) } else { Ok(data) }
    }

    /// Runs kubectl, and appends its output to a log, which it keeps within the limit.
    pub(super) fn append_to(&self, log: &Path, arguments: &[&str]) -> io::Result<()> {
        let file = File::options().create(true).append(true).open(log)?;
        let mut command = self.command(arguments);
        command.stdin(Stdio::null()).stdout(file).stderr(Stdio::null());
        linux::process::kill_on_parent_exit(&mut command);
        let _partial_log_stays = wait(&mut command.spawn()?, TIME_LIMIT, || {
            let _reported_below = log_file::limit(log);
            Ok(())
        });
        log_file::limit(log)
    }

    /// Like [`Kubectl::text`], for output as JSON.
    ///
    /// # Errors
    /// If it fails.
    pub fn json(&self, doing: &str, arguments: &[&str], input: &str) -> Result<Value, HarnessError> {
        let text = self.text(doing, &[arguments, &["--output=json"]].concat(), input)?;
        serde_json::from_str(&text)
            .map_err(|why| HarnessError::new(doing, format!("kubectl printed no JSON: {why}")))
    }

    /// Returns all objects of a kind.
    pub(super) fn items(&self, kind: &str) -> Result<Vec<Value>, HarnessError> {
        Ok(list(&self.json(&format!("list the {kind}"), &["get", kind], "")?["items"]).cloned().collect())
    }

    /// Returns those of these rights that the user lacks. Each is written as the arguments of
    /// `kubectl auth can-i`.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub fn missing_rights(&self, rights: &[&'static str]) -> Result<Vec<&'static str>, HarnessError> {
        // The first call shows whether the cluster can be reached. The others are parallel, since each takes
        // a round trip.
        let mut missing = Vec::new();
        if !self.has_right(rights[0])? {
            missing.push(rights[0]);
        }

        thread::scope(|scope| {
            let calls: Vec<_> =
                rights[1..].iter().map(|right| (*right, scope.spawn(|| self.has_right(right)))).collect();
            for (right, call) in calls {
                let Ok(has_right) = call.join() else { continue };
                if !has_right? {
                    missing.push(right);
                }
            }
            Ok(missing)
        })
    }

    fn has_right(&self, right: &str) -> Result<bool, HarnessError> {
        let arguments: Vec<&str> = ["auth", "can-i"].into_iter().chain(right.split(' ')).collect();
        let output = self.call(&arguments, "")?;
        if output.is_success || output.data.starts_with("no") {
            return Ok(output.is_success);
        }
        Err(HarnessError::new(format!("use {}", self.place()), cause(&output.errors))
            .advise("Select a context whose cluster `kubectl get pods` reaches."))
    }

    fn call(&self, arguments: &[&str], input: &str) -> Result<Output, HarnessError> {
        call(self.command(arguments), input).map_err(|error| match error.kind() {
            ErrorKind::NotFound => HarnessError::new("start kubectl", "it is not in PATH")
                .advise("Install it, and select the context of your cluster."),
            _ => HarnessError::new(format!("run kubectl {} in {}", arguments[0], self.place()), error),
        })
    }
}

/// Returns the sentence that the user lacks these rights.
pub fn may_not(rights: &[&str]) -> String {
    format!("you may not {}", rights.join(", ").replace(" --subresource=", "/"))
}

fn call(mut command: Command, input: &str) -> io::Result<Output> {
    // Nothing may be created after a killed run was cleaned up.
    linux::process::kill_on_parent_exit(&mut command);

    // Files cannot fill up and block kubectl. The input may have passwords, so it goes through a pipe.
    let mut data_file = tempfile::tempfile()?;
    let mut errors_file = tempfile::tempfile()?;
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(data_file.try_clone()?)
        .stderr(errors_file.try_clone()?)
        .spawn()?;
    let pipe = child.stdin.take();
    let input = input.to_owned();
    let begun = Instant::now();
    thread::spawn(move || pipe.map(|mut pipe| pipe.write_all(input.as_bytes())));

    let mut shown = 0;
    let status = wait(&mut child, TIME_LIMIT, || {
        if begun.elapsed() > SLOW {
            for line in new_notices(&errors_file, &mut shown) {
                tracing::warn!("kubectl: {line}");
            }
        }
        linux::output::check(&data_file)?;
        linux::output::check(&errors_file)
    })?;
    let data = written(&mut data_file)?;
    let errors = written(&mut errors_file)?;
    Ok(Output { is_success: status.success(), data, errors })
}

/// Waits for the exit of kubectl, and kills it after a time. It calls `meanwhile` regularly, and kills
/// kubectl if that fails.
fn wait(
    child: &mut Child,
    limit: Duration,
    mut meanwhile: impl FnMut() -> io::Result<()>,
) -> io::Result<ExitStatus> {
    let begun = Instant::now();
    loop {
        if let Some(status) = child.try_wait()? {
            return Ok(status);
        }
        if begun.elapsed() > limit {
            child.kill().and_then(|()| child.wait())?;
            return Err(io::Error::other(format!("the cluster did not answer in {} s", limit.as_secs())));
        }
        if let Err(error) = meanwhile() {
            child.kill().and_then(|()| child.wait())?;
            return Err(error);
        }
        thread::sleep(Duration::from_millis(10));
    }
}

/// Returns the lines after the first `shown` bytes of the error output, except the errors and warnings of
/// kubectl itself.
fn new_notices(errors: &File, shown: &mut u64) -> Vec<String> {
    // kubectl shares the file offset, so `read_at` is used, which does not move it.
    let mut buffer = [0; 4096];
    let length = errors.read_at(&mut buffer, *shown).unwrap_or(0);
    *shown += length as u64;

    let new = String::from_utf8_lossy(&buffer[..length]);
    messages(&new).filter(|line| !is_of_kubectl(line)).map(str::to_owned).collect()
}

/// Returns whether a line is an error or a warning of kubectl itself.
fn is_of_kubectl(line: &str) -> bool {
    ["Error", "error", "Warning", "Defaulted"].iter().any(|word| line.starts_with(word))
}

/// Returns whether a line is of the log of kubectl, which begins with a letter and a date, as in `E0131`.
fn is_log(line: &str) -> bool {
    line.get(1..5).is_some_and(|date| date.bytes().all(|byte| byte.is_ascii_digit()))
}

/// Returns the lines of the error output of kubectl that are not of its log.
fn messages(errors: &str) -> impl Iterator<Item = &str> {
    errors.lines().map(str::trim).filter(|line| !line.is_empty() && !is_log(line))
}

/// Returns whether a call that has failed for this reason has certainly changed nothing. After a timeout, a
/// broken connection or an error of the server, its request may have been executed.
pub(super) fn is_refusal(why: &str) -> bool {
    const STATUSES: [&str; 8] = [
        "Forbidden",
        "Unauthorized",
        "NotFound",
        "Conflict",
        "TooManyRequests",
        "Invalid",
        "BadRequest",
        "MethodNotAllowed",
    ];
    const PHRASES: [&str; 6] = [
        " is forbidden",
        " is invalid",
        "denied the request",
        "can't restart",
        "was refused",
        "connection refused",
    ];
    STATUSES.iter().any(|status| why.contains(&format!("({status})")))
        || PHRASES.iter().any(|phrase| why.contains(phrase))
}

/// Retries a read-modify-write while it fails with a conflict, up to ten times.
pub(super) fn until_no_conflict<T>(
    mut change: impl FnMut() -> Result<T, HarnessError>,
) -> Result<T, HarnessError> {
    for _ in 0..10 {
        match change() {
            Err(error) if error.why.contains("(Conflict)") => thread::sleep(Duration::from_millis(100)),
            result => return result,
        }
    }
    change()
}

/// Returns the text that a process has written into a temporary file.
///
/// # Errors
/// If the file cannot be read, or is too long.
pub fn written(file: &mut (impl Read + Seek)) -> io::Result<String> {
    file.rewind()?;
    linux::output::read_text(file)
}

/// Returns the error output of kubectl as one line, without the lines of its log, which repeat the cause.
pub fn cause(errors: &str) -> String {
    let lines: Vec<&str> = messages(errors).collect();
    if lines.is_empty() { "kubectl failed without a message".to_owned() } else { lines.join(" ") }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_to_log_in_is_shown_once_while_the_call_waits() {
        let mut errors = tempfile::tempfile().unwrap();
        let mut shown = 0;
        errors.write_all(b"E0101 10:00:00 retrying\nEnter the code AB-12.\nError from server: no\n").unwrap();
        assert_eq!(new_notices(&errors, &mut shown), ["Enter the code AB-12."]);
        assert!(new_notices(&errors, &mut shown).is_empty());
    }

    #[test]
    fn a_call_that_prints_too_much_fails_whether_it_goes_on_or_exits() {
        let directory = tempfile::tempdir().unwrap();
        for script in [
            "truncate -s 65M /dev/stdout; exec sleep 100",
            "truncate -s 65M /dev/stderr; exec sleep 100",
            "exec truncate -s 65M /dev/stdout",
        ] {
            let kubectl = Kubectl::scripted(directory.path(), script);
            let error = kubectl.text("list the pods", &["get"], "").map(|text| text.len()).unwrap_err();
            assert!(error.why.contains("printed more than 64 MiB"), "{script}: {error}");
        }
    }

    #[test]
    fn a_flooded_log_of_a_pod_is_shortened() {
        let directory = tempfile::tempdir().unwrap();
        let log = directory.path().join("pod.log");
        File::create(&log).unwrap().set_len(log_file::LIMIT).unwrap();
        Kubectl::scripted(directory.path(), "echo last").append_to(&log, &["logs"]).unwrap();
        assert!(log_file::was_shortened(&File::open(&log).unwrap()));
        assert_eq!(log_file::tail(&log, 5).unwrap(), b"last\n");
    }

    #[test]
    fn raw_requests_keep_the_path_of_a_server_behind_a_proxy() {
        let directory = tempfile::tempdir().unwrap();
        let arguments = |server: &str| {
            let script = format!(r#"echo '{{"clusters": [{{"cluster": {{"server": "{server}"}}}}]}}'"#);
            Kubectl::scripted(directory.path(), &script).raw_pods().arguments("get", "/b").join(" ")
        };
        assert_eq!(arguments("https://host:1/"), "get --raw=/api/v1/namespaces/a/pods/b");
        assert_eq!(
            arguments("https://host/k8s/c"),
            "get --raw=/k8s/c/api/v1/namespaces/a/pods/b --server=https://host"
        );
    }
}
