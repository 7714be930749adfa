use super::*;
use crate::api::draw::{Drawer, Scene};
use history::Rng;
use std::collections::BTreeSet;

const VERSION_2: &str = r##"{"swagger": "2.0", "host": "bank.example", "basePath": "/v1", "paths": {"/hooks/{name}": {"put": {"parameters": [
    {"in": "path", "name": "name", "type": "string", "enum": ["a b"]}, {"in": "body", "name": "b", "schema": {"$ref": "#/definitions/Hook"}}]}}},
    "definitions": {"Hook": {"required": ["url"], "properties": {"url": {"type": "string", "example": "https://bank.example"}}}}}"##;

const VERSION_3: &str = "\u{feff}openapi: 3.1.0
servers: [{url: 'https://bank.example/{version}', variables: {version: {default: v1}}}]
x-address: &address {type: [string, 'null'], enum: ['https://bank.example']}
paths:
  /hooks/{name}:
    parameters: [{in: path, name: name, schema: {const: a b}}]
    put:
      requestBody: {content: {application/json: {schema: {allOf: [$ref: '#/components/schemas/Hook', required: [url]]}}}}
components:
  schemas:
    Hook: {properties: {id: {readOnly: true}, url: {<<: *address}}}
";

fn requests(text: &str) -> Result<BTreeSet<String>, String> {
    let options =
        ApiWorkload { include: Some("/hooks/{name}$".to_owned().try_into()?), ..ApiWorkload::default() };
    let described = read(text, &options)?;
    let mut drawer = Drawer::new(options, &described.base, &described.writes, Rng::new(1));
    let drawn =
        described.writes.iter().cycle().take(20).filter_map(|it| drawer.draw(it, &Scene::default(), None));
    Ok(drawn.map(|it| it.text).collect())
}

#[test]
fn all_versions_give_the_same_requests_whose_addresses_stay_on_the_node() {
    let expected =
        ["a", "b"].map(|it| format!(r#"PUT /v1/hooks/a%20b {{"url":"http://${{node}}/${{space}}{it}"}}"#));
    for text in [VERSION_2, VERSION_3, &VERSION_3.replace('\n', "\r\n")] {
        assert_eq!(requests(text), Ok(expected.clone().into()));
    }
}

#[test]
fn a_broken_cyclic_or_huge_document_is_refused_with_its_place() {
    let aliases = (0..40).map(|it| format!("a{0}: &a{0} [*a{it}, *a{it}]\n", it + 1));
    let with = |old: &str, new: &str| VERSION_3.replace(old, new);
    for (text, expected) in [
        (
            with("'#/comp", "'https://bank.example/#/comp"),
            "PUT /hooks/{name}: the $ref \"https://bank.example/#/components/schemas/Hook\" is not fetched",
        ),
        (
            with("      requestBody:", "      $ref: put.yaml\n      requestBody:"),
            "\"put.yaml\" is not fetched",
        ),
        (with("Hook: {", "Hock: {"), "Hook\" leads nowhere"),
        (with("Hook: {", "Hook: {$ref: '#/components/schemas/Hook', "), "Hook\" leads to itself"),
        (
            with(
                "{properties: {",
                "{required: [next], properties: {next: {$ref: '#/components/schemas/Hook'}, ",
            ),
            "\"next\" requires itself",
        ),
        (with("/hooks", "/books"), "names such as \"PUT /books/{name}\""),
        (with("application/json", "application/xml"), "the type application/xml"),
        (with("    put:", "   put:"), "line 7"),
        (VERSION_2[..150].to_owned(), "line 2"),
        (format!("a0: &a0 {}\n{}", "x".repeat(9_999), String::from_iter(aliases)), "too large in line"),
        ("- ".repeat(9_999), "too large in line 1"),
        ("a: &a [*a]".to_owned(), "part of itself in line 1"),
        ("<html>".to_owned(), "web page"),
        (String::new(), "neither"),
    ] {
        let why = requests(&text).unwrap_err();
        assert!(why.contains(expected), "{why}");
    }
}

#[test]
fn no_mistake_in_a_document_gives_a_request_its_host() {
    let mut rng = Rng::new(1);
    let mut read = 0;
    for text in [VERSION_2, VERSION_3].repeat(150) {
        let mut words = Vec::from_iter(text.split_inclusive([' ', '{', '[', '\n']));
        let at = rng.below(words.len() as u64) as usize;
        words[at] = rng.pick(&words).unwrap();
        let all = requests(&words.concat()).unwrap_or_default();
        assert!(all.iter().all(|it| it.starts_with("PUT /") && !it.contains("bank")), "{all:?}");
        read += usize::from(!all.is_empty());
    }
    assert!(read > 30, "{read}");
}

/// Returns the bodies that are drawn for a schema.
fn bodies(schema: &str) -> Vec<Json> {
    let text = VERSION_3.replace("{properties: {id: {readOnly: true}, url: {<<: *address}}}", schema);
    let all = requests(&text.replace(", required: [url]]", "]")).unwrap();
    all.iter().map(|it| serde_json::from_str(it.splitn(3, ' ').nth(2).unwrap()).unwrap()).collect()
}

#[test]
fn values_follow_their_formats_patterns_and_bounds() {
    for (schema, expected) in [
        (
            "{type: string, format: decimal, pattern: '^-?\\d{0,3}(?:\\.\\d{0,2})?$'}",
            r#"^"[0-9]{1,3}(\.[0-9]+)?"$"#,
        ),
        ("{type: string, pattern: '^[A-Z]{3}-[0-9]{2}$'}", r#"^"[A-Z]{3}-[0-9]{2}"$"#),
        ("{type: string, format: date}", r#"^"[0-9]{4}(-[0-9]{2}){2}"$"#),
        ("{type: integer, minimum: 15, exclusiveMaximum: 40, multipleOf: 10}", "^[23]0$"),
        ("{type: array, minItems: 3, items: {type: boolean}}", r"^\[[a-z]+(,[a-z]+){2,}\]$"),
    ] {
        for body in bodies(&format!("{{required: [x], properties: {{x: {schema}}}}}")) {
            let value = body["x"].to_string();
            assert!(regex::Regex::new(expected).unwrap().is_match(&value), "{schema}: {value}");
        }
    }
}

#[test]
fn a_discriminator_names_the_variant_that_was_drawn() {
    let schemas = "{oneOf: [$ref: '#/components/schemas/Cat', $ref: '#/components/schemas/Dog'],
      discriminator: {propertyName: kind, mapping: {cat: '#/components/schemas/Cat'}}}
    Cat: {required: [kind, lives], properties: {kind: {type: string}, lives: {type: integer}}}
    Dog: {required: [kind, tricks], properties: {kind: {type: string}, tricks: {type: integer}}}";
    for body in bodies(schemas) {
        assert_eq!(body["kind"], if body.get("lives").is_some() { "cat" } else { "Dog" }, "{body}");
    }
}

#[test]
fn references_are_read_from_files_below_the_folder_and_from_no_others() {
    let with_reference = |path: &str| {
        let text = VERSION_3.replace("#/components/schemas/Hook", path);
        let whole = files::bundled(text, &|path| match path {
            "schemas/hook.yaml" => Ok("Hook: {properties: {url: {$ref: 'size.json'}}}".to_owned()),
            "schemas/size.json" => Ok(r#"{"const": 7}"#.to_owned()),
            other => panic!("{other} was read"),
        });
        requests(&whole?)
    };
    let expected = r#"PUT /v1/hooks/a%20b {"url":7}"#.to_owned();
    assert_eq!(with_reference("./schemas/hook.yaml#/Hook"), Ok([expected].into()));
    for path in ["../hook.yaml", "/etc/passwd", "schemas/../../hook.yaml"] {
        assert!(with_reference(path).unwrap_err().contains(path), "{path}");
    }
}
