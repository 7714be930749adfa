//! Draws one chart as a complete SVG document, so that it can be saved.
//!
//! Coordinates are SVG user units, and y grows downwards.

use checkers::markup::escaped;

/// The palette of Okabe and Ito, which readers with colour blindness can tell apart, with a darker yellow.
const COLOURS: [&str; 8] =
    ["#0072b2", "#d55e00", "#009e73", "#cc79a7", "#e69f00", "#56b4e9", "#000000", "#8c8400"];
/// The colour of the periods in which a fault is in force.
const FAULT_COLOUR: &str = "#e9e9e9";

const WIDTH: f64 = 480.0;
// The edges of the area with the curves.
const LEFT: f64 = 54.0;
const RIGHT: f64 = 456.0;
const TOP: f64 = 48.0;
const BOTTOM: f64 = 218.0;

pub fn colour(column: usize) -> &'static str {
    COLOURS[column % COLOURS.len()]
}

/// Maps values to coordinates.
#[derive(Clone)]
pub struct Scale {
    low: f64,
    high: f64,
    /// The values with a line or a label, and their labels.
    ticks: Vec<(f64, String)>,
    is_logarithmic: bool,
}

impl Scale {
    fn with_ticks(ticks: &[f64], is_logarithmic: bool) -> Scale {
        // Rounding hides the errors of floating-point numbers.
        let labelled = ticks.iter().map(|tick| (*tick, ((tick * 1e3).round() / 1e3).to_string()));
        Scale { low: ticks[0], high: ticks[ticks.len() - 1], ticks: labelled.collect(), is_logarithmic }
    }

    /// Creates a scale from 0 to at least `most`. It has at most 7 steps, each of 1, 2 or 5 times a power of
    /// ten.
    pub fn linear(most: f64) -> Scale {
        let unit = 10_f64.powf((most.max(0.1) / 7.0).log10().floor());
        let mut steps = [1.0, 2.0, 5.0].into_iter().map(|factor| factor * unit);
        let step = steps.find(|step| 7.0 * step >= most).unwrap_or(10.0 * unit);
        let count = (most / step).ceil().max(1.0) as u32;
        Scale::with_ticks(&(0..=count).map(|tick| f64::from(tick) * step).collect::<Vec<_>>(), false)
    }

    /// Creates a scale for these values: a linear one, unless they span more than a factor of 20.
    pub fn fitting(values: impl Iterator<Item = f64>) -> Scale {
        let mut least = f64::MAX;
        let mut most = 0.0_f64;
        for value in values {
            least = least.min(value.max(0.01));
            most = most.max(value);
        }
        if most / 20.0 <= least {
            return Scale::linear(most);
        }
        let powers = least.log10().floor() as i32..=most.log10().ceil() as i32;
        Scale::with_ticks(&powers.map(|power| 10_f64.powi(power)).collect::<Vec<_>>(), true)
    }

    /// Creates a scale on which the label with the index `i` has the value `i`.
    pub fn of_labels(labels: &[String]) -> Scale {
        let ticks = labels.iter().enumerate().map(|(index, label)| (index as f64, label.clone()));
        Scale { low: -0.5, high: labels.len() as f64 - 0.5, ticks: ticks.collect(), is_logarithmic: false }
    }

    /// Returns the coordinate of a value, if the scale leads from the coordinate `from` to `to`.
    fn coordinate(&self, value: f64, from: f64, to: f64) -> f64 {
        let scaled = |value: f64| if self.is_logarithmic { value.log10() } else { value };
        let offset = scaled(value.clamp(self.low, self.high)) - scaled(self.low);
        from + (to - from) * offset / (scaled(self.high) - scaled(self.low))
    }
}

/// The values of a point on the two scales.
#[derive(Clone, Copy)]
pub struct Point {
    pub x: f64,
    pub y: f64,
}

/// A chart that is being drawn.
pub struct Chart {
    x: Scale,
    y: Scale,
    body: String,
    legend: Vec<(&'static str, String)>,
}

impl Chart {
    pub fn new(x: Scale, y: Scale) -> Chart {
        Chart { x, y, body: String::new(), legend: Vec::new() }
    }

    fn path(&self, points: &[Point]) -> String {
        let mut path = String::new();
        for point in points {
            let x = self.x.coordinate(point.x, LEFT, RIGHT);
            let y = self.y.coordinate(point.y, BOTTOM, TOP);
            path += &format!("{x:.1},{y:.1} ");
        }
        path
    }

    /// Marks a period in which a fault is in force.
    pub fn fault(&mut self, from: f64, to: f64) {
        let from = self.x.coordinate(from, LEFT, RIGHT);
        let to = self.x.coordinate(to, LEFT, RIGHT);
        self.body += &format!(
            r#"<path class="fault" d="M{from:.1} {TOP}V{BOTTOM}H{to:.1}V{TOP}z" fill="{FAULT_COLOUR}"/>"#
        );
        self.name(FAULT_COLOUR, "fault in force");
    }

    pub fn line(&mut self, points: &[Point], colour: &str, is_dashed: bool) {
        let dashes = if is_dashed { "5 4" } else { "none" };
        self.body += &format!(
            r#"<path d="M{}h0" fill="none" stroke="{colour}" stroke-width="1.6" stroke-linecap="round" stroke-dasharray="{dashes}"/>"#,
            self.path(points)
        );
    }

    /// Fills the area within these points faintly.
    pub fn band(&mut self, outline: &[Point], colour: &str) {
        self.body += &format!(r#"<path d="M{}z" fill="{colour}" opacity=".12"/>"#, self.path(outline));
    }

    /// Draws a dot, with a red ring if it stands for an unsafe result.
    pub fn dot(&mut self, point: Point, radius: f64, colour: &str, is_unsafe: bool) {
        let x = self.x.coordinate(point.x, LEFT, RIGHT);
        let y = self.y.coordinate(point.y, BOTTOM, TOP);
        self.body += &format!(r#"<circle cx="{x:.1}" cy="{y:.1}" r="{radius}" fill="{colour}"/>"#);
        if is_unsafe {
            self.body +=
                &format!(r#"<circle class="ring" cx="{x:.1}" cy="{y:.1}" r="9" fill="none" stroke="red"/>"#);
            self.name("none", "red ring: UNSAFE");
        }
    }

    /// Marks a value of the horizontal scale at which a system stayed down.
    pub fn cross(&mut self, x: f64, colour: &str) {
        let x = self.x.coordinate(x, LEFT, RIGHT);
        self.body += &format!(
            r#"<path class="down" d="M{:.1} {TOP}l10 10m0-10l-10 10" stroke="{colour}" stroke-width="2"/>"#,
            x - 5.0
        );
        self.name("none", "×: down until the repair or longer");
    }

    /// Adds a colour to the legend.
    pub fn name(&mut self, colour: &'static str, name: &str) {
        if self.legend.iter().all(|(_, known)| known != name) {
            self.legend.push((colour, name.to_owned()));
        }
    }

    /// Returns the document. `y_name` and `x_name` say what the scales measure.
    pub fn finish(self, title: &str, y_name: &str, x_name: &str) -> String {
        let mut svg = self.body;
        for (tick, text) in &self.y.ticks {
            let y = self.y.coordinate(*tick, BOTTOM, TOP);
            svg += &format!(r##"<path d="M{LEFT} {y:.1}H{RIGHT}" stroke="#0003" stroke-width=".5"/>"##);
            svg += &label(LEFT - 6.0, y + 4.0, "end", text);
        }
        // Of more than ten labels, only every second has room.
        for (tick, text) in self.x.ticks.iter().step_by(self.x.ticks.len().div_ceil(10)) {
            svg += &label(self.x.coordinate(*tick, LEFT, RIGHT), BOTTOM + 16.0, "middle", text);
        }
        svg += &label(10.0, TOP - 12.0, "start", y_name);
        svg += &label(LEFT.midpoint(RIGHT), BOTTOM + 32.0, "middle", x_name);

        // The legend has rows below the chart. A character is estimated to be 7 units wide.
        let mut x = 10.0;
        let mut y = BOTTOM + 52.0;
        for (colour, name) in &self.legend {
            let width = 34.0 + 7.0 * name.chars().count() as f64;
            if x > 10.0 && x + width > WIDTH {
                x = 10.0;
                y += 18.0;
            }
            svg += &format!(r#"<path d="M{x} {y}h16v-9h-16z" fill="{colour}"/>"#);
            svg += &label(x + 20.0, y, "start", name);
            x += width;
        }

        let title = escaped(title);
        let height = y + 10.0;
        format!(
            r#"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 {WIDTH} {height}" role="img" aria-label="{title}" font-family="sans-serif" font-size="12"><rect width="{WIDTH}" height="{height}" fill="white"/><text x="10" y="18" font-weight="bold">{title}</text>{svg}</svg>"#
        )
    }
}

fn label(x: f64, y: f64, anchor: &str, text: &str) -> String {
    format!(r#"<text x="{x:.1}" y="{y:.1}" text-anchor="{anchor}">{}</text>"#, escaped(text))
}
