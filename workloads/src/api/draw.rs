//! Draws requests, and learns which choices the system accepts.

use super::ids::{self, Made, Reference, plain};
use super::operation::{Encoding, Field, Operation, Part, Shape};
use super::{ApiWorkload, Values};
use history::Rng;
use serde_json::{Map, Value as Json};
use std::collections::{BTreeMap, BTreeSet};

/// How often a name gets the same value as before in its space, so that requests meet.
const LOYALTY: f64 = 0.85;

/// The largest number of requests that a look makes for one read.
const MAX_VARIANTS: usize = 8;

pub struct Drawer {
    options: ApiWorkload,
    base: String,
    /// The kinds of objects that the operations create.
    kinds: BTreeSet<String>,
    /// For each place and choice: the number of its successes, and of its tries.
    scores: BTreeMap<String, Vec<[f64; 2]>>,
    pub rng: Rng,
}

/// What the requests of one space build on.
#[derive(Debug, Clone, Default)]
pub struct Scene {
    pub made: Vec<Made>,
    /// The paths of its deletions. Writes leave these objects alone, but reads do not.
    pub deleted: Vec<String>,
    favourites: BTreeMap<String, Json>,
}

#[derive(Debug, Clone, Default)]
pub struct Drawn {
    pub text: String,
    /// The choice at each place that has several.
    pub choices: BTreeMap<String, usize>,
    /// Its values that become favourites if it succeeds.
    named: Vec<(String, Json)>,
}

/// How a request relates to an earlier one of its operation.
#[derive(Clone, Copy)]
pub enum Variation<'d> {
    /// It differs at this place alone.
    OneChange(&'d Drawn, &'d str),
    /// It has half of all optional fields.
    Wide,
    /// It has other optional fields of the same object, so that an update of the whole object loses some.
    Complement(&'d Drawn),
}

/// The making of one request.
struct Drawing<'d> {
    drawer: &'d mut Drawer,
    scene: &'d Scene,
    operation: &'d Operation,
    variation: Option<Variation<'d>>,
    /// If all requests are enumerated: what is left of the number of this one, whose digits are its choices.
    number: Option<usize>,
    encoding: Encoding,
    drawn: Drawn,
}

impl Drawn {
    /// Makes later requests prefer its values, for the names that have no favourite yet.
    pub fn favour(&self, scene: &mut Scene) {
        for (name, value) in &self.named {
            scene.favourites.entry(name.clone()).or_insert_with(|| value.clone());
        }
    }
}

impl Drawer {
    pub fn new(options: ApiWorkload, base: &str, writes: &[Operation], rng: Rng) -> Drawer {
        let base = options.base.as_deref().unwrap_or(base).trim_matches('/');
        let base = if base.is_empty() { " /".to_owned() } else { format!(" /{base}/") };
        let kinds = writes.iter().filter_map(|it| ids::created_by(&it.name)).collect();
        Drawer { options, base, kinds, scores: BTreeMap::new(), rng }
    }

    /// Returns `None` if the scene lacks an object that the operation needs.
    pub fn draw(
        &mut self,
        operation: &Operation,
        scene: &Scene,
        variation: Option<Variation<'_>>,
    ) -> Option<Drawn> {
        let encoding = Encoding::Hole;
        let drawn = Drawn::default();
        Some(
            Drawing { drawer: self, scene, operation, variation, number: None, encoding, drawn }.request()?.0,
        )
    }

    /// Returns all requests of a read if they are few, and else some.
    pub fn variants(&mut self, operation: &Operation, scene: &Scene) -> Vec<Drawn> {
        let mut all = Vec::new();
        for number in (0..=MAX_VARIANTS).map(Some) {
            let encoding = Encoding::Hole;
            let drawn = Drawn::default();
            match (Drawing { drawer: self, scene, operation, variation: None, number, encoding, drawn })
                .request()
            {
                Some((drawn, Some(0))) => all.push(drawn),
                _ => return all,
            }
        }
        (0..3).filter_map(|_| self.draw(operation, scene, None)).collect()
    }

    pub fn learn(&mut self, drawn: &Drawn, scene: &mut Scene, has_succeeded: bool) {
        for (place, choice) in &drawn.choices {
            let scores = self.scores.entry(place.clone()).or_default();
            scores.resize(scores.len().max(choice + 1), [0.0; 2]);
            scores[*choice] = [scores[*choice][0] + f64::from(has_succeeded), scores[*choice][1] + 1.0];
        }
        if has_succeeded {
            drawn.favour(scene);
        }
    }

    /// Returns the kinds of objects that the required or all fields of an operation name, and that the scene
    /// lacks.
    pub fn missing_kinds(&self, operation: &Operation, scene: &Scene, are_all: bool) -> Vec<String> {
        let is_listed =
            |field: &Field| matches!(self.options.values.get(&field.name), Some(Values::Listed(_)));
        let references =
            operation.fields().filter(|it| (are_all || it.is_required) && !is_listed(it)).map(Reference::of);
        let missing = references.filter(|it| it.among(&scene.made).is_empty());
        missing.filter_map(|it| it.kinds.into_iter().find(|kind| self.kinds.contains(kind))).collect()
    }

    /// Returns the place of one of these weights, with a chance in proportion to it.
    pub fn weighted(&mut self, weights: &[f64]) -> usize {
        let mut left = self.rng.fraction() * weights.iter().sum::<f64>();
        let is_reached = |weight: &f64| {
            left -= weight;
            left < 0.0
        };
        weights.iter().position(is_reached).unwrap_or(0)
    }
}

impl Drawing<'_> {
    fn request(mut self) -> Option<(Drawn, Option<usize>)> {
        let mut text = String::new();
        for (at, part) in self.operation.parts.iter().enumerate() {
            match part {
                Part::Text(own) if at == 0 => text += &own.replacen(" /", &self.drawer.base, 1),
                Part::Text(own) => text += own,
                Part::Value(field, encoding) => {
                    self.encoding = *encoding;
                    text += &encoded(
                        &self.value(field, &field.shape, &format!("{} {at}", self.operation.name))?,
                        *encoding,
                    );
                }
            }
        }
        Some((Drawn { text, ..self.drawn }, self.number))
    }

    /// Chooses among values with these weights, and prefers those that have succeeded at this place.
    fn choose(&mut self, place: &str, mut weights: Vec<f64>) -> usize {
        let count = weights.len();
        if count < 2 {
            return 0;
        }
        for (choice, weight) in weights.iter_mut().enumerate() {
            let [successes, tries] =
                self.drawer.scores.get(place).and_then(|it| it.get(choice)).unwrap_or(&[0.0; 2]);
            let rate = (successes + 0.5) / (tries + 1.0);
            *weight *= rate * rate * rate;
        }

        let earlier = |drawn: &Drawn| drawn.choices.get(place).copied().filter(|it| *it < count);
        let fixed = match self.variation {
            Some(Variation::OneChange(drawn, changed)) if changed == place => {
                weights[earlier(drawn).unwrap_or(0)] = 0.0;
                None
            }
            Some(Variation::OneChange(drawn, _)) => earlier(drawn),
            Some(Variation::Complement(drawn)) if self.encoding == Encoding::Segment => earlier(drawn),
            _ => self.number.map(|it| it % count),
        };
        self.number = self.number.map(|it| it / count);
        let choice = fixed.unwrap_or_else(|| self.drawer.weighted(&weights));
        self.drawn.choices.insert(place.to_owned(), choice);
        choice
    }

    fn value(&mut self, field: &Field, shape: &Shape, place: &str) -> Option<Json> {
        let given = match self.drawer.options.values.get(&field.name) {
            Some(Values::Listed(all)) => Some(all.clone()),
            Some(Values::From { operations, field: name }) => Some(self.typed(
                ids::named(&self.scene.made, operations, name.as_ref().unwrap_or(&field.name)),
                shape,
            )),
            None => None,
        };

        match (shape, given) {
            (Shape::List(element), given) if !given.iter().flatten().any(Json::is_array) => {
                Some(Json::Array(vec![self.value(field, element, place)?]))
            }
            (Shape::Sequence(fields), _) => {
                Some(self.fields(fields, place)?.into_iter().map(|it| it.1).collect())
            }
            (_, Some(given)) => self.one_of(field, &given, place),
            (Shape::Object(fields), _) => Some(Map::from_iter(self.fields(fields, place)?).into()),
            (Shape::OneOf(shapes), _) => {
                let choice = self.choose(place, vec![1.0; shapes.len()]);
                self.value(field, shapes.get(choice)?, &format!("{place}|{choice}"))
            }
            (Shape::Choice(values), _) => self.one_of(field, values, place),
            (Shape::Scalar(values), _) => self.id_or(field, shape, values, place),
            (Shape::List(_), None) => None,
        }
    }

    /// Returns the id of an object of the scene if the field names one, and else one of these values.
    fn id_or(&mut self, field: &Field, shape: &Shape, values: &[Json], place: &str) -> Option<Json> {
        let reference = Reference::of(field);
        let mut all = self.typed(reference.among(&self.scene.made), shape);
        let own = ids::created_by(&self.operation.name);
        let is_created =
            reference.kinds.iter().any(|it| self.drawer.kinds.contains(it) && Some(it) != own.as_ref());

        // The answer to a creation need not repeat the name that it has supplied.
        let is_of_kind =
            |made: &Made| ids::created_by(&made.operation).is_some_and(|it| reference.kinds.contains(&it));
        let is_made = self.scene.made.iter().any(is_of_kind);
        let needs_object = match values[0].is_number() {
            // A guessed number would be the id of an object of another space.
            true => reference.is_id || !all.is_empty() || is_created && !is_made,
            false if self.encoding == Encoding::Segment && is_created => {
                !is_made || reference.is_id && !all.is_empty() || plain(&values[0]).starts_with('0')
            }
            false => reference.is_id && (is_created || !all.is_empty() || self.encoding == Encoding::Hole),
        };
        if self.number.is_none() {
            all.retain(|it| {
                !self.scene.deleted.iter().any(|path| path.ends_with(plain(it).trim_matches(BARE)))
            });
        }
        if !needs_object && (all.is_empty() || self.choose(&format!("{place}&"), vec![5.0, 1.0]) == 1) {
            all = values
                .iter()
                .take(if self.encoding == Encoding::Segment { 2 } else { values.len() })
                .cloned()
                .collect();
        }
        self.one_of(field, &all, place)
    }

    /// Returns the last two symbols as values. In JSON, one that stands for a number is marked to lose its
    /// quotation marks.
    fn typed(&self, mut symbols: Vec<String>, shape: &Shape) -> Vec<Json> {
        let is_number = |symbol: &str| {
            let (step, pointer) = symbol[2..symbol.len() - 1].split_once('/').unwrap_or_default();
            let made = self.scene.made.iter().find(|it| it.step.to_string() == step);
            let wants_number = matches!(shape, Shape::Scalar(values) if values[0].is_number());
            wants_number
                || made.and_then(|it| it.answer.pointer(&format!("/{pointer}"))).is_some_and(Json::is_number)
        };
        let last = symbols.split_off(symbols.len().saturating_sub(2)).into_iter();
        last.map(|it| {
            if self.encoding == Encoding::Json && is_number(&it) { format!("{BARE}{it}{BARE}") } else { it }
                .into()
        })
        .collect()
    }

    fn one_of(&mut self, field: &Field, values: &[Json], place: &str) -> Option<Json> {
        let mut weights = vec![1.0; values.len()];
        // The words of a command with many values are numbers and positions, and no names.
        let is_quantity = self.encoding == Encoding::Words && values.len() > 4;
        let names_object = !matches!(self.encoding, Encoding::Json | Encoding::Form(_)) && !is_quantity;
        let name = format!(
            "{}/{}",
            field.collection.as_deref().filter(|_| field.name.len() <= 2).unwrap_or_default(),
            field.name
        );
        for (weight, value) in weights.iter_mut().zip(values).filter(|_| names_object) {
            // A source and a destination should differ, and either may be the favourite.
            let is_twice = self.operation.name.matches(&format!("{{{}}}", field.name)).count() > 1;
            let earlier = self.drawn.named.iter().find(|it| it.0 == name);
            if earlier.is_some_and(|it| it.1 == *value) {
                *weight = 0.1;
            } else if self.scene.favourites.get(&name) == Some(value) && (!is_twice || earlier.is_some()) {
                *weight = (values.len() - 1) as f64 * LOYALTY / (1.0 - LOYALTY);
            }
        }

        let value = values.get(self.choose(place, weights))?.clone();
        if names_object {
            self.drawn.named.push((name, value.clone()));
        }
        Some(value)
    }

    fn fields(&mut self, fields: &[Field], place: &str) -> Option<Vec<(String, Json)>> {
        let mut all = Vec::new();
        let optional = fields.iter().filter(|it| !it.is_required).count() as f64;
        for field in fields {
            let place = format!("{place}.{}", field.name);
            let is_in_body = self.encoding == Encoding::Json;
            let presence = format!("{place}?");
            let chance = match self.variation {
                _ if self.encoding == Encoding::Words => (1.0 / optional).min(0.7),
                _ if !is_in_body => 0.3,
                Some(Variation::Complement(drawn))
                    if drawn.choices.get(&presence) == Some(&1) && optional > 1.0 =>
                {
                    0.0
                }
                Some(Variation::Complement(_)) => 0.8,
                Some(Variation::Wide) => 0.5,
                _ => (2.5 / optional).min(0.85),
            };
            if field.is_required || self.choose(&presence, vec![1.0 - chance, chance]) == 1 {
                match self.value(field, &field.shape, &place) {
                    Some(value) => all.push((field.name.clone(), value)),
                    None if field.is_required => return None,
                    None => drop(self.drawn.choices.remove(&presence)),
                }
            }
        }
        Some(all)
    }
}

/// Stands around a symbol that is no string in JSON.
const BARE: char = '\u{e000}';

fn encoded(value: &Json, encoding: Encoding) -> String {
    match (encoding, value) {
        (Encoding::Json, _) => {
            value.to_string().replace(&format!("\"{BARE}"), "").replace(&format!("{BARE}\""), "")
        }
        (Encoding::Hole, _) => plain(value),
        (Encoding::Form(_), Json::Object(fields)) if fields.is_empty() => String::new(),
        (Encoding::Form(before), Json::Object(fields)) => {
            let pairs = fields
                .iter()
                .map(|(name, it)| format!("{}={}", escaped(name), encoded(it, Encoding::Segment)));
            format!("{before}{}", Vec::from_iter(pairs).join("&"))
        }
        (Encoding::Words, Json::Array(all)) => all.iter().map(|it| encoded(it, encoding)).collect(),
        (Encoding::Words, _) => format!(" {}", plain(value)),
        (_, Json::Array(all)) => all.iter().map(|it| encoded(it, encoding)).collect::<Vec<_>>().join(","),
        _ => escaped(&plain(value)),
    }
}

/// Escapes a text for a URL, except for its symbols.
pub fn escaped(text: &str) -> String {
    match text.split_once("${").and_then(|(before, rest)| Some((before, rest.split_once('}')?))) {
        Some((before, (name, after))) => format!("{}${{{name}}}{}", escaped(before), escaped(after)),
        None => String::from_iter(form_urlencoded::byte_serialize(text.as_bytes())).replace('+', "%20"),
    }
}
