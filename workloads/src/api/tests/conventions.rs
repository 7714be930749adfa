//! Runs the workload from a document against coupons in memory, whose server follows one convention of HTTP
//! at a time. Under each, a race must be found, and the sound server must pass.

use super::*;

/// How long a creation with the status 202 takes.
const BACKGROUND: Duration = Duration::from_millis(8);

#[derive(Clone)]
struct Coupon {
    space: String,
    visible_from: Time,
    content: Json,
    version: u32,
    is_redeemed: bool,
}

struct Shop {
    convention: &'static str,
    /// The last segment of the requests that do not see each other if they arrive together.
    racing: &'static str,
    coupons: Vec<Coupon>,
    /// The idempotency keys that each space has used.
    keys: BTreeSet<(String, String)>,
    requests: u32,
    /// The end of the pause that the rate limit has asked for.
    limited_until: Time,
}

fn document(convention: &str) -> Json {
    let number = json!({"type": "integer"});
    let schema = json!({"type": "object", "properties": {"a": number, "b": number}});
    let body = json!({"required": true, "content": {"application/json": {"schema": schema}}});
    let mut create = json!({"requestBody": body});
    let mut update = json!({"operationId": "update", "requestBody": body});
    match convention {
        "etag" => update["parameters"] = json!([{"name": "If-Match", "in": "header", "required": true}]),
        "idempotency" => create["parameters"] = json!([{"name": "Idempotency-Key", "in": "header"}]),
        "links" => {
            let links = ["update", "read", "redeem"].map(|it| {
                let link = json!({"operationId": it, "parameters": {"coupon": "$response.body#/handle"}});
                (it.to_owned(), link)
            });
            create["responses"] = json!({"201": {"links": serde_json::Map::from_iter(links)}});
        }
        _ => {}
    }
    json!({"openapi": "3.0.0", "paths": {
        "/{shop}/coupons": {"get": {}, "post": create},
        "/{shop}/coupons/{coupon}": {"get": {"operationId": "read"}, "patch": update},
        "/{shop}/coupons/{coupon}/redeem": {"post": {"operationId": "redeem"}},
    }})
}

fn reply(status: u16, body: &Json) -> Json {
    json!({"status": status, "body": body.to_string()})
}

impl Shop {
    fn answer(&mut self, requests: &[(Request, NodeId)], now: Time) -> Vec<Json> {
        let before = (requests.len() > 1).then(|| (self.coupons.clone(), self.keys.clone()));
        let mut answers = Vec::new();
        for (request, _) in requests {
            let stale = before.as_ref().filter(|(_, _)| request.step.operation.ends_with(self.racing));
            if let Some((_, keys)) = stale {
                self.keys.clone_from(keys);
            }
            answers.push(self.handle(request, stale.map(|(coupons, _)| &coupons[..]), now));
        }
        answers
    }

    fn handle(&mut self, request: &Request, stale: Option<&[Coupon]>, now: Time) -> Json {
        let Some((method, path)) = request.sent.target() else { return Json::Null };
        let header = |name: &str| request.sent.headers.get(name).cloned();
        self.requests += 1;
        assert!(now >= self.limited_until || request.role == checkers::own_model::Role::Subject);

        let segments = Vec::from_iter(path.split('/').skip(1));
        if path == "/openapi.json" {
            return reply(200, &document(self.convention));
        } else if path == "/session" {
            return json!({"status": 200, "body": "{}", "cookie": format!("csrftoken=t%20{}", request.space)});
        } else if self.convention == "csrf"
            && method != "GET"
            && header("x-csrftoken") != Some(format!("t {}", request.space))
        {
            return reply(403, &json!("no token"));
        } else if self.convention == "limit" && self.requests == 9 {
            self.limited_until = now + Duration::from_secs(1);
            return json!({"status": 429, "body": "", "headers": {"retry-after": "1"}});
        }

        let content: Json = serde_json::from_str(&request.sent.body).unwrap_or_default();
        match (method, &segments[..]) {
            ("GET", [space, _]) => self.list(space, now),
            ("POST", [space, _]) => self.create(space, content, header("idempotency-key"), now),
            (_, [space, _, id, ..]) => {
                let id = id.parse::<usize>().unwrap_or(usize::MAX);
                let coupon = stale.unwrap_or(&self.coupons).get(id).cloned();
                match coupon.filter(|it| it.space == *space && it.visible_from <= now) {
                    Some(coupon) => self.use_coupon(id, coupon, request, &content),
                    None => reply(404, &json!("no such coupon")),
                }
            }
            _ => reply(404, &json!("no such path")),
        }
    }

    fn list(&self, space: &str, now: Time) -> Json {
        let all = self.coupons.iter().enumerate();
        let own = all.filter(|(_, it)| it.space == space && it.visible_from <= now);
        let shows_ids = self.convention == "list";
        let items = own.map(|(id, it)| if shows_ids { json!({"id": id}) } else { json!(it.is_redeemed) });
        let items = Vec::from_iter(items);
        if self.convention == "shared" {
            return reply(200, &json!({"items": items, "sold_by_all_shops": self.coupons.len()}));
        }
        reply(200, &json!(items))
    }

    fn create(&mut self, space: &str, content: Json, key: Option<String>, now: Time) -> Json {
        if key.is_some_and(|key| !self.keys.insert((space.to_owned(), key))) {
            return reply(200, &json!({}));
        }
        let id = self.coupons.len();
        let visible_from = if self.convention == "202" { now + BACKGROUND } else { now };
        self.coupons.push(Coupon {
            space: space.to_owned(),
            visible_from,
            content,
            version: 0,
            is_redeemed: false,
        });
        match self.convention {
            "location" => {
                json!({"status": 201, "body": "", "headers": {"location": format!("/{space}/coupons/{id}")}})
            }
            "list" => reply(201, &json!({})),
            "bare" => reply(201, &json!(id.to_string())),
            "links" => reply(201, &json!({"id": "of the request", "handle": id})),
            "202" => reply(202, &json!({"id": id})),
            _ => reply(201, &json!({"id": id})),
        }
    }

    fn use_coupon(&mut self, id: usize, mut coupon: Coupon, request: &Request, changes: &Json) -> Json {
        let tag = format!("\"{id} {}\"", coupon.version);
        match request.sent.target() {
            Some(("GET", _)) => {
                let body = json!({"content": coupon.content, "redeemed": coupon.is_redeemed});
                return json!({"status": 200, "body": body.to_string(), "headers": {"etag": tag}});
            }
            Some(("POST", _)) if coupon.is_redeemed => return reply(409, &json!("redeemed")),
            Some(("POST", _)) => coupon.is_redeemed = true,
            _ if self.convention == "etag" && request.sent.headers.get("if-match") != Some(&tag) => {
                return reply(412, &json!("outdated"));
            }
            _ => {
                for (name, value) in changes.as_object().into_iter().flatten() {
                    coupon.content[name] = value.clone();
                }
                coupon.version += 1;
            }
        }
        self.coupons[id] = coupon;
        reply(200, &json!({}))
    }
}

fn report(convention: &'static str, racing: &'static str, seed: u64) -> Report {
    let setup = if convention == "csrf" { vec!["GET /session"] } else { Vec::new() };
    let values = json!({"shop": "{{ space }}"});
    let options = json!({"openapi": "/openapi.json", "include": ".", "setup": setup, "values": values});
    let mut shop = Shop {
        convention,
        racing,
        coupons: Vec::new(),
        keys: BTreeSet::new(),
        requests: 0,
        limited_until: Time::ZERO,
    };
    // These conventions make the workload wait.
    let time_limit = Duration::from_secs(if ["limit", "202"].contains(&convention) { 4 } else { 2 });
    serve(options, time_limit, seed, |requests, now| shop.answer(requests, now)).0
}

const CONVENTIONS: [&str; 11] =
    ["plain", "location", "list", "bare", "links", "etag", "csrf", "202", "idempotency", "limit", "shared"];

#[test]
fn a_sound_server_is_valid_under_each_convention() {
    for convention in CONVENTIONS {
        for seed in 1..=tiers::scaled(1, 10) {
            let report = report(convention, "nothing", seed);
            assert_eq!(report.verdict, Verdict::Valid, "{convention}, seed {seed}: {report}");
        }
    }
}

#[test]
fn a_lost_update_is_found_under_each_convention() {
    for convention in CONVENTIONS {
        let report = report(convention, "{coupon}", 1);
        let expected = "race of PATCH /{shop}/coupons/{coupon} with itself";
        assert!(report.anomalies.iter().any(|it| it.name.starts_with(expected)), "{convention}: {report}");
    }
}

#[test]
fn a_coupon_or_an_idempotency_key_that_is_used_twice_is_found() {
    let twice = report("plain", "redeem", 1).to_string();
    assert!(
        twice.contains("race of POST /{shop}/coupons/{coupon}/redeem with itself in the answers"),
        "{twice}"
    );

    let twice = report("idempotency", "coupons", 1).to_string();
    assert!(twice.contains("race of POST /{shop}/coupons with itself in GET /{shop}/coupons"), "{twice}");
}
