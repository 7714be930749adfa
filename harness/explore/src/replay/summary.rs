//! The results of repeated runs and of branches as text.

use super::repeated_runs::{Occurrences, RepeatedRuns};
use checkers::Verdict;
use runner::report::count::counted;

/// Returns as text in how many runs an anomaly was found, not counting those with the verdict `unknown`;
/// `None` if there are no others.
pub fn share_of_anomalies(verdicts: &[Verdict]) -> Option<String> {
    let [valid, failures, undecided] = [Verdict::Valid, Verdict::Invalid, Verdict::Unknown]
        .map(|wanted| verdicts.iter().filter(|verdict| **verdict == wanted).count() as u32);
    let decided = failures + valid;
    if decided == 0 {
        return None;
    }

    let (low, high) = confidence(failures, decided);
    let share = 100.0 * f64::from(failures) / f64::from(decided);
    let others = if undecided == 0 {
        String::new()
    } else {
        format!("; {} undecided", counted(undecided, "more was", "more were"))
    };
    Some(format!(
        "an anomaly in {failures} of {}: {share:.0} % (95 % confidence: {low:.0} to {high:.0} %){others}",
        counted(decided, "run", "runs")
    ))
}

/// Returns the number of branches with an anomaly as text, and for each anomaly the command that repeats the
/// first one.
pub fn of_branches(branches: &RepeatedRuns) -> String {
    let total: u32 = branches.anomalies.values().map(|runs| runs.count).sum();
    let errors = match branches.errors.len() {
        0 => String::new(),
        count => format!("; errors: {count}"),
    };

    let mut text = format!(
        "an anomaly in {total} of {}{errors}\n",
        counted(branches.verdicts.len(), "branch", "branches")
    );
    for (name, Occurrences { count, first }) in &branches.anomalies {
        text += &format!("{name}: {count}, first with `tribunal replay {}`\n", first.display());
    }
    text
}

/// Returns the 95 % confidence interval of a share, in percent (Wilson's score interval).
fn confidence(count: u32, of: u32) -> (f64, f64) {
    let count = f64::from(count);
    let of = f64::from(of.max(1));
    // The 97.5th percentile of the standard normal distribution.
    let z = 1.96;
    let share = count / of;
    let middle = share + z * z / (2.0 * of);
    let width = z * (share * (1.0 - share) / of + z * z / (4.0 * of * of)).sqrt();
    let scale = 100.0 / (1.0 + z * z / of);
    ((middle - width).max(0.0) * scale, (middle + width) * scale)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn undecided_runs_do_not_count_as_runs_without_an_anomaly() {
        use Verdict::{Invalid, Unknown, Valid};
        let share = |verdicts: &[Verdict]| share_of_anomalies(verdicts).unwrap_or_default();
        assert!(share(&[Valid, Invalid, Valid, Valid]).starts_with("an anomaly in 1 of 4 runs: 25 %"));
        let some = share(&[Unknown, Invalid, Unknown, Valid, Unknown]);
        assert!(some.starts_with("an anomaly in 1 of 2 runs: 50 %"), "{some}");
        assert!(some.ends_with("; 3 more were undecided"), "{some}");
        assert_eq!(share(&[Unknown, Unknown]), "");
    }

    #[test]
    fn confidence_intervals_are_those_of_wilson() {
        let rounded = |count, of| {
            let (low, high) = confidence(count, of);
            (low.round(), high.round())
        };
        assert_eq!(
            [rounded(0, 10), rounded(7, 20), rounded(20, 20)],
            [(0.0, 28.0), (18.0, 57.0), (84.0, 100.0)]
        );
    }
}
