//! Draws an anomaly as SVG: its operations on a time axis (`timeline.rs`), or a cycle of transactions.
//!
//! A cycle is a column of boxes, one for each transaction, that list its micro-operations. Each arrow between
//! two boxes is labelled with the kind of dependency and its evidence. Text is not measured: its width is
//! estimated from the number of letters. All coordinates are in pixels.

use crate::Anomaly;
use crate::markup::escaped;
use history::History;
use std::fmt::Write;

/// The largest number of cycles that are drawn side by side.
const MAX_CYCLES: usize = 4;
/// The largest number of micro-operations that are written into the box of a transaction.
const MAX_PARTS: usize = 8;

/// The width of a letter in pixels, rounded up.
pub(crate) const LETTER: usize = 7;
/// The width of a bold letter in pixels, as estimated for titles and the names of transactions.
const BOLD_LETTER: usize = 9;
/// The height of a line of text in pixels.
pub(crate) const LINE: usize = 16;
/// The height above the first transaction in pixels, for the title.
const TOP: usize = 46;

/// One step of a cycle of transactions: a transaction, and the reason why the next one must come after it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CycleStep {
    /// The transaction's name in the explanation: `T1`.
    pub name: String,
    /// The process that executed the transaction, and its node: `p3 on n1`. Empty for the initial state.
    pub who: String,
    /// The micro-operations of the transaction, with their results.
    pub parts: Vec<String>,
    /// How the next transaction depends on this one: it overwrote what this one wrote (`ww`), read that
    /// (`wr`), overwrote what this one read (`rw`), follows in the same process (`process`) or in real time
    /// (`realtime`), or must have committed later for another reason (`commit`).
    pub kind: &'static str,
    /// The evidence for the dependency, in words.
    pub why: String,
}

impl Anomaly {
    /// Draws the anomaly and returns the text of an SVG file.
    ///
    /// A cycle of transactions is drawn from top to bottom. For any other anomaly, the operations are drawn
    /// among those around them, in one row for each process. Events are drawn in the order of the history,
    /// equally far apart; an operation that never returned is open to the right. The operations of the
    /// anomaly are numbered and listed below.
    pub fn svg(&self, history: &History) -> String {
        if self.circles.is_empty() { self.timeline(history, true) } else { self.cycle() }
    }

    /// Draws the anomaly like [`Anomaly::svg`], but without the explanation below, for pages that contain it
    /// as text. Each operation is a group whose attribute `data-event` is the [number](history::EventNumber)
    /// of its invocation. A cycle of transactions is drawn as by [`Anomaly::svg`].
    pub fn svg_without_explanation(&self, history: &History) -> String {
        if self.circles.is_empty() { self.timeline(history, false) } else { self.cycle() }
    }

    /// Returns the name of the anomaly, with its object if it concerns a single one.
    pub(crate) fn title(&self) -> String {
        match self.key {
            Some(key) => format!("{} on {key}", self.name),
            None => self.name.clone(),
        }
    }

    /// Draws the cycles side by side, each as a column of boxes with an arrow from each to the next and from
    /// the last to the first.
    fn cycle(&self) -> String {
        const WIDTH: usize = 460;
        let cycles = &self.circles[..self.circles.len().min(MAX_CYCLES)];
        let mut body = String::new();
        let mut height = 0;
        for (column, cycle) in cycles.iter().enumerate() {
            height = height.max(draw_cycle(&mut body, cycle, WIDTH * column + 40, WIDTH - 60));
        }
        let left_out = self.circles.len() - cycles.len();
        let title = match (self.circles.len(), left_out) {
            (1, _) => self.title(),
            (_, 0) => format!("{}: every order contains one of these cycles", self.title()),
            (_, more) => {
                format!("{}: every order contains one of these cycles, or one of {more} more", self.title())
            }
        };
        let width = (WIDTH * cycles.len()).max(20 + BOLD_LETTER * title.chars().count());
        format!("{}{ARROW}{body}</svg>\n", begin(width, height + 16, &title))
    }
}

/// The SVG definition of the arrowhead.
const ARROW: &str = "<defs><marker id=\"arrow\" viewBox=\"0 0 8 8\" refX=\"7\" refY=\"4\" markerWidth=\"8\" markerHeight=\"8\" \
                     orient=\"auto\"><path d=\"M0,0 L8,4 L0,8 z\" fill=\"#444\"/></marker></defs>\n";

/// Draws one cycle with its left edge at `left`. Returns the y coordinate of its bottom.
fn draw_cycle(svg: &mut String, cycle: &[CycleStep], left: usize, width: usize) -> usize {
    let letters = width / LETTER;
    let mut y = TOP;
    for (place, link) in cycle.iter().enumerate() {
        let mut lines: Vec<String> =
            link.parts.iter().take(MAX_PARTS).flat_map(|part| folded(part, letters - 4)).collect();
        if link.parts.len() > MAX_PARTS {
            lines.push(format!("… and {} more", link.parts.len() - MAX_PARTS));
        }
        let height = LINE * (lines.len() + 1) + 10;
        let _ = writeln!(
            svg,
            "<rect x=\"{left}\" y=\"{y}\" width=\"{width}\" height=\"{height}\" rx=\"4\" fill=\"#e4eefc\" stroke=\"#69c\"/>\n\
             <text x=\"{}\" y=\"{}\" font-weight=\"bold\">{}</text><text x=\"{}\" y=\"{}\" fill=\"#555\">{}</text>",
            left + 8,
            y + LINE,
            escaped(&link.name),
            left + 12 + BOLD_LETTER * link.name.chars().count(),
            y + LINE,
            escaped(&link.who)
        );
        write_lines(svg, &lines, left + 16, y + 2 * LINE);
        y += height;

        // Draw the arrow to the next transaction, with the evidence beside it.
        let why = folded(&link.why, letters - 5);
        let from = y;
        let x = left + 20;
        let colour = colour(link.kind);
        let gap = LINE * (why.len() + 1) + 12;
        let dashes =
            if matches!(link.kind, "process" | "realtime") { " stroke-dasharray=\"5 3\"" } else { "" };
        let path = if place + 1 < cycle.len() {
            format!("M{x},{from} V{}", from + gap)
        } else {
            // Back to the first box, around all of them.
            format!("M{x},{from} V{} H{} V{} H{left}", from + gap, left - 24, TOP + 14)
        };
        let _ = writeln!(
            svg,
            "<path d=\"{path}\" fill=\"none\" stroke=\"{colour}\" stroke-width=\"1.6\"{dashes} marker-end=\"url(#arrow)\"/>\n\
             <text x=\"{}\" y=\"{}\" font-weight=\"bold\" fill=\"{colour}\">{}</text>",
            x + 12,
            from + LINE + 2,
            link.kind
        );
        write_lines(svg, &why, x + 12, from + 2 * LINE + 2);
        y += gap;
    }
    y
}

fn colour(kind: &str) -> &'static str {
    match kind {
        "ww" => "#7a3db8",
        "wr" => "#1f7a3d",
        "rw" => "#c00000",
        _ => "#666666",
    }
}

/// Returns the beginning of an SVG file of this size in pixels, with a title.
pub(crate) fn begin(width: usize, height: usize, title: &str) -> String {
    format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" width=\"{width}\" height=\"{height}\" viewBox=\"0 0 {width} \
         {height}\" font-family=\"sans-serif\" font-size=\"11\">\n<rect width=\"100%\" height=\"100%\" \
         fill=\"white\"/>\n<text x=\"10\" y=\"22\" font-size=\"14\" font-weight=\"bold\">{}</text>\n",
        escaped(title)
    )
}

/// Writes lines of text one below the other. The first begins at the position `x`, `y`.
pub(crate) fn write_lines(svg: &mut String, lines: &[String], x: usize, y: usize) {
    for (row, line) in lines.iter().enumerate() {
        let _ = writeln!(svg, "<text x=\"{x}\" y=\"{}\">{}</text>", y + LINE * row, escaped(line));
    }
}

/// Returns the text, cut to the given number of letters.
pub(crate) fn fitted(text: &str, letters: usize) -> String {
    if text.chars().count() <= letters {
        text.to_owned()
    } else if letters < 2 {
        String::new()
    } else {
        text.chars().take(letters - 1).chain(['…']).collect()
    }
}

/// Breaks the text into lines of at most this many letters. A longer word is cut.
pub(crate) fn folded(text: &str, letters: usize) -> Vec<String> {
    let words: Vec<_> = text.split_whitespace().map(|word| fitted(word, letters.max(2))).collect();
    let options = textwrap::Options::new(letters).word_splitter(textwrap::WordSplitter::NoHyphenation);
    textwrap::fill(&words.join(" "), options.break_words(false)).lines().map(str::to_owned).collect()
}

#[cfg(test)]
mod tests {
    use crate::{Checker, FinalSet, Linearizable, ListAppend};
    use history::text;

    #[test]
    fn a_label_has_key_and_value_or_is_left_out() {
        let others = "A:wx7[0,1]; A:rx7[2,3]; A:wx8[4,5]!";
        let history =
            history::text::parse(&format!("{others}; A:wx1[6,7]; B:wx2[8,9]; C:rx1[10,11]")).unwrap();
        let svg =
            crate::Checker::report(&crate::Linearizable::default(), &history).anomalies[0].svg(&history);
        assert!(svg.contains(">write k0 7<") && svg.contains(">read k0 7<"), "{svg}");
        assert!(svg.contains("></text></g>") && !svg.contains('…'), "the failed write has no room: {svg}");
    }

    #[test]
    fn a_stale_read_is_drawn_with_all_its_operations() {
        let history = text::parse("A:wx1[0,1]; B:wx2[2,3]; C:rx1[4,5]; D:wx3[6,?]; E:wy1[7,8]").unwrap();
        let report = Linearizable::default().report(&history);
        let svg = report.anomalies[0].svg(&history);
        assert!(svg.starts_with("<svg ") && svg.ends_with("</svg>\n"), "{svg}");
        assert!(svg.contains("stale read on k0"), "{svg}");
        assert_eq!(svg.matches("#ffd9d9").count(), 3, "{svg}");
        assert_eq!(svg.matches("<rect").count(), 1 + 4, "the other key is left out: {svg}");
        assert_eq!(svg.matches("stroke-dasharray").count(), 1, "one is still open: {svg}");
        assert!(
            svg.contains(">3: p2's read of 1 from k0 on n1 (events 4 and 5)<"),
            "each operation is listed below: {svg}"
        );
    }

    #[test]
    fn the_picture_stays_small_for_a_long_history() {
        let mut script = String::from("A:add1[0,1]; ");
        for n in 0..5_000 {
            script.push_str(&format!("B:add{}[{},{}]; ", n + 2, 2 * n + 2, 2 * n + 3));
        }
        script.push_str("C:r{7}[20000,20001]");
        let history = text::parse(&script).unwrap();
        let report = FinalSet.report(&history);
        let svg = report.anomalies[0].svg(&history);
        assert!(
            svg.matches("<rect").count() <= 1 + crate::explanation::timeline::MAX_OPS && svg.len() < 40_000,
            "{}",
            svg.len()
        );
    }

    #[test]
    fn a_cycle_of_transactions_is_drawn_with_its_evidence() {
        let history = text::parse("A:[ax1 ay1][0,2]; B:[rx1 ry][1,3]").unwrap();
        let report = ListAppend::default().report(&history);
        let svg = report.anomalies[0].svg(&history);
        for part in ["G-single", ">T1<", ">T2<", ">wr<", ">rw<", "append k0 1", "of which 1 is T1's"] {
            assert!(svg.contains(part), "{part}: {svg}");
        }
        assert_eq!(svg.matches("marker-end").count(), 2, "{svg}");
    }
}
