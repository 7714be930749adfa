//! Writes JUnit's XML format, which CI systems display.

use checkers::markup::escaped;
use std::fmt::Write;

/// How each document begins.
pub const BEGINNING: &str = "<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<testsuites name=\"tribunal\">\n";

/// A `<testsuite>`. Its counts follow from its cases.
pub struct Suite {
    pub name: String,
    /// The duration, if it was measured.
    pub seconds: Option<f64>,
    pub cases: Vec<Case>,
}

/// A `<testcase>`.
pub struct Case {
    pub classname: String,
    pub name: String,
    pub outcome: Outcome,
    /// The duration, if it was measured.
    pub seconds: Option<f64>,
    /// The text of its `<system-out>`.
    pub output: Option<String>,
}

/// How a test case has ended. A `message` is shown in lists, and the `details` on request.
pub enum Outcome {
    Passed,
    Failure { message: String, details: Option<String> },
    Error { message: String, details: Option<String> },
    Skipped { message: String },
}

/// Returns the document with these suites.
pub fn document(suites: &[Suite]) -> String {
    let mut xml = BEGINNING.to_owned();
    for suite in suites {
        suite.write(&mut xml);
    }
    xml + "</testsuites>\n"
}

impl Suite {
    fn write(&self, xml: &mut String) {
        let name = escaped(&self.name);
        let tests = self.cases.len();
        let failures =
            self.cases.iter().filter(|case| matches!(case.outcome, Outcome::Failure { .. })).count();
        let errors = self.cases.iter().filter(|case| matches!(case.outcome, Outcome::Error { .. })).count();

        let _ = write!(
            xml,
            r#"  <testsuite name="{name}" tests="{tests}" failures="{failures}" errors="{errors}""#
        );
        if let Some(seconds) = self.seconds {
            let _ = write!(xml, r#" time="{seconds:.3}""#);
        }
        xml.push_str(">\n");
        for case in &self.cases {
            case.write(xml);
        }
        xml.push_str("  </testsuite>\n");
    }
}

impl Case {
    /// Creates a case without output.
    pub fn new(classname: &str, name: &str, outcome: Outcome) -> Case {
        Case { classname: classname.to_owned(), name: name.to_owned(), outcome, seconds: None, output: None }
    }

    fn write(&self, xml: &mut String) {
        let mut children = Vec::new();
        match &self.outcome {
            Outcome::Passed => {}
            Outcome::Failure { message, details } => {
                children.push(element("failure", message, details.as_deref()))
            }
            Outcome::Error { message, details } => {
                children.push(element("error", message, details.as_deref()))
            }
            Outcome::Skipped { message } => children.push(element("skipped", message, None)),
        }
        if let Some(output) = &self.output {
            children.push(format!("<system-out>{}</system-out>", escaped(output)));
        }

        let _ = write!(
            xml,
            r#"    <testcase classname="{}" name="{}""#,
            escaped(&self.classname),
            escaped(&self.name)
        );
        if let Some(seconds) = self.seconds {
            let _ = write!(xml, r#" time="{seconds:.3}""#);
        }
        if children.is_empty() {
            xml.push_str("/>\n");
        } else {
            let _ = writeln!(xml, ">\n      {}\n    </testcase>", children.join("\n      "));
        }
    }
}

/// Returns the element for the outcome of a case that has not passed.
fn element(tag: &str, message: &str, details: Option<&str>) -> String {
    let message = escaped(message);
    match details {
        Some(details) => format!(r#"<{tag} message="{message}">{}</{tag}>"#, escaped(details)),
        None => format!(r#"<{tag} message="{message}"/>"#),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn suite() -> Suite {
        let failure = Outcome::Failure { message: "a < b".to_owned(), details: Some("why".to_owned()) };
        let error = Outcome::Error { message: "late".to_owned(), details: None };
        let cases = vec![
            Case::new("c", "one", Outcome::Passed),
            Case::new("c", "two", failure),
            Case { output: Some("3 runs".to_owned()), ..Case::new("c", "three", error) },
        ];
        Suite { name: "s".to_owned(), seconds: Some(1.5), cases }
    }

    #[test]
    fn a_suite_counts_its_cases_and_shows_their_outcomes() {
        let expected = r#"<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="tribunal">
  <testsuite name="s" tests="3" failures="1" errors="1" time="1.500">
    <testcase classname="c" name="one"/>
    <testcase classname="c" name="two">
      <failure message="a &lt; b">why</failure>
    </testcase>
    <testcase classname="c" name="three">
      <error message="late"/>
      <system-out>3 runs</system-out>
    </testcase>
  </testsuite>
</testsuites>
"#;
        assert_eq!(document(&[suite()]), expected);
    }
}
