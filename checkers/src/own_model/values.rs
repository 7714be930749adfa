//! The values that a symbol such as `${3/user/id}` can select in the answer to an earlier step.
//!
//! After the step comes a JSON pointer into the body, or one of the names here that begin with `@`.

use super::Answer;
use serde_json::Value as Json;
use std::collections::BTreeMap;

/// Selects the header `ETag`.
pub const ETAG: &str = "@etag";
/// Selects the last segment of the path in the header `Location`.
pub const LOCATION: &str = "@location";
/// Before a name, selects the value of that cookie.
pub const COOKIE: &str = "@cookie-";
/// In place of an index, selects the only element of a list, or else the only one that names the space.
pub const ONLY: &str = "@only";

/// The name of the symbol for the token against cross-site request forgery (CSRF) in the latest cookies.
pub const CSRF: &str = "csrf";

impl Answer {
    /// Returns the value that a pointer without its first slash selects, in an answer in this space.
    pub fn value(&self, pointer: &str, space: &str) -> Option<Json> {
        if let Some(name) = pointer.strip_prefix(COOKIE) {
            return cookies([self]).remove(name).map(Json::from);
        }
        match pointer {
            ETAG => self.headers.get("etag").map(|tag| tag.as_str().into()),
            LOCATION => self.id_in_location().map(Json::from),
            _ => {
                let body = if pointer.contains(ONLY) {
                    self.json(space)
                } else {
                    serde_json::from_str(&self.body).ok()?
                };
                body.pointer(format!("/{pointer}").trim_end_matches('/'))
                    .filter(|value| !value.is_null())
                    .cloned()
            }
        }
    }

    /// Returns the body, in which each list has become an object with [`ONLY`] and the other indexes as keys.
    pub fn json(&self, space: &str) -> Json {
        with_keys(serde_json::from_str(&self.body).unwrap_or_default(), space)
    }

    /// Returns the id of a new object that the header `Location` names. A redirect may lead to any page.
    pub fn id_in_location(&self) -> Option<&str> {
        if self.status >= 300 {
            return None;
        }
        let path = self.headers.get("location")?.split(['?', '#']).next()?;
        path.trim_end_matches('/').rsplit('/').next().filter(|id| !id.is_empty())
    }
}

fn with_keys(value: Json, space: &str) -> Json {
    match value {
        Json::Object(fields) => {
            fields.into_iter().map(|(key, field)| (key, with_keys(field, space))).collect()
        }
        Json::Array(elements) => {
            let mut of_space = (0..elements.len())
                .filter(|index| elements.len() == 1 || elements[*index].to_string().contains(space));
            let only = match (of_space.next(), of_space.next()) {
                (Some(index), None) => Some(index),
                _ => None,
            };

            let mut object = serde_json::Map::new();
            for (index, element) in elements.into_iter().enumerate() {
                let key = if only == Some(index) { ONLY.to_owned() } else { index.to_string() };
                object.insert(key, with_keys(element, space));
            }
            object.into()
        }
        leaf => leaf,
    }
}

/// Returns the latest value of each cookie that these answers have set. An empty value deletes a cookie.
pub fn cookies<'a>(answers: impl IntoIterator<Item = &'a Answer>) -> BTreeMap<&'a str, &'a str> {
    let lines = answers.into_iter().filter_map(|answer| answer.cookie.as_deref());
    let mut by_name: BTreeMap<_, _> =
        lines.flat_map(|line| line.split("; ")).filter_map(|cookie| cookie.split_once('=')).collect();
    by_name.retain(|_, value| !["", "\"\""].contains(value));
    by_name
}

/// Returns whether the cookie with this name is sent with a request for a path (RFC 6265, 5.1.4). A cookie
/// without the attribute `Path` is sent with all.
pub fn is_for_path<'a>(answers: impl DoubleEndedIterator<Item = &'a Answer>, name: &str, path: &str) -> bool {
    let latest = answers.rev().find(|answer| cookies([*answer]).contains_key(name));
    let paths = latest.and_then(|answer| answer.headers.get("cookie-paths")).map_or("", String::as_str);
    let scope = paths.split("; ").find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='));
    let rest = path.strip_prefix(scope.unwrap_or_default().trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with(['/', '?']))
}

/// Returns whether a cookie or a header has the name of a CSRF token.
pub fn is_csrf(name: &str) -> bool {
    let name = name.to_lowercase();
    name.contains("csrf") || name.contains("xsrf")
}

/// Returns the header in which web frameworks expect the CSRF token of the cookie with this name.
pub fn csrf_header(cookie: &str) -> &'static str {
    match cookie.to_lowercase() {
        name if name.contains("xsrf") => "x-xsrf-token",
        name if name == "csrftoken" => "x-csrftoken",
        _ => "x-csrf-token",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_element_of_a_list_is_selected_only_if_no_other_may_be_meant() {
        let id =
            |body: &str| Answer { body: body.to_owned(), ..Answer::default() }.value("new/@only/id", "s1");
        assert_eq!(id(r#"{"new": [{"id": 1}]}"#), Some(1.into()));
        assert_eq!(id(r#"{"new": [{"id": 1, "name": "s2"}, {"id": 2, "name": "s1"}]}"#), Some(2.into()));
        assert_eq!(id(r#"{"new": [{"id": 1, "name": "s1a"}, {"id": 2, "name": "s1b"}]}"#), None);
        assert_eq!(id(r#"{"new": [{"id": 1}, {"id": 2}]}"#), None);
    }
}
