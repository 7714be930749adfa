//! Plots each anomaly into an SVG file, and cycles of transactions also into a file for Graphviz.

use crate::store::files;
use checkers::{Anomaly, Report};
use cluster::HarnessError;
use history::History;
use std::io;
use std::path::Path;

/// The maximum number of plots of one check; all anomalies are described in text.
const MAX_PLOTS: usize = 24;

/// The file with the plot of an anomaly.
pub struct Plot {
    /// The index of the report.
    pub report: usize,
    /// The index of the anomaly in that report.
    pub anomaly: usize,
    /// The name of the file.
    pub file: String,
}

/// Plots anomalies as SVG files in `directory`, with names that start with `name`: the first `MAX_PLOTS` that
/// refer to events.
///
/// # Errors
/// If a file cannot be written.
pub fn draw(
    reports: &[Report],
    history: &History,
    directory: &Path,
    name: &str,
) -> Result<Vec<Plot>, HarnessError> {
    let mut drawn = Vec::new();
    for (report_index, report) in reports.iter().enumerate() {
        for (anomaly_index, anomaly) in report.anomalies.iter().enumerate() {
            if drawn.len() == MAX_PLOTS {
                return Ok(drawn);
            }
            // An anomaly without events, such as a line of a log, cannot be plotted.
            if anomaly.events.is_empty() {
                continue;
            }

            let kind = anomaly.name.replace(|character: char| !character.is_ascii_alphanumeric(), "-");
            let file = format!("{name}{}-{kind}.svg", drawn.len() + 1);
            write_plot(anomaly, history, directory, &file).map_err(|error| {
                HarnessError::new(format!("draw {}", directory.join(&file).display()), error)
            })?;
            drawn.push(Plot { report: report_index, anomaly: anomaly_index, file });
        }
    }
    Ok(drawn)
}

fn write_plot(anomaly: &Anomaly, history: &History, directory: &Path, file: &str) -> io::Result<()> {
    files::create_directory(directory, "")?;
    files::replace(directory, file, anomaly.svg(history))?;
    if let Some(dot) = anomaly.dot() {
        files::replace(directory, Path::new(file).with_extension("dot"), dot)?;
    }
    Ok(())
}
