//! Displays generated API requests and their responses as `POST /issues {…}` and `201 {…}`. The workload for
//! any API records them as custom operations, so only the shape of their JSON identifies them.

use crate::JsonText;
use serde::Deserialize;
use serde::de::IgnoredAny;
use std::collections::BTreeMap;

/// The arguments of a call of that workload. The field `step` is required only to distinguish them from the
/// arguments of a user's operation.
#[derive(Deserialize)]
struct Arguments {
    request: Request,
    #[serde(rename = "step")]
    _step: IgnoredAny,
}

#[derive(Deserialize)]
struct Request {
    line: String,
    #[serde(default)]
    body: String,
}

/// The result of such a call. It has no field that the text would leave out, except for headers.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Answer {
    status: u16,
    body: String,
    #[serde(rename = "cookie")]
    _cookie: Option<String>,
    #[serde(rename = "headers")]
    _headers: Option<BTreeMap<String, String>>,
}

/// Returns a text such as `POST /issues {"title":"a"}`, if these arguments hold a generated request.
pub fn request_text(arguments: &JsonText) -> Option<String> {
    let Arguments { request, .. } = arguments.parse()?;
    Some(on_one_line(&request.line, &request.body))
}

/// Returns a text such as `201 {"id":1}`, if this result holds the answer to a generated request.
pub fn answer_text(result: &JsonText) -> Option<String> {
    let Answer { status, body, .. } = result.parse()?;
    Some(on_one_line(&status.to_string(), &body))
}

fn on_one_line(head: &str, body: &str) -> String {
    format!("{head} {}", body.replace(char::is_control, " ")).trim_end().to_owned()
}

#[cfg(test)]
mod tests {
    use crate::{Call, Reply};
    use serde_json::json;

    #[test]
    fn generated_requests_read_as_http_and_the_operations_of_users_as_json() {
        let request = json!({"line": "POST /issues", "body": "{\"title\":\n\"a\"}"});
        let generated = Call::own("POST /issues", &json!({"request": request, "step": {"id": 1}}));
        assert_eq!(generated.to_string(), r#"POST /issues {"title": "a"}"#);
        assert_eq!(Reply::own(&json!({"status": 204, "body": ""})).to_string(), "204");

        let of_user = Call::own("ask", &json!({"request": {"line": "a"}}));
        assert_eq!(of_user.to_string(), r#"ask {"request":{"line":"a"}}"#);
        let result = json!({"body": "", "stock": 1, "status": 204});
        assert_eq!(Reply::own(&result).to_string(), result.to_string());
    }
}
