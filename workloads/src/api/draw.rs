//! Generates (*draws*) random requests for an operation.
//!
//! Drawing a request is a series of *choices*: which value a field gets, whether an optional field is
//! present, which variant of a schema is used. A *place* is a string that identifies one such decision, made
//! of the name of the operation and the path to the field. The suffix `?` marks the presence of a field, `&`
//! the decision between an id and a plain value, `|n` a variant, and `!` a spare value. [`Scores`]
//! makes the choices more likely that were accepted more often.
//!
//! The [`Scene`] has the earlier answers of a space, from which fields get ids as symbols such as `${3/id}`.
//! It also has a *favourite* value for each name, so that requests tend to touch the same objects.

use super::ids::{self, Made, Reference, plain};
use super::learning::Scores;
use super::operation::{Encoding, Field, Operation, Part, Shape, is_idempotency_key};
use super::{ApiWorkload, Values};
use checkers::own_model::BLANK;
use history::Rng;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::Value as Json;
use std::collections::{BTreeMap, BTreeSet};

/// The probability that a name gets its favourite value, before scores are applied.
const FAVOURITE_PROBABILITY: f64 = 0.85;

/// The largest number of requests that are made for one read operation when a space is read.
const MAX_VARIANTS: usize = 8;

/// The number of random requests for a read that has more than [`MAX_VARIANTS`] possible ones.
const SAMPLED_VARIANTS: usize = 3;

/// Draws requests, and keeps the scores of their choices for the whole run.
pub struct Drawer {
    options: ApiWorkload,
    /// What precedes each path, unless the options or its operation say otherwise.
    base: String,
    /// The kinds of objects that the operations create.
    kinds: BTreeSet<String>,
    scores: Scores,
    pub rng: Rng,
}

/// What the requests of one space build on.
#[derive(Debug, Clone, Default)]
pub struct Scene {
    /// The requests that have succeeded, with their answers.
    pub made: Vec<Made>,
    /// The paths of the deleted objects. Writes leave these objects alone, but reads do not.
    pub deleted: Vec<String>,
    /// The preferred value for each name of a field.
    favourites: BTreeMap<String, Json>,
}

/// A generated request, with the choices that led to it.
#[derive(Debug, Clone, Default)]
pub struct Drawn {
    pub operation: String,
    pub text: String,
    /// The choice at each place that has several.
    pub choices: BTreeMap<String, usize>,
    /// The values that become favourites if the request succeeds, each after its name.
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

/// The state while one request is drawn.
struct Drawing<'d> {
    drawer: &'d mut Drawer,
    scene: &'d Scene,
    operation: &'d Operation,
    variation: Option<Variation<'d>>,
    /// If all requests are enumerated: the rest of this request's number in a mixed radix. A choice among
    /// `count` values takes `number % count`, and leaves `number / count`.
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

    /// Returns the choice at a place, if it is among the first `count` ones.
    fn choice_at(&self, place: &str, count: usize) -> Option<usize> {
        self.choices.get(place).copied().filter(|&choice| choice < count)
    }

    /// Returns the first value that was drawn for a name.
    fn value_of(&self, name: &str) -> Option<&Json> {
        self.named.iter().find(|(other, _)| other == name).map(|(_, value)| value)
    }
}

impl Drawer {
    pub fn new(options: ApiWorkload, base: &str, writes: &[Operation], rng: Rng) -> Drawer {
        let base = base.to_owned();
        let kinds = writes.iter().filter_map(|write| ids::created_by(&write.name)).collect();
        Drawer { options, base, kinds, scores: Scores::default(), rng }
    }

    /// Draws one request. Returns `None` if the scene lacks an object that the operation needs.
    pub fn draw(
        &mut self,
        operation: &Operation,
        scene: &Scene,
        variation: Option<Variation<'_>>,
    ) -> Option<Drawn> {
        let mut drawing = Drawing::new(self, scene, operation);
        drawing.variation = variation;
        drawing.request()
    }

    /// Returns all requests of a read if they are few, and else some.
    pub fn variants(&mut self, operation: &Operation, scene: &Scene) -> Vec<Drawn> {
        let mut all = Vec::new();
        for number in 0..=MAX_VARIANTS {
            let mut drawing = Drawing::new(self, scene, operation);
            drawing.number = Some(number);
            let Some(drawn) = drawing.request() else { return all };
            // If the choices have not used up the number, it is beyond the last request.
            if drawing.number != Some(0) {
                return all;
            }
            all.push(drawn);
        }
        (0..SAMPLED_VARIANTS).filter_map(|_| self.draw(operation, scene, None)).collect()
    }

    /// Learns from the answer to a request. `refusal` is its body, unless the request has succeeded.
    pub fn learn(&mut self, drawn: &Drawn, scene: &mut Scene, refusal: Option<&str>) {
        self.scores.learn(&drawn.operation, &drawn.choices, refusal);
        if refusal.is_none() {
            drawn.favour(scene);
        }
    }

    /// Returns the fields of an operation that name objects which the scene lacks, each with the kind of
    /// these. Without `with_optional`, only required fields count.
    pub fn missing<'o>(
        &self,
        operation: &'o Operation,
        scene: &Scene,
        with_optional: bool,
    ) -> Vec<(&'o Field, String)> {
        let mut missing = Vec::new();
        for field in operation.fields_at_any_depth(with_optional) {
            if matches!(self.options.values.get(&field.name), Some(Values::Listed(_))) {
                continue;
            }
            let reference = Reference::of(field);
            if reference.among(&scene.made).is_empty() {
                match reference.kinds.into_iter().find(|kind| self.kinds.contains(kind)) {
                    Some(kind) => missing.push((field, kind)),
                    None if field.source.is_some() => missing.push((field, String::new())),
                    None => {}
                }
            }
        }
        missing
    }

    /// Returns a random index into the weights, with a probability in proportion to its weight.
    pub fn weighted(&mut self, weights: &[f64]) -> usize {
        let mut left = self.rng.fraction() * weights.iter().sum::<f64>();
        for (index, weight) in weights.iter().enumerate() {
            left -= weight;
            if left < 0.0 {
                return index;
            }
        }
        0
    }
}

impl<'d> Drawing<'d> {
    fn new(drawer: &'d mut Drawer, scene: &'d Scene, operation: &'d Operation) -> Drawing<'d> {
        Drawing {
            drawer,
            scene,
            operation,
            variation: None,
            number: None,
            encoding: Encoding::Hole,
            drawn: Drawn::default(),
        }
    }

    fn request(&mut self) -> Option<Drawn> {
        let mut text = String::new();
        for (at, part) in self.operation.parts.iter().enumerate() {
            match part {
                Part::Text(literal) if at == 0 => text += &literal.replacen(" /", &self.base(), 1),
                Part::Text(literal) => text += literal,
                Part::Value(field, encoding) => {
                    self.encoding = *encoding;
                    let place = format!("{} {at}", self.operation.name);
                    let value = self.value(field, &field.shape, &place)?;
                    text += &encoded(&value, *encoding);
                }
            }
        }
        Some(Drawn { operation: self.operation.name.clone(), text, ..std::mem::take(&mut self.drawn) })
    }

    /// Returns the text that replaces the ` /` after the method, such as ` /api/v1/`.
    fn base(&self) -> String {
        let base =
            self.drawer.options.base.as_ref().or(self.operation.base.as_ref()).unwrap_or(&self.drawer.base);
        match base.trim_matches('/') {
            "" => " /".to_owned(),
            base => format!(" /{base}/"),
        }
    }

    /// Chooses among values with these weights, and prefers those that have succeeded at this place.
    fn choose(&mut self, place: &str, mut weights: Vec<f64>) -> usize {
        let count = weights.len();
        if count < 2 {
            return 0;
        }
        for (choice, weight) in weights.iter_mut().enumerate() {
            *weight *= self.drawer.scores.factor(place, choice);
        }

        // A variation or an enumeration may dictate the choice.
        let fixed = match self.variation {
            Some(Variation::OneChange(earlier, changed)) if changed == place => {
                weights[earlier.choice_at(place, count).unwrap_or(0)] = 0.0;
                None
            }
            Some(Variation::OneChange(earlier, _)) => earlier.choice_at(place, count),
            Some(Variation::Complement(earlier)) if self.encoding == Encoding::Segment => {
                earlier.choice_at(place, count)
            }
            _ => self.number.map(|number| number % count),
        };
        if let Some(number) = &mut self.number {
            *number /= count;
        }
        let choice = fixed.unwrap_or_else(|| self.drawer.weighted(&weights));
        self.drawn.choices.insert(place.to_owned(), choice);
        choice
    }

    /// Draws a value for a field, or returns `None` if there is none. The option `values` takes precedence
    /// over the values of the shape.
    fn value(&mut self, field: &Field, shape: &Shape, place: &str) -> Option<Json> {
        let given = match self.drawer.options.values.get(&field.name) {
            Some(Values::Listed(all)) => Some(all.clone()),
            Some(Values::From { operations, field: name }) => {
                let symbols = ids::named(&self.scene.made, operations, name.as_ref().unwrap_or(&field.name));
                Some(self.typed(symbols, shape))
            }
            None => None,
        };

        match (shape, given) {
            (Shape::WithSpares(usual, spares), given) => {
                let may_use_spares = given.is_none()
                    && self.number.is_none()
                    && field.source.is_none()
                    && self.drawer.scores.needs_spares(&self.operation.name);
                if may_use_spares && self.choose(&format!("{place}!"), vec![1.0, 0.3]) == 1 {
                    return self.one_of(field, spares, &format!("{place}!!"));
                }
                self.value(field, usual, place)
            }
            (Shape::List(element), given) if !given.iter().flatten().any(Json::is_array) => {
                Some(Json::Array(vec![self.value(field, element, place)?]))
            }
            (Shape::Sequence(fields), _) => {
                Some(self.fields(fields, place)?.into_iter().map(|(_, value)| value).collect())
            }
            (_, Some(given)) => self.one_of(field, &given, place),
            (Shape::Object(fields), _) => {
                Some(Json::Object(self.fields(fields, place)?.into_iter().collect()))
            }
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
        let mut candidates = self.typed(reference.among(&self.scene.made), shape);
        let needs_object = self.needs_object(field, &reference, &values[0], !candidates.is_empty());

        // Only reads, which are enumerated, name deleted objects.
        if self.number.is_none() {
            candidates.retain(|id| {
                !self.scene.deleted.iter().any(|path| path.ends_with(plain(id).trim_matches(BARE)))
            });
        }

        // One time in six, a field that may also name no object gets a plain value.
        if !needs_object && (candidates.is_empty() || self.choose(&format!("{place}&"), vec![5.0, 1.0]) == 1)
        {
            let count = if self.encoding == Encoding::Segment { 2 } else { values.len() };
            candidates = values.iter().take(count).cloned().collect();
        }
        self.one_of(field, &candidates, place)
    }

    /// Returns whether a field must get its value from an earlier answer. `example` is a value of its schema,
    /// and `has_ids` says whether an earlier answer has a value for it.
    fn needs_object(&self, field: &Field, reference: &Reference, example: &Json, has_ids: bool) -> bool {
        let created_here = ids::created_by(&self.operation.name);
        let has_other_creator = reference
            .kinds
            .iter()
            .any(|kind| self.drawer.kinds.contains(kind) && Some(kind) != created_here.as_ref());

        // A link of the document leaves no doubt.
        if field.source.as_ref().is_some_and(|source| source.pointer.is_some()) {
            return true;
        }
        let is_creatable = self.operation.name.starts_with("PUT ");
        if self.encoding == Encoding::Segment && field.source.is_some() && has_ids && !is_creatable {
            return true;
        }

        // `is_made`: this space has created such an object. Its answer need not repeat the name that the
        // request has supplied, so a plain value may still name the object.
        let mut made_kinds = self.scene.made.iter().filter_map(|made| ids::created_by(&made.operation));
        let is_made = made_kinds.any(|kind| reference.kinds.contains(&kind));

        if example.is_number() {
            // A guessed number would be the id of an object of another space.
            reference.is_id || has_ids || (has_other_creator && !is_made)
        } else if self.encoding == Encoding::Segment && has_other_creator {
            !is_made || (reference.is_id && has_ids) || ids::is_made_up_uuid(example)
        } else if ids::is_made_up_uuid(example) && has_other_creator {
            true
        } else {
            reference.is_id && (has_other_creator || has_ids || self.encoding == Encoding::Hole)
        }
    }

    /// Returns the two newest of these symbols as values. In JSON, one that stands for a number is marked to
    /// lose its quotation marks.
    fn typed(&self, mut symbols: Vec<String>, shape: &Shape) -> Vec<Json> {
        let mut values = Vec::new();
        for symbol in symbols.split_off(symbols.len().saturating_sub(2)) {
            if self.encoding == Encoding::Json && self.is_number(&symbol, shape) {
                values.push(format!("{BARE}{symbol}{BARE}").into());
            } else {
                values.push(symbol.into());
            }
        }
        values
    }

    /// Returns whether a symbol such as `${3/id}` stands for a number, or a field of this shape needs one.
    fn is_number(&self, symbol: &str, shape: &Shape) -> bool {
        if matches!(shape, Shape::Scalar(values) if values[0].is_number()) {
            return true;
        }
        let (step, pointer) = symbol[2..symbol.len() - 1].split_once('/').unwrap_or_default();
        let Some(made) = self.scene.made.iter().find(|made| made.step.to_string() == step) else {
            return false;
        };
        made.answer.pointer(format!("/{pointer}").trim_end_matches('/')).is_some_and(Json::is_number)
    }

    /// Chooses one of these values. If they name objects, it prefers the favourite of the scene.
    fn one_of(&mut self, field: &Field, values: &[Json], place: &str) -> Option<Json> {
        let mut weights = vec![1.0; values.len()];
        // The words of a command with many values are numbers and positions, and no names.
        let is_quantity = self.encoding == Encoding::Words && values.len() > 4;
        let names_object =
            !matches!(self.encoding, Encoding::Json | Encoding::Form(_) | Encoding::Headers) && !is_quantity;
        // A name as short as `id` needs its collection to be unambiguous.
        let collection = match &field.collection {
            Some(collection) if field.name.len() <= 2 => collection.as_str(),
            _ => "",
        };
        let name = format!("{collection}/{}", field.name);

        if names_object {
            // If a request has a name twice, as source and destination, the second value should differ from
            // the first (`earlier`). The favourite's weight gives it `FAVOURITE_PROBABILITY` among the
            // values.
            let is_twice = self.operation.name.matches(&format!("{{{}}}", field.name)).count() > 1;
            let earlier = self.drawn.value_of(&name);
            for (weight, value) in weights.iter_mut().zip(values) {
                if earlier == Some(value) {
                    *weight = 0.1;
                } else if self.scene.favourites.get(&name) == Some(value) && (!is_twice || earlier.is_some())
                {
                    *weight =
                        (values.len() - 1) as f64 * FAVOURITE_PROBABILITY / (1.0 - FAVOURITE_PROBABILITY);
                }
            }
        }

        let value = values.get(self.choose(place, weights))?.clone();
        if names_object {
            self.drawn.named.push((name, value.clone()));
        }
        Some(value)
    }

    /// Draws the required fields and some optional ones. Returns the name and the value of each.
    fn fields(&mut self, fields: &[Field], place: &str) -> Option<Vec<(String, Json)>> {
        let mut all = Vec::new();
        let optional = fields.iter().filter(|field| !field.is_required).count() as f64;
        for (index, field) in fields.iter().enumerate() {
            // The elements of a list have one name.
            let is_repeated = fields[..index].iter().any(|earlier| earlier.name == field.name)
                && self.encoding != Encoding::Words;
            let place = if is_repeated {
                format!("{place}.{}|{index}", field.name)
            } else {
                format!("{place}.{}", field.name)
            };
            let presence = format!("{place}?");
            let probability = self.probability_of_presence(field, &presence, optional);
            if field.is_required || self.choose(&presence, vec![1.0 - probability, probability]) == 1 {
                match self.value(field, &field.shape, &place) {
                    Some(value) => all.push((field.name.clone(), value)),
                    None if field.is_required => return None,
                    None => {
                        self.drawn.choices.remove(&presence);
                    }
                }
            }
        }
        Some(all)
    }

    /// Returns how likely one of `optional` fields is included. `presence` is the place of that choice.
    fn probability_of_presence(&self, field: &Field, presence: &str, optional: f64) -> f64 {
        match self.encoding {
            Encoding::Words => return (1.0 / optional).min(0.7),
            _ if self.drawer.scores.wants_minimum(&self.operation.name) => return 0.01,
            // Two equal requests with one key are the only test of that key.
            Encoding::Headers if is_idempotency_key(&field.name) => return 0.9,
            Encoding::Headers => return (1.0 / optional).min(0.5),
            Encoding::Json | Encoding::Form("") => {}
            _ => return (0.5 / optional).min(0.3),
        }
        match self.variation {
            Some(Variation::Complement(earlier)) => {
                let was_present = earlier.choices.get(presence) == Some(&1);
                if was_present && optional > 1.0 { 0.0 } else { 0.8 }
            }
            Some(Variation::Wide) => 0.5,
            _ => (2.5 / optional).min(0.85),
        }
    }
}

/// A private-use character that encloses a symbol which stands for a number. [`encoded`] removes it together
/// with the quotation marks around it.
const BARE: char = '\u{e000}';

/// Returns a value as text for its part of a request.
fn encoded(value: &Json, encoding: Encoding) -> String {
    match (encoding, value) {
        (Encoding::Json, _) => {
            value.to_string().replace(&format!("\"{BARE}"), "").replace(&format!("{BARE}\""), "")
        }
        (Encoding::Hole, _) => plain(value),
        (Encoding::Headers, Json::Object(fields)) => {
            let headers = fields.iter().map(|(name, value)| {
                let value = match value {
                    Json::Array(all) => all.iter().map(plain).collect::<Vec<_>>().join(","),
                    value => plain(value),
                };
                format!(" {}:{}", name.to_uppercase(), value.replace(char::is_whitespace, BLANK))
            });
            headers.collect()
        }
        (Encoding::Form(_), Json::Object(fields)) if fields.is_empty() => String::new(),
        (Encoding::Form(before), Json::Object(fields)) => {
            let pairs: Vec<_> = fields
                .iter()
                .map(|(name, value)| format!("{}={}", escaped(name), encoded(value, Encoding::Segment)))
                .collect();
            format!("{before}{}", pairs.join("&"))
        }
        (Encoding::Words, Json::Array(all)) => all.iter().map(|element| encoded(element, encoding)).collect(),
        (Encoding::Words, _) => format!(" {}", plain(value)),
        (_, Json::Array(all)) => {
            all.iter().map(|element| encoded(element, encoding)).collect::<Vec<_>>().join(",")
        }
        _ => escaped(&plain(value)),
    }
}

/// Escapes a text for a URL, except for its symbols.
pub fn escaped(text: &str) -> String {
    const ENCODED: &AsciiSet = &NON_ALPHANUMERIC.remove(b'*').remove(b'-').remove(b'.').remove(b'_');
    if let Some((before, rest)) = text.split_once("${")
        && let Some((name, after)) = rest.split_once('}')
    {
        return format!("{}${{{name}}}{}", escaped(before), escaped(after));
    }
    utf8_percent_encode(text, ENCODED).to_string()
}
