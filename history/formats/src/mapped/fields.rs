//! Decides which field has which role: by the user's mapping, or else by its name and its values.
//!
//! A role is what a field means, such as the process, the function, the key or the start time. Roles that the
//! user names with `--map` are assigned first. For each remaining role, the free columns are ranked by their
//! names (`vocabulary::rank`), and the best one whose values fit gets the role. The roles in `Role::DETAILS`,
//! such as fencing tokens, are chosen later, when the function of each record is known.
//!
//! A column that gets no role but could name the object or the outcome is noted as a guess, together with the
//! `--map` option that settles it.

use super::super::mapping::{option, quoted};
use super::super::vocabulary::{self, KEPT_FIELDS, Kind, Role};
use super::meaning::Entry;
use super::sheet::{Row, Sheet, word};
use super::{Notes, flags, locks, numbers, unclear, value_maps, versions};
use crate::syntax::times;
use crate::{Mapping, ReadError, forms};
use rustc_hash::FxHashSet;

/// The number of fields that a message lists.
const SHOWN_FIELDS: usize = 20;

/// The columns of each role.
pub(super) struct Fields<'s> {
    pub sheet: &'s Sheet,
    columns: Columns,
    ignored: Vec<usize>,
    /// The roles that the user named.
    given: Vec<Role>,
    /// Whether the columns of the key are its parts, as in `bucket+name`.
    is_key_joined: bool,
}

/// The columns of each role, apart from their sheet, so that its cells can be changed.
#[derive(Default)]
pub(super) struct Columns([Vec<usize>; Role::COUNT]);

impl Columns {
    /// Chooses the columns of the roles that any operation may have.
    ///
    /// # Errors
    /// If the mapping names a field that no record has.
    pub fn choose(sheet: &Sheet, mapping: &Mapping) -> Result<Columns, ReadError> {
        // Fields inside values have no columns yet.
        let mut mapping = mapping.clone();
        mapping.ignored.retain(|name| !name.starts_with(value_maps::PREFIX));
        mapping.fields.retain(|_, names| {
            names.retain(|name| !name.starts_with(value_maps::PREFIX) || sheet.column(name).is_some());
            !names.is_empty()
        });
        Ok(Fields::choose(sheet, &mapping, &mut Notes::default())?.columns)
    }

    /// Returns the columns of these roles.
    pub fn of(&self, roles: &[Role]) -> Vec<usize> {
        roles.iter().flat_map(|role| &self.0[*role as usize]).copied().collect()
    }

    /// Returns the columns that have any role.
    fn all(&self) -> impl Iterator<Item = &usize> {
        self.0.iter().flatten()
    }

    /// Returns the cell of a row that has this role.
    pub fn cell<'r>(&self, row: &'r Row, role: Role) -> Option<&'r str> {
        let mut rest = self.0[role as usize].as_slice();
        while let [column, after @ ..] = rest {
            if let cell @ Some(_) = row.cell(*column) {
                return cell;
            }
            rest = after;
        }
        None
    }

    /// Returns the function of Jepsen that a row names.
    pub fn function(&self, row: &Row, mapping: &Mapping) -> Option<&'static str> {
        let name = word(self.cell(row, Role::Function)?);
        mapping.functions.get(name).copied().unwrap_or_else(|| vocabulary::function(name))
    }

    /// Whether a row names a function that changes its object.
    pub fn is_change(&self, row: &Row, mapping: &Mapping) -> bool {
        self.function(row, mapping).is_some_and(|function| !vocabulary::has_result(function))
    }
}

/// Whether the field `path` is inside the field `outer`.
fn is_inside(path: &str, outer: &str) -> bool {
    path.strip_prefix(outer).is_some_and(|rest| rest.starts_with('.'))
}

fn is_kind(word: &str, mapping: &Mapping) -> bool {
    mapping.kinds.contains_key(word) || vocabulary::kind(word).is_some()
}

fn is_function(word: &str, mapping: &Mapping) -> bool {
    mapping.functions.contains_key(word) || vocabulary::function(word).is_some()
}

fn is_time(word: &str) -> bool {
    times::parse(word).is_some() || numbers::is_number(word)
}

/// Whether the values of a column differ and repeat, or only some records have one. Invocations and
/// completions are examined apart.
fn could_matter(column: usize, entries: &[Entry<'_>]) -> bool {
    [true, false].into_iter().any(|is_call| {
        let rows = entries.iter().filter(|entry| (entry.kind == Kind::Invoke) == is_call);
        let cells: Vec<&str> = rows.clone().filter_map(|entry| entry.row.cell(column)).collect();
        let different = cells.iter().collect::<FxHashSet<_>>().len();
        (1..rows.count()).contains(&cells.len()) || (2..cells.len()).contains(&different)
    })
}

/// Whether every invocation has a value in a column, and the values repeat and change within a process.
fn could_be_key(column: usize, entries: &[Entry<'_>]) -> bool {
    let calls = entries.iter().filter(|entry| entry.kind == Kind::Invoke);
    let values: FxHashSet<_> = calls.clone().map(|entry| entry.row.cell(column)).collect();
    let pairs: FxHashSet<_> = calls.clone().map(|entry| (entry.client, entry.row.cell(column))).collect();
    let clients: FxHashSet<_> = calls.clone().map(|entry| entry.client).collect();
    let are_names = values.iter().all(|value| !matches!(value, None | Some("true" | "false")));
    are_names && values.len() < calls.count() && clients.len() < pairs.len()
}

impl<'s> Fields<'s> {
    /// Chooses the columns of all roles.
    ///
    /// # Errors
    /// If the mapping names a field that no record has.
    pub fn choose(sheet: &'s Sheet, mapping: &Mapping, notes: &mut Notes) -> Result<Fields<'s>, ReadError> {
        let given = mapping.fields.keys().copied().collect();
        let mut fields =
            Fields { sheet, columns: Columns::default(), ignored: Vec::new(), given, is_key_joined: false };
        for (role, names) in &mapping.fields {
            let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
            if let (Role::Key, [name]) = (role, &names[..])
                && sheet.column(name).is_none()
                && name.contains('+')
            {
                fields.is_key_joined = true;
                names = name.split('+').collect();
            }
            let columns = names.iter().map(|name| fields.find(name)).collect::<Result<_, _>>()?;
            fields.columns.0[*role as usize] = columns;
        }
        fields.ignored = mapping.ignored.iter().map(|name| fields.find(name)).collect::<Result<_, _>>()?;

        for role in Role::ALL.into_iter().filter(|role| !mapping.fields.contains_key(role)) {
            let free = (0..sheet.columns.len()).filter(|column| {
                // The value of a call on a lock may be the lock's name, and the value of the answer its
                // token.
                let is_shared = role == Role::Value
                    && sheet.columns[*column] == "value"
                    && fields.key_parts() == [*column];
                is_shared || !fields.is_used(*column)
            });
            let mut ranked: Vec<_> = free
                .filter_map(|column| Some((vocabulary::rank(&sheet.columns[column], role)?, column)))
                .collect();
            ranked.sort_unstable();
            if let Some((_, column)) =
                ranked.into_iter().find(|(_, column)| fields.fits(*column, role, mapping))
            {
                fields.assign(role, column);
                if sheet.columns[column] != role.field() || role == Role::Result {
                    notes.entries.push(fields.entry(role, column));
                }
            }
        }
        Ok(fields)
    }

    /// Chooses the columns of the roles that depend on the functions of the records.
    pub fn choose_details(&mut self, entries: &[Entry<'_>], mapping: &Mapping, notes: &mut Notes) {
        let sheet = self.sheet;
        let has_locks = locks::are_used(entries);
        for role in Role::DETAILS {
            let mut ranked = Vec::new();
            for column in (0..sheet.columns.len()).filter(|column| !self.is_taken(*column)) {
                let Some(rank) = vocabulary::rank(&sheet.columns[column], role) else { continue };
                let fits = match role {
                    Role::Applied => flags::fits(column, entries),
                    Role::Token => has_locks && locks::has_tokens(self, column, entries),
                    Role::Lease => has_locks && locks::has_leases(self, column, entries),
                    _ => versions::fits(column, entries),
                };
                if fits {
                    ranked.push((rank, column));
                }
            }
            ranked.sort_unstable();

            let count = match role {
                // Each function may have a flag of its own.
                Role::Applied => SHOWN_FIELDS,
                _ if self.has(role) => 0,
                _ => 1,
            };
            for (_, column) in ranked.into_iter().take(count) {
                self.assign(role, column);
                if sheet.columns[column] != "lease-ms" {
                    notes.details.push(self.entry(role, column));
                }
            }
        }
        if has_locks {
            locks::find_names(self, entries, mapping, notes);
            locks::suspect_tokens(self, entries, mapping, notes);
        }
    }

    /// Whether a column has a role itself, or is ignored alone or with the field around it.
    fn is_taken(&self, column: usize) -> bool {
        let paths = &self.sheet.columns;
        self.columns.all().any(|other| *other == column)
            || self.ignored.iter().any(|other| *other == column || is_inside(&paths[column], &paths[*other]))
    }

    /// Gives a role to a column, after those that have it already.
    pub fn assign(&mut self, role: Role, column: usize) {
        self.columns.0[role as usize].push(column);
    }

    /// Returns the column that the user names. Case and punctuation matter only if several columns fit.
    fn find(&self, name: &str) -> Result<usize, ReadError> {
        let columns = &self.sheet.columns;
        if let Some(column) = self.sheet.column(name) {
            return Ok(column);
        }
        let alike = columns.iter().position(|path| vocabulary::plain(path) == vocabulary::plain(name));
        alike.ok_or_else(|| {
            unclear(format!("no record has a field {name:?}; the fields are {}", self.list(0..columns.len())))
        })
    }

    /// Returns the different words in a column.
    fn words(&self, column: usize) -> impl Iterator<Item = &str> {
        let mut seen = FxHashSet::default();
        self.sheet.cells(column).filter(move |cell| seen.insert(*cell)).map(word)
    }

    /// Whether a field inside the field `path` is named like a role.
    fn has_role_inside(&self, path: &str) -> bool {
        self.sheet.columns.iter().any(|inner| {
            let is_opened = inner.starts_with(value_maps::PREFIX) && !self.sheet.is_named_inside(path);
            is_inside(inner, path)
                && !is_opened
                && Role::ALL.iter().any(|role| vocabulary::rank(inner, *role).is_some())
        })
    }

    /// Whether the values of a column suit a role.
    fn fits(&self, column: usize, role: Role, mapping: &Mapping) -> bool {
        let sheet = self.sheet;
        let path = &self.sheet.columns[column];
        match role {
            Role::Error => true,
            _ if self.has_role_inside(path) => false,
            // Reads may return the words true and false.
            Role::Type if vocabulary::rank(path, Role::Result).is_some() => {
                self.words(column).all(|word| is_kind(word, mapping))
                    && self
                        .words(column)
                        .any(|word| !matches!(vocabulary::kind(word), Some(Kind::Refused)) && word != "true")
            }
            // A field `kind` with numbers is the kind of a span.
            Role::Type if path == "kind" => self.words(column).any(|word| is_kind(word, mapping)),
            Role::Type => {
                self.words(column).any(|word| is_kind(word, mapping))
                    || !self.words(column).any(|word| is_function(word, mapping))
            }
            Role::Function if matches!(&*vocabulary::plain(path), "name" | "type" | "kind") => {
                self.words(column).any(|word| is_function(word, mapping))
            }
            // `return` and `response` may also name the end. Such a column is left to that role if it has
            // only times, at least half of the rows have one, and there is a column such as `call` for the
            // start.
            Role::Result if vocabulary::rank(path, Role::End).is_some() => {
                !sheet.cells(column).map(word).all(is_time)
                    || sheet.cells(column).count() < sheet.rows.len() / 2
                    || !sheet.has_call_column()
            }
            Role::Start | Role::End | Role::Time => self.words(column).any(is_time),
            Role::Index => self.words(column).any(|word| forms::digits(word).is_some()),
            _ => true,
        }
    }

    /// Whether a column has a role, is ignored, or keeps the meaning that it has in Jepsen.
    pub fn is_used(&self, column: usize) -> bool {
        let path = &self.sheet.columns[column];
        let mut covering = self.columns.all().chain(&self.ignored).map(|other| &self.sheet.columns[*other]);
        covering.any(|other| other == path || is_inside(path, other)) || KEPT_FIELDS.contains(&path.as_str())
    }

    /// Returns the columns without a role that could name the object or the outcome. Unlike `unread`, it
    /// leaves out versions, tokens, lifetimes and the fields inside a value that is read.
    pub fn unused(&self) -> impl Iterator<Item = usize> {
        let columns = &self.sheet.columns;
        (0..columns.len()).filter(|column| {
            let path = &columns[*column];
            !self.is_used(*column)
                && !vocabulary::is_incidental(path)
                && !columns.iter().any(|inner| is_inside(inner, path))
        })
    }

    /// Returns the columns that were not read, also inside values, unless they are known to be harmless.
    pub fn unread(&self) -> impl Iterator<Item = usize> {
        let columns = &self.sheet.columns;
        (0..columns.len()).filter(|column| {
            let path = &columns[*column];
            let is_used = if path.starts_with(value_maps::PREFIX) && !self.sheet.is_named_inside("value") {
                self.columns.all().chain(&self.ignored).any(|other| other == column)
            } else {
                self.is_used(*column)
            };
            !is_used && !vocabulary::is_harmless(path) && !columns.iter().any(|inner| is_inside(inner, path))
        })
    }

    /// Notes the fields without a role that could name the object or the outcome of an operation: those with
    /// values that differ and repeat, or that only some records have.
    pub fn note_unused(&self, entries: &[Entry<'_>], notes: &mut Notes) {
        let columns = self.unused().filter(|column| could_matter(*column, entries));
        self.note(columns.take(SHOWN_FIELDS).collect(), entries, notes);
    }

    /// Notes the fields that could name the object in records of Jepsen, which often have more fields: those
    /// that every invocation has, and whose values repeat and change within a process.
    pub fn note_possible_keys(&self, entries: &[Entry<'_>], notes: &mut Notes) {
        if self.has(Role::Key) {
            return;
        }
        let values_name_objects = entries.iter().filter(|entry| entry.kind == Kind::Invoke).any(|call| {
            call.function == "txn"
                || self.cell(call.row, Role::Value).is_some_and(|value| value.ends_with("nil]"))
        });
        if values_name_objects {
            return;
        }

        let columns = self.unused().filter(|column| could_be_key(*column, entries));
        self.note(columns.take(SHOWN_FIELDS).collect(), entries, notes);
    }

    /// Notes a guess about these columns if one of them could fill a vacant role, or is a flag.
    fn note(&self, unused: Vec<usize>, entries: &[Entry<'_>], notes: &mut Notes) {
        let Some(&first) = unused.first() else { return };
        let example = if let Some(role) = [Role::Key, Role::Type].into_iter().find(|role| !self.has(*role)) {
            self.entry(role, first)
        } else if let Some(&flag) = unused.iter().find(|column| self.is_flag(**column, entries)) {
            self.entry(Role::Error, flag)
        } else {
            return;
        };

        let ignore: Vec<String> =
            unused.iter().map(|column| format!("ignore={}", quoted(&self.sheet.columns[*column]))).collect();
        let fields = self.list(unused.iter().copied());
        notes.named_columns.extend(unused);
        notes.guesses.push(format!(
            "fields without a role: {fields}; give them one, as in {}, or add {}",
            option(&[example]),
            option(&ignore)
        ));
    }

    /// Whether a column has only truth values.
    fn is_flag(&self, column: usize, entries: &[Entry<'_>]) -> bool {
        let mut reads = entries.iter().filter(|entry| vocabulary::has_result(entry.function));
        // A count of changed rows is a flag, too.
        let is_of_changes = reads.all(|read| read.row.cell(column).is_none());
        self.sheet.cells(column).all(|cell| match &*vocabulary::plain(cell) {
            "true" | "false" | "yes" | "no" | "t" | "f" | "y" | "n" => true,
            cell => is_of_changes && matches!(cell, "0" | "1"),
        })
    }

    /// Returns the error for a file in which no field has these roles, with an option that the user
    /// completes.
    pub fn missing(&self, why: &str, roles: &[Role]) -> ReadError {
        unclear(format!("{why}: {}", self.advice(roles)))
    }

    /// Returns the advice to name the fields of these roles.
    pub fn advice(&self, roles: &[Role]) -> String {
        let all = Role::ALL.into_iter().chain([Role::Applied, Role::Version, Role::Token, Role::Lease]);
        let known = all.flat_map(|role| {
            self.columns.0[role as usize].iter().map(move |column| self.entry(role, *column))
        });
        let open = roles.iter().filter(|role| !self.has(**role)).map(|role| format!("{}=FIELD", role.name()));
        let option = option(&known.chain(open).collect::<Vec<_>>());
        let free = self.list((0..self.sheet.columns.len()).filter(|column| !self.is_used(*column)));
        let choice = if free.is_empty() {
            "the records need more fields".to_owned()
        } else {
            format!("FIELD is one of {free}")
        };
        format!("say which field means what with {option}; {choice}")
    }

    /// Returns the entry of a mapping that gives a role to a column.
    pub fn entry(&self, role: Role, column: usize) -> String {
        format!("{}={}", role.name(), quoted(&self.sheet.columns[column]))
    }

    fn list(&self, columns: impl Iterator<Item = usize>) -> String {
        columns
            .take(SHOWN_FIELDS)
            .map(|column| quoted(&self.sheet.columns[column]))
            .collect::<Vec<_>>()
            .join(", ")
    }

    pub fn has(&self, role: Role) -> bool {
        !self.columns.0[role as usize].is_empty()
    }

    /// Whether the user named the field of a role.
    pub fn is_given(&self, role: Role) -> bool {
        self.given.contains(&role)
    }

    /// Returns the path of the first field of a role.
    pub fn path(&self, role: Role) -> Option<&'s str> {
        Some(&self.sheet.columns[*self.columns.0[role as usize].first()?])
    }

    /// Returns the columns that together name the object.
    pub fn key_parts(&self) -> &[usize] {
        let columns = self.columns.0[Role::Key as usize].as_slice();
        if self.is_key_joined { columns } else { &columns[..columns.len().min(1)] }
    }

    /// Returns the cell of a row that has this role, with the path of its field.
    pub fn named_cell<'r>(&self, row: &'r Row, role: Role) -> Option<(&'s str, &'r str)> {
        for &column in &self.columns.0[role as usize] {
            if let Some(cell) = row.cell(column) {
                return Some((self.sheet.columns[column].as_str(), cell));
            }
        }
        None
    }

    /// Returns the cell of a row that has this role.
    pub fn cell<'r>(&self, row: &'r Row, role: Role) -> Option<&'r str> {
        self.columns.cell(row, role)
    }
}
