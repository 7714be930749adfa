//! Plots each anomaly into an SVG file, and cycles of transactions also into a file for Graphviz.

use crate::store::files;
use checkers::Report;
use cluster::HarnessError;
use history::History;
use std::path::Path;

/// The maximum number of plots of one check; all anomalies are described in text.
const MAX_PLOTS: usize = 24;

/// Plots anomalies as SVG files in `directory`, with names that start with `name`: the first `MAX_PLOTS` that
/// refer to events. Returns for each plot the index of the report, the index of the anomaly in that report,
/// and the file name.
///
/// # Errors
/// If a file cannot be written.
pub fn draw(
    reports: &[Report],
    history: &History,
    directory: &Path,
    name: &str,
) -> Result<Vec<(usize, usize, String)>, HarnessError> {
    let anomalies = reports.iter().enumerate().flat_map(|(at, report)| {
        report.anomalies.iter().enumerate().map(move |(number, anomaly)| (at, number, anomaly))
    });
    // An anomaly without events, such as a line of a log, cannot be plotted.
    let shown = anomalies.filter(|(_, _, anomaly)| !anomaly.events.is_empty());
    let mut drawn = Vec::new();
    for (place, (report, number, anomaly)) in shown.take(MAX_PLOTS).enumerate() {
        let kind: String =
            anomaly.name.chars().map(|c| if c.is_ascii_alphanumeric() { c } else { '-' }).collect();
        let file = format!("{name}{}-{kind}.svg", place + 1);
        let path = directory.join(&file);
        files::create_directory(directory, "")
            .and_then(|_| files::replace(directory, &file, anomaly.svg(history)))
            .and_then(|()| {
                anomaly.dot().map_or(Ok(()), |dot| {
                    files::replace(directory, Path::new(&file).with_extension("dot"), dot)
                })
            })
            .map_err(|error| HarnessError::new(format!("draw {}", path.display()), error))?;
        drawn.push((report, number, file));
    }
    Ok(drawn)
}
