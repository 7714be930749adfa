//! Writes, for each line of `api.txt`, Rust that compiles only while the line is true.

use crate::notation::{
    Line, Signature, cut, generic, has_unnamed_type, is_receiver, items, name_lifetimes, names, parts,
    replace,
};

/// Translates the list. It panics at a line that it does not understand, so that none goes unchecked.
pub fn program(list: &str) -> String {
    let mut program = String::new();
    for (head, members) in items(list) {
        let item = Item::new(head.text, &members);
        program += &item.use_head(head);
        program.extend(members.iter().map(|&member| item.use_member(member)));
    }
    program
}

/// The type that `Self` means in a line, and the generic parameters that it needs.
#[derive(Clone, Default)]
struct Scope {
    parameters: Vec<String>,
    subject: String,
}

impl Scope {
    fn new(parameters: &[&str], subject: &str) -> Self {
        Self { parameters: parameters.iter().map(|&it| it.into()).collect(), subject: subject.into() }
    }

    /// Writes the function for a line. `rest` begins with its arguments.
    fn function(&self, line: Line, more_parameters: &[&str], rest: &str) -> String {
        let mut parameters: Vec<&str> = self.parameters.iter().map(String::as_str).collect();
        parameters.extend(more_parameters);
        parameters.sort_by_key(|parameter| !parameter.starts_with('\''));

        let function = format!("fn line_{}<{}>{rest}\n", line.number, parameters.join(", "));
        replace(&function, "Self", &self.subject)
    }

    /// Calls a function from one with the offered signature.
    fn call(&self, line: Line, owner: &str, signature: &Signature) -> String {
        let Signature { qualifiers, name, parameters, inputs, output, predicates } = signature;
        let mut needed = inputs.iter().chain(parameters).chain([predicates]);
        if needed.any(|text| has_unnamed_type(text)) || qualifiers.contains("unsafe") {
            return self.function(line, &[], &format!("() {{ let _ = {owner}{name}; }}"));
        }

        // Only a method may elide the lifetime of its result beside other references, so the caller has to
        // name it.
        let (mut types, mut output) = (Vec::new(), output.to_string());
        for &input in inputs {
            types.push(match input {
                "&self" | "&mut self" => {
                    output = name_lifetimes(&output);
                    name_lifetimes(&input.replace("self", "Self"))
                }
                _ => replace(input.trim_start_matches("self: "), "self", "Self"),
            });
        }

        let declared = joined(types.iter().enumerate().map(|(at, of)| format!("a{at}: {of}")));
        let passed = joined((0..types.len()).map(|at| format!("a{at}")));
        let explicit = joined(names(parameters).into_iter().filter(|name| !name.starts_with('\'')));
        let wait = if qualifiers.contains("async") { ".await" } else { "" };
        let call = format!("{owner}{name}::<{explicit}>({passed}){wait}");

        let rest = match has_unnamed_type(&output) {
            true => format!("({declared}) where {predicates} {{ let _ = {call}; }}"),
            false => format!("({declared}) -> {output} where {predicates} {{ {call} }}"),
        };
        qualifiers.to_string() + &self.function(line, &[&["'this"], &parameters[..]].concat(), &rest)
    }

    /// Uses a function, a constant or an implementation of traits. `owner` is what stands before their names.
    fn use_associated(&self, line: Line, owner: &str) -> String {
        if let Some(signature) = Signature::parse(line.text) {
            return self.call(line, owner, &signature);
        }

        match cut(line.text, " ") {
            ("const" | "static", constant) => {
                let (name, of) = cut(constant, ": ");
                self.function(line, &[], &format!("() {{ let _: &{of} = &{owner}{name}; }}"))
            }
            ("impl", traits) => {
                let (traits, predicates) = cut(traits, " where ");
                let result = format!("Box<impl ?Sized + {}>", name_lifetimes(traits));
                self.function(
                    line,
                    &["'this"],
                    &format!("(it: Box<Self>) -> {result} where {predicates} {{ it }}"),
                )
            }
            _ => panic!("line {} of api.txt is not understood: {}", line.number, line.text),
        }
    }
}

/// An item of the list.
struct Item<'a> {
    keyword: &'a str,
    path: &'a str,
    parameters: Vec<&'a str>,
    supertraits: &'a str,
    members: &'a [Line<'a>],
}

impl<'a> Item<'a> {
    fn new(head: &'a str, members: &'a [Line<'a>]) -> Self {
        let (keyword, rest) = cut(head, " ");
        let (name, supertraits) = cut(cut(rest, " = ").0, ": ");
        let (path, parameters) = generic(name);
        Self { keyword, path, parameters, supertraits, members }
    }

    /// Returns `path` with the parameters of the item.
    fn applied(&self, path: &str) -> String {
        format!("{path}<{}>", names(&self.parameters).join(", "))
    }

    /// In a trait, `Self` is any type that implements it.
    fn scope(&self) -> Scope {
        let named = self.applied(self.path);
        match self.keyword {
            "trait" => Scope::new(&[&self.parameters[..], &[&format!("This: {named}")]].concat(), "This"),
            _ => Scope::new(&self.parameters, &named),
        }
    }

    /// Returns the rest of each member that begins with `prefix`.
    fn all(&self, prefix: &'a str) -> impl Iterator<Item = &'a str> {
        self.members.iter().filter_map(move |member| member.text.strip_prefix(prefix))
    }

    fn use_head(&self, line: Line) -> String {
        let aliased = cut(line.text, " = ").1;
        match self.keyword {
            "import" => format!("use {};\n", self.path),
            "type" if !has_unnamed_type(aliased) => {
                self.scope().function(line, &[], &format!("(it: *mut Self) -> *mut ({aliased}) {{ it }}"))
            }
            "trait" if !has_unnamed_type(self.supertraits) => {
                let rest = format!("(it: Self) -> impl Sized + {} {{ it }}", self.supertraits);
                self.scope().function(line, &[], &rest)
            }
            "mod" | "macro" | "use" | "struct" | "enum" | "type" | "trait" => import(line, self.path),
            _ => Scope::default().use_associated(line, ""),
        }
    }

    fn use_member(&self, line: Line) -> String {
        if let Some(scoped) = line.text.strip_prefix("for") {
            let (scope, text) = cut(scoped, " => ");
            let (parameters, subject) = cut(scope, " ");
            return Scope::new(&generic(parameters).1, subject)
                .use_associated(Line { text, ..line }, "<Self>::");
        }

        let (scope, named) = (self.scope(), self.applied(self.path));
        let function = |rest: String| scope.function(line, &[], &rest);
        let text = line.text.trim_start_matches("required ");
        match cut(text, " ") {
            ("also", path) if matches!(self.keyword, "struct" | "enum" | "type") => {
                function(format!("(it: *mut Self) -> *mut {} {{ it }}", self.applied(path)))
            }
            ("also", path) => import(line, path),

            ("exhaustive", _) => {
                function(format!("(it: &Self) {{ match it {{ {} => {{}} }} }}", self.whole_pattern()))
            }
            ("unit", _) => function(format!("() -> Self {{ {} }}", self.path)),
            ("tuple", _) => {
                function(format!("({}({}): &Self) {{}}", self.path, joined(self.all("field ").map(|_| "_"))))
            }
            ("field", field) => {
                let (name, of) = cut(field, ": ");
                function(format!("(it: &Self) {{ let _: *const ({of}) = &it.{name}; }}"))
            }
            ("variant", variant) => function(self.use_variant(variant)),

            ("open", _) => self.implement(line),
            ("dyn", _) => function(format!("(it: &Self) {{ let _: &dyn {named} = it; }}")),
            ("type", associated) => {
                let (name, bounds) = cut(associated, ": ");
                function(format!("(it: Self::{name}) -> impl Sized + {bounds} {{ it }}"))
            }

            _ if self.keyword == "trait" => {
                scope.use_associated(Line { text, ..line }, &format!("<Self as {named}>::"))
            }
            _ => scope.use_associated(line, "<Self>::"),
        }
    }

    /// Returns a pattern that names every field of a struct, or every variant of an enum.
    fn whole_pattern(&self) -> String {
        let path = self.path;
        if self.keyword == "struct" {
            let fields = joined(self.all("field ").map(|field| format!("{}: _", cut(field, ": ").0)));
            return format!("{path} {{ {fields} }}");
        }

        let variants = self.all("variant ").filter_map(|variant| variant.split(['(', ' ']).next());
        variants.map(|name| format!("| {path}::{name} {{ .. }} ")).collect()
    }

    /// Matches a variant with all its fields, and checks their types.
    fn use_variant(&self, variant: &str) -> String {
        let (name, fields) = variant.split_at(variant.find(['(', ' ']).unwrap_or(variant.len()));
        let (opening, closing) = match fields.chars().next() {
            None => ("", ""),
            Some('(') => ("(", ")"),
            Some(_) => (" { ", " }"),
        };

        let (mut bindings, mut checks) = (Vec::new(), String::new());
        for (at, field) in parts(&fields[opening.len()..fields.len() - closing.len()]).into_iter().enumerate()
        {
            let (binding, of) = match cut(field, ": ") {
                ("..", _) => ("..".to_owned(), None),
                (of, "") => (format!("a{at}"), Some(of)),
                (name, of) => (format!("{name}: a{at}"), Some(of)),
            };
            bindings.push(binding);
            checks.extend(of.map(|of| format!("let _: *const ({of}) = a{at}; ")));
        }

        let pattern = format!("{}::{name}{opening}{}{closing}", self.path, bindings.join(", "));
        format!("(it: &Self) {{ match it {{ {pattern} => {{ {checks}}} _ => {{}} }} }}")
    }

    /// Implements a trait with only its required members.
    fn implement(&self, line: Line) -> String {
        let mut parameters: Vec<String> = self.parameters.iter().map(|&it| it.into()).collect();
        let (mut associated, mut members) = (Vec::new(), String::new());
        for member in self.all("required ") {
            members += &match (Signature::parse(member), cut(member, " ")) {
                (Some(signature), _) => stub(&signature),
                // An associated type becomes a parameter, so that it has the offered bounds and no others.
                (None, ("type", declaration)) => {
                    let name = cut(declaration, ": ").0;
                    parameters.push(format!("Any{declaration}"));
                    associated.push(format!("Any{name},"));
                    format!("type {name} = Any{name}; ")
                }
                (None, _) => format!("{member} = loop {{}}; "),
            };
        }

        let (own, named) = (format!("Line{}", line.number), self.applied(self.path));
        let header = format!("impl<{}> {named} for {own}<({})>", parameters.join(", "), associated.concat());

        // Because of the binder, the compiler assumes the supertraits instead of asking for their
        // implementations.
        format!("struct {own}<T>(T); {header} where for<'any> Self: {} {{ {members}}}\n", self.supertraits)
    }
}

fn import(line: Line, path: &str) -> String {
    format!("use {path} as line_{};\n", line.number)
}

/// Writes a method that is never called.
fn stub(signature: &Signature) -> String {
    let Signature { qualifiers, name, parameters, inputs, output, predicates } = signature;
    let inputs =
        joined(inputs.iter().map(|&it| if is_receiver(it) { it.to_owned() } else { format!("_: {it}") }));
    format!(
        "{qualifiers}fn {name}<{}>({inputs}) -> {output} where {predicates} {{ loop {{}} }} ",
        parameters.join(", ")
    )
}

fn joined(parts: impl Iterator<Item = impl Into<String>>) -> String {
    parts.map(Into::into).collect::<Vec<String>>().join(", ")
}
