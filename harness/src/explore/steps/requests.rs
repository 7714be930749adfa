//! From the requests of one run to faults that hit the same requests in another.
//!
//! Ids differ from run to run, a balancer may choose another node, and other requests come in between. So a step is the Nth request
//! of its kind between two roles, and parts of paths that look like ids are left open.

use cluster::Roles;
use history::NodeId;
use linux::net::internal::{Protocol, Request};
use serde::Deserialize;
use serde_json::Value;
use std::collections::BTreeMap;

/// How many requests of one kind are steps. Loops and polls would add the same again.
const MAX_REPETITIONS: usize = 3;

/// A request that can be made to fail.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Step {
    /// What it is, for people.
    pub name: String,
    /// The words of a fault that select it.
    pub selection: String,
    pub is_http: bool,
}

#[derive(Deserialize)]
struct Listed {
    caller: NodeId,
    server: NodeId,
    port: u16,
    request: Request,
}

/// Returns the steps among the facts of `request:list`, and how many repetitions are left out. Requests of clients are none.
pub fn steps(facts: &[Value], roles: &Roles) -> (Vec<Step>, usize) {
    let listed = Vec::from_iter(facts.iter().filter_map(|fact| Listed::deserialize(fact).ok()));
    let role = |node: NodeId| roles.of(node).map_or_else(|| node.to_string(), str::to_owned);
    let service = |it: &Listed| (role(it.caller), role(it.server), it.port);
    let is_understood = |it: &Listed| !it.request.verb.is_empty();

    let (mut steps, mut counts, mut left_out) = (Vec::new(), BTreeMap::<String, usize>::new(), 0);
    for one in &listed {
        // Beside requests that are understood, the rest is the login.
        if !is_understood(one)
            && listed.iter().any(|other| is_understood(other) && service(other) == service(one))
        {
            continue;
        }
        let ((caller, server, port), request) = (service(one), &one.request);
        let kind = format!("links={caller}/{server}:port={port}{}", filter(request));

        let nth = *counts.entry(kind.clone()).and_modify(|count| *count += 1).or_insert(1);
        if nth > MAX_REPETITIONS {
            left_out += 1;
            continue;
        }
        let name = format!(
            "{caller} → {server}: {request}{}",
            if nth > 1 { format!(" ({nth})") } else { String::new() }
        );
        steps.push(Step {
            name,
            selection: format!("{kind}:nth={nth}"),
            is_http: request.protocol == Protocol::Http,
        });
    }
    (steps, left_out)
}

/// Returns the words that select requests of the same kind.
fn filter(Request { protocol, verb, subject }: &Request) -> String {
    let is_fixed = |part: &str| {
        let is_version = part.strip_prefix('v').is_some_and(|number| number.parse::<u8>().is_ok());
        is_version || part.chars().all(|letter| letter.is_ascii_alphabetic() || "-_.".contains(letter))
    };
    match protocol {
        Protocol::Http => {
            let parts = subject.split('/').map(|part| if is_fixed(part) { part } else { "*" });
            format!(":method={verb}:path={}", Vec::from_iter(parts).join("/"))
        }
        Protocol::Sql | Protocol::Redis => format!(":command={verb}"),
        Protocol::Tls | Protocol::Other => String::new(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    #[test]
    fn steps_name_roles_and_leave_out_ids_logins_clients_and_long_repetitions() {
        let fact = |caller: Option<u16>, server: u16, protocol: &str, verb: &str, subject: &str| {
            let request = json!({"protocol": protocol, "verb": verb, "subject": subject});
            json!({"fact": "hit", "caller": caller, "server": server, "port": 80, "request": request})
        };
        let mut facts = vec![
            fact(None, 1, "http", "POST", "/buy"),
            fact(Some(1), 3, "other", "", ""),
            fact(Some(1), 4, "http", "PUT", "/v1/orders/a7/pay"),
            fact(Some(2), 4, "http", "PUT", "/v1/orders/b8/pay"),
        ];
        facts.extend(vec![fact(Some(1), 3, "sql", "COMMIT", ""); 5]);

        let roles =
            Roles::new([("app", 2), ("db", 1), ("pay", 1)].map(|(role, count)| (role.to_owned(), count)));
        let (steps, left_out) = steps(&facts, &roles);
        assert_eq!((steps.len(), left_out), (5, 2));
        assert_eq!(steps[1].selection, "links=app/pay:port=80:method=PUT:path=/v1/orders/*/pay:nth=2");
        assert_eq!(
            (&*steps[2].name, &*steps[2].selection),
            ("app → db: COMMIT", "links=app/db:port=80:command=COMMIT:nth=1")
        );
    }
}
