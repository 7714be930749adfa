//! Calls the user's `kubectl`, which knows the cluster and the credentials.

use cluster::HarnessError;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::io::{self, ErrorKind, Read, Seek, Write};
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

/// The time limit of one call. The option `--request-timeout` would make kubectl ignore the credentials of a pod in which it runs.
const TIME_LIMIT: Duration = Duration::from_secs(45);

/// The context and the namespace of a sweep or a run; `None` for the defaults of kubectl. They stay the same if the user selects others later.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Kubectl {
    context: Option<String>,
    namespace: Option<String>,
}

/// The output of a call that has ended.
struct Output {
    is_success: bool,
    data: String,
    errors: String,
}

impl Kubectl {
    /// Returns a context, or else the current one, with its namespace. In a pod, there are none.
    ///
    /// # Errors
    /// If kubectl cannot be started, or does not know the context.
    pub fn select(context: Option<&str>) -> Result<Kubectl, HarnessError> {
        let named = Kubectl { context: context.map(str::to_owned), namespace: None };
        let output = named.call(&["config", "view", "--minify", "--output=json"], "")?;
        if let Some(context) = context.filter(|_| !output.is_success) {
            let error = HarnessError::new(format!("use the context {context}"), cause(&output.errors));
            return Err(error.advise("`kubectl config get-contexts` lists the contexts that you have."));
        }

        let config: Value = serde_json::from_str(&output.data).unwrap_or_default();
        let text = |pointer| config.pointer(pointer).and_then(Value::as_str).map(str::to_owned);
        let context = text("/contexts/0/name");
        let namespace =
            text("/contexts/0/context/namespace").or(context.as_ref().map(|_| "default".to_owned()));
        Ok(Kubectl { context, namespace })
    }

    /// Returns the same context with this namespace.
    #[must_use]
    pub fn in_namespace(&self, namespace: &str) -> Kubectl {
        Kubectl { context: self.context.clone(), namespace: Some(namespace.to_owned()) }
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
        let mut command = Command::new("kubectl");
        command.args(self.context.iter().map(|context| format!("--context={context}")));
        command.args(self.namespace.iter().map(|namespace| format!("--namespace={namespace}")));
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

    /// Like [`Kubectl::text`], for output as JSON.
    ///
    /// # Errors
    /// If it fails.
    pub fn json(&self, doing: &str, arguments: &[&str], input: &str) -> Result<Value, HarnessError> {
        let text = self.text(doing, &[arguments, &["--output=json"]].concat(), input)?;
        serde_json::from_str(&text)
            .map_err(|why| HarnessError::new(doing, format!("kubectl printed no JSON: {why}")))
    }

    /// Returns those of these rights that the user lacks. Each is written as the arguments of `kubectl auth can-i`.
    ///
    /// # Errors
    /// If the cluster cannot be reached.
    pub fn missing_rights(&self, rights: &[&'static str]) -> Result<Vec<&'static str>, HarnessError> {
        let doing = format!("use {}", self.place());
        let check = |right: &'static str| {
            let output =
                self.call(&Vec::from_iter(["auth", "can-i"].into_iter().chain(right.split(' '))), "")?;
            match output.is_success || output.data.starts_with("no") {
                true => Ok((!output.is_success).then_some(right)),
                false => Err(HarnessError::new(&doing, cause(&output.errors))
                    .advise("Select a context whose cluster `kubectl get pods` reaches.")),
            }
        };
        // The first call may open a login. The others are parallel, since each takes a round trip.
        let mut missing = vec![check(rights[0])?];
        thread::scope(|scope| {
            let calls: Vec<_> = rights[1..].iter().map(|right| scope.spawn(move || check(right))).collect();
            calls
                .into_iter()
                .filter_map(|call| call.join().ok())
                .try_for_each(|it| it.map(|it| missing.push(it)))
        })?;
        Ok(missing.into_iter().flatten().collect())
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
    let files = [tempfile::tempfile()?, tempfile::tempfile()?];
    let mut child =
        command.stdin(Stdio::piped()).stdout(files[0].try_clone()?).stderr(files[1].try_clone()?).spawn()?;
    let (pipe, input, begun) = (child.stdin.take(), input.to_owned(), Instant::now());
    thread::spawn(move || pipe.map(|mut pipe| pipe.write_all(input.as_bytes())));
    let status = loop {
        if let Some(status) = child.try_wait()? {
            break status;
        }
        if begun.elapsed() > TIME_LIMIT {
            child.kill().and_then(|()| child.wait())?;
            return Err(io::Error::other(format!(
                "the cluster did not answer in {} s",
                TIME_LIMIT.as_secs()
            )));
        }
        thread::sleep(Duration::from_millis(10));
    };
    let [data, errors] = files.map(|mut file| written(&mut file));
    Ok(Output { is_success: status.success(), data: data?, errors: errors? })
}

/// Returns the text that a process has written into a temporary file.
///
/// # Errors
/// If the file cannot be read.
pub fn written(file: &mut (impl Read + Seek)) -> io::Result<String> {
    let mut bytes = Vec::new();
    file.rewind().and_then(|()| file.read_to_end(&mut bytes))?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}

/// Returns the error output of kubectl as one line, without the lines of its log, which repeat the cause.
pub fn cause(errors: &str) -> String {
    let is_log =
        |line: &str| line.get(1..5).is_some_and(|date| date.bytes().all(|byte| byte.is_ascii_digit()));
    let lines: Vec<&str> =
        errors.lines().map(str::trim).filter(|line| !line.is_empty() && !is_log(line)).collect();
    if lines.is_empty() { "kubectl failed without a message".to_owned() } else { lines.join(" ") }
}
