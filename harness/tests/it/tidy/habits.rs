//! The habits that compress code stay out of the sources. CONTRIBUTING.md says what to write instead.

use super::{product_sources, read, root};
use regex::Regex;

/// Each habit that no source may have: its pattern, and the remedy.
const FORBIDDEN: [(&str, &str); 7] = [
    (r"\blet \((mut )?\w+(, (mut )?\w+)+\) =\s*\([^()]*,", "write one `let` for each value"),
    (r"\.then_some\(|\.then\(\|\|", "write an `if`"),
    (r"\.filter\(\|_\|", "write an `if`"),
    (r"\.(try_)?for_each\(", "write a loop"),
    (r"\|&?it\|", "name the parameter"),
    (r"\b(Vec|String|BTreeSet|BTreeMap)::from_iter\(", "use `collect`"),
    (r"(?m)^ *//.{109,}$", "wrap the comment at 110 columns"),
];

/// A closure in a variable is at times the clearest form, but most are a function or a loop in disguise.
const BOUND_CLOSURE: &str = r"\blet (mut )?\w+ =\s*(move )?\|";
const MOST_BOUND_CLOSURES: usize = 3;

/// Finds the habits in source files.
struct Habits {
    forbidden: Vec<(Regex, &'static str)>,
    bound_closure: Regex,
    test_module: Regex,
}

impl Habits {
    fn new() -> Habits {
        Habits {
            forbidden: FORBIDDEN.iter().map(|(pattern, remedy)| (ascii_regex(pattern), *remedy)).collect(),
            bound_closure: ascii_regex(BOUND_CLOSURE),
            test_module: ascii_regex(r"#\[cfg\(test\)\]\s*mod \w+ \{"),
        }
    }

    /// Returns the line and the remedy of each habit before the tests of a file.
    fn in_source(&self, source: &str) -> Vec<String> {
        let code = self.test_module.split(source).next().unwrap_or_default();
        let mut found = Vec::new();
        for (pattern, remedy) in &self.forbidden {
            for habit in pattern.find_iter(code) {
                found.push(format!("{}: {remedy}", line_at(code, habit.start())));
            }
        }
        if let Some(closure) = self.bound_closure.find_iter(code).nth(MOST_BOUND_CLOSURES) {
            let line = line_at(code, closure.start());
            found
                .push(format!("{line}: too many closures in variables; inline some, or make them functions"));
        }
        found
    }
}

/// Compiles a pattern with the ASCII forms of its classes, because `regex` is built without Unicode tables.
fn ascii_regex(pattern: &str) -> Regex {
    let mut pattern = pattern.to_owned();
    for class in [r"\b", r"\w", r"\s"] {
        pattern = pattern.replace(class, &format!("(?-u:{class})"));
    }
    Regex::new(&pattern).expect("the pattern is valid")
}

fn line_at(text: &str, offset: usize) -> usize {
    text[..offset].matches('\n').count() + 1
}

#[test]
fn sources_have_no_compressing_habits() {
    let habits = Habits::new();
    let mut found = Vec::new();
    for path in product_sources() {
        let name = path.strip_prefix(root()).unwrap().display();
        for habit in habits.in_source(&read(&path)) {
            found.push(format!("{name}:{habit}"));
        }
    }
    assert!(found.is_empty(), "{}", found.join("\n"));
}

#[test]
fn each_habit_is_found_except_in_tests() {
    let habits = Habits::new();
    for code in [
        "let (a, mut b) =\n (1, 2);",
        "is_due.then(|| 1)",
        "step.filter(|_| is_due)",
        "all.try_for_each(send)",
        "all.map(|it| it.0)",
        "Vec::from_iter(all)",
        &format!("// {}", "long ".repeat(22)),
        &"let f = |x| x;".repeat(MOST_BOUND_CLOSURES + 1),
    ] {
        assert_eq!(habits.in_source(code).len(), 1, "{code}");
        assert!(habits.in_source(&format!("#[cfg(test)]\nmod tests {{\n{code}")).is_empty(), "{code}");
    }
    assert!(habits.in_source("let (a, b) = pair(); a.cmp(b).then(c.cmp(d)); let f = |x| x;").is_empty());
}
