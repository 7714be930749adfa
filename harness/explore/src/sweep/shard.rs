//! Finds the part of a sweep that this machine runs.
//!
//! `--shard 2/5` names the second of five parts. `--shard auto` takes the part from the environment variables
//! of GitLab CI, CircleCI, Buildkite, an indexed Kubernetes Job, or a Slurm array.

/// The environment variables in which a CI system or a scheduler names the part of a machine.
struct Variables {
    index: &'static str,
    total: &'static str,
    /// The index of the first part.
    first: u64,
}

const KNOWN_VARIABLES: [Variables; 4] = [
    Variables { index: "CI_NODE_INDEX", total: "CI_NODE_TOTAL", first: 1 },
    Variables { index: "CIRCLE_NODE_INDEX", total: "CIRCLE_NODE_TOTAL", first: 0 },
    Variables { index: "BUILDKITE_PARALLEL_JOB", total: "BUILDKITE_PARALLEL_JOB_COUNT", first: 0 },
    // An indexed Job of Kubernetes does not say how many parts it has.
    Variables { index: "JOB_COMPLETION_INDEX", total: "", first: 0 },
];

/// Reads `2/5`, `auto` or `auto/5`. Returns the part, counted from 0, and the number of parts. `variable`
/// reads the environment.
pub fn parse(text: &str, variable: impl Fn(&str) -> Option<String>) -> Result<(u64, u64), String> {
    let (part, parts) = text.split_once('/').unwrap_or((text, ""));
    let parts = parts.parse::<u64>().ok();

    let (index, count) = if part == "auto" {
        shard_of_environment(|name| variable(name)?.trim().parse().ok(), parts)?
    } else {
        match (part.parse::<u64>(), parts) {
            (Ok(part @ 1..), Some(parts)) => (part - 1, parts),
            _ => return Err(format!("{text:?} is not a part such as 2/5, nor auto")),
        }
    };

    if index >= count {
        return Err(format!("part {} of {count} does not exist; parts count from 1, as in 2/5", index + 1));
    }
    Ok((index, count))
}

/// Returns the part that the environment names, and the number of parts unless that is given. `number` reads
/// a variable.
fn shard_of_environment(
    number: impl Fn(&str) -> Option<u64>,
    parts: Option<u64>,
) -> Result<(u64, u64), String> {
    for Variables { index, total, first } in KNOWN_VARIABLES {
        if let Some(part) = number(index).and_then(|index| index.checked_sub(first))
            && let Some(count) = parts.or_else(|| number(total))
        {
            return Ok((part, count));
        }
    }
    slurm_shard(&number, parts).unwrap_or_else(|| {
        Err("no known environment variable gives the part; write it, such as 2/5".to_owned())
    })
}

/// Returns the part of a task of a Slurm array, and the number of parts unless that is given; `None` outside
/// of an array. `number` reads a variable.
fn slurm_shard(
    number: &impl Fn(&str) -> Option<u64>,
    parts: Option<u64>,
) -> Option<Result<(u64, u64), String>> {
    let id = number("SLURM_ARRAY_TASK_ID")?;
    let first = number("SLURM_ARRAY_TASK_MIN").unwrap_or(0);
    let step = number("SLURM_ARRAY_TASK_STEP").unwrap_or(1).max(1);
    let count = parts.or_else(|| number("SLURM_ARRAY_TASK_COUNT"))?;
    let offset = id.checked_sub(first)?;
    let span = number("SLURM_ARRAY_TASK_MAX").map(|last| last.saturating_sub(first));
    // With gaps in the indices, some parts would never run. So even a task that could find its part fails.
    if offset % step != 0 || (parts.is_none() && span.is_some_and(|span| span / step >= count)) {
        return Some(Err(
            "the indices of the Slurm array have gaps; use a range such as --array=0-9 or 0-90:10, or \
                         write the part, such as 2/5"
                .to_owned(),
        ));
    }
    Some(Ok((offset / step, count)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_read_from_flags_and_variables() {
        let with = |text: &str, set: &[(&str, &str)]| {
            parse(text, |name| {
                set.iter().find(|(known, _)| *known == name).map(|(_, value)| (*value).to_owned())
            })
        };
        assert_eq!(with("2/5", &[]), Ok((1, 5)));
        assert_eq!(with("auto", &[("CI_NODE_INDEX", "5"), ("CI_NODE_TOTAL", "5")]), Ok((4, 5)));
        assert_eq!(with("auto", &[("CIRCLE_NODE_INDEX", "0"), ("CIRCLE_NODE_TOTAL", "3")]), Ok((0, 3)));
        let slurm =
            [("SLURM_ARRAY_TASK_ID", "12"), ("SLURM_ARRAY_TASK_MIN", "10"), ("SLURM_ARRAY_TASK_COUNT", "4")];
        assert_eq!(with("auto", &slurm), Ok((2, 4)));
        assert_eq!(with("auto/6", &[("JOB_COMPLETION_INDEX", "5")]), Ok((5, 6)));
        for (text, set) in [
            ("auto", &[][..]),
            ("0/5", &[]),
            ("6/5", &[]),
            ("5", &[]),
            ("auto", &[("JOB_COMPLETION_INDEX", "5")]),
        ] {
            assert!(with(text, set).is_err(), "{text}");
        }
    }

    #[test]
    fn each_task_of_a_slurm_array_gets_its_own_part() {
        let of = |values: [u64; 5]| {
            let names = ["ID", "MIN", "MAX", "STEP", "COUNT"].map(|name| format!("SLURM_ARRAY_TASK_{name}"));
            parse("auto", |name| {
                names.iter().position(|known| known == name).map(|at| values[at].to_string())
            })
        };
        assert_eq!([0, 4, 8, 12].map(|id| of([id, 0, 12, 4, 4])), [0, 1, 2, 3].map(|part| Ok((part, 4))));
        // `1-8:3` ends before its maximum.
        assert_eq!([1, 4, 7].map(|id| of([id, 1, 8, 3, 3])), [0, 1, 2].map(|part| Ok((part, 3))));
        assert_eq!(of([5, 5, 5, 1, 1]), Ok((0, 1)));
        for id in [1, 2, 9] {
            assert!(of([id, 1, 9, 1, 3]).unwrap_err().contains("gaps"));
        }
    }
}
