//! The page of a comparison.

use super::chart;
use super::matrix::{self, Summary};
use super::{axis, plots, table};
use crate::compare::scenario::{NO_FAULT, RANDOM};
use crate::compare::{Cell, Comparison, Row, SystemMeasurement};
use minijinja::value::Serde;
use minijinja::{Value, context};
use runner::check::promises::Promises;
use runner::report::{markup, promises, results};
use runner::spec::command::quote_for_shell;
use runner::spec::command::without_option;

/// Returns the page, which has the text `csv` for download.
pub fn html(comparison: &Comparison, promised: &Promises, csv: &str) -> String {
    let throughput = plots::axis_of_throughput(comparison);
    let columns = comparison.columns().into_iter().enumerate();
    let columns: Vec<_> =
        columns.map(|(index, measured)| values_of_column(index, measured, comparison)).collect();
    let mut rows = Vec::new();
    for row in &comparison.scenarios {
        // Runs at different rates differ in length, and the plots of the axis count their waiting.
        let is_by_rate =
            row.name == NO_FAULT && comparison.axis.as_ref().is_some_and(|axis| axis.name == "rate");
        let plots = if is_by_rate { Vec::new() } else { plots::of_row(row, &throughput, row.name != RANDOM) };
        rows.push(values_of_row(row, plots));
    }

    let mut leading_plots = Vec::new();
    let mut plots_by_axis = Vec::new();
    if let Some(given) = &comparison.axis {
        for row in &comparison.scenarios {
            // The first plot of a row is the one that shows its answer. A single row has room for two.
            let leading = if comparison.scenarios.len() == 1 { 2 } else { 1 };
            let mut plots = axis::plots(row, given).into_iter().map(Value::from_safe_string);
            leading_plots.extend(plots.by_ref().take(leading));
            plots_by_axis.extend(plots);
        }
    }

    // The faults of the options are only those of the random mix.
    let options = match comparison.row(RANDOM) {
        Some(_) => comparison.options.clone(),
        None => without_option(&comparison.options, "--nemesis"),
    };
    let title = match &comparison.axis {
        Some(axis) => format!("Results by {}", axis.name),
        None => "Which system survives which failure".to_owned(),
    };
    let values = context! {
        csv,
        answer => super::answer::sentences(comparison),
        zones => super::zone_table(comparison),
        leading_plots,
        plots_by_axis,
        verdict => crate::verdict_line(promised),
        promises => Value::from_safe_string(promises::table(promised)),
        conditions => &comparison.conditions,
        notes => &comparison.notes,
        options => quote_for_shell(&options),
        legend => matrix::legend(comparison),
        columns,
        rows,
        costs => Serde(matrix::costs(comparison)),
        costs_are_calm => matrix::row_of_costs(comparison).is_some_and(|row| row.name == NO_FAULT),
    };
    markup::page(&title, include_str!("page.html"), values)
}

fn values_of_column(index: usize, measured: &SystemMeasurement, comparison: &Comparison) -> Value {
    let (system, variant) = measured.system.split_once(':').unwrap_or((&measured.system, ""));
    context! {
        system,
        // The space of zero width lets a narrow column break before a value, and not within it.
        variant => variant.replace(',', ", ").replace('=', "=\u{200b}"),
        name => &measured.system,
        level => &measured.level,
        differences => comparison.differences.get(index),
        colour => chart::colour(index),
    }
}

fn values_of_row(row: &Row, plots: Vec<String>) -> Value {
    let first_run = row.cells.iter().find_map(|cell| cell.timelines.first());
    let lasting = match first_run.map(|run| run.faults.as_slice()) {
        Some([only_fault]) => Some(format!("{:.0} s", only_fault.seconds())),
        _ => None,
    };
    context! {
        name => &row.name,
        is_built_in => row.steps.is_none(),
        title => &row.title,
        about => &row.about,
        lasting,
        cells => row.cells.iter().map(values_of_cell).collect::<Vec<_>>(),
        plots => plots.into_iter().map(Value::from_safe_string).collect::<Vec<_>>(),
        remarks => matrix::remarks(row),
        table => table::rows(row),
    }
}

fn values_of_cell(cell: &Cell) -> Value {
    context! {
        page => cell.run.as_ref().map(|run| markup::address(&format!("{run}/{}", results::PAGE))),
        summary => Serde(Summary::of(cell)),
        system => &cell.measured.system,
        command => &cell.command,
        why => cell.untested.as_ref().unwrap_or(&cell.measured.verdict),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn options_on_the_page_can_be_pasted_into_a_shell() {
        let options = ["--set", "title=a b"].map(str::to_owned).to_vec();
        let page = html(&Comparison { options, ..Comparison::default() }, &Promises::default(), "");
        assert!(page.contains("<code>--set 'title=a b'</code>"), "{page}");
    }
}
