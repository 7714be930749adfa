//! Describes the hardware and software of a measurement.

use serde::Serialize;
use std::fs;
use std::thread::available_parallelism;

/// The hardware and software on which benchmarks were run, as their output lists it.
#[derive(Debug, Serialize)]
pub struct Machine {
    /// The model of the processor.
    pub processor: String,
    /// The number of available cores.
    pub cores: usize,
    /// The size of the memory, in GiB.
    pub memory_gib: u64,
    /// The kernel release.
    pub kernel: String,
    /// The version of Tribunal and the type of build.
    pub tribunal: String,
    /// The load average of the last minute, before the measurement.
    pub load: f64,
}

impl Machine {
    /// Describes this machine.
    pub fn here() -> Machine {
        let kib = field("/proc/meminfo", "MemTotal").unwrap_or_default();
        let kib: u64 = kib.split(' ').next().and_then(|kib| kib.parse().ok()).unwrap_or(0);
        let build = if env!("TRIBUNAL_OPT_LEVEL") == "0" { "debug build: slow" } else { "release" };
        Machine {
            processor: field("/proc/cpuinfo", "model name").unwrap_or_else(|| "unknown".to_owned()),
            cores: available_parallelism().map_or(1, usize::from),
            memory_gib: kib.div_ceil(1 << 20),
            kernel: read("/proc/sys/kernel/osrelease").trim().to_owned(),
            tribunal: format!("{} ({build})", env!("CARGO_PKG_VERSION")),
            load: read("/proc/loadavg").split(' ').next().and_then(|load| load.parse().ok()).unwrap_or(0.0),
        }
    }
}

/// Returns the text of a file; an empty one if it cannot be read.
fn read(path: &str) -> String {
    fs::read_to_string(path).unwrap_or_default()
}

/// Returns the value of the first line `name: value` of a file.
fn field(path: &str, name: &str) -> Option<String> {
    let text = read(path);
    let line = text.lines().find(|line| line.starts_with(name))?;
    let (_, value) = line.split_once(':')?;
    Some(value.trim().to_owned())
}
