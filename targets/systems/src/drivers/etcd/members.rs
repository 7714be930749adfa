//! Lists, adds and removes the members of an etcd cluster through its cluster API.

use super::{Connection, Etcd, Failure, register};
use crate::drivers::http_connection::HttpConnection;
use cluster::AdminRequest;
use history::Key;
use serde_json::{Value as Json, json};
use std::net::SocketAddr;

/// A member of an etcd cluster, as etcd lists it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EtcdMember {
    id: String,
    /// The URLs at which other members reach it.
    pub peer_urls: Vec<String>,
    /// Whether it has started since it was added, and votes.
    pub is_voter: bool,
}

/// A connection for requests that concern the members.
pub struct MembersConnection(Connection);

impl MembersConnection {
    /// Connects to the node that serves clients at `address`.
    ///
    /// # Errors
    /// If it does not accept the connection.
    pub async fn open(address: SocketAddr) -> Result<MembersConnection, String> {
        let http = HttpConnection::open(address).await.map_err(|error| error.to_string())?;
        Ok(MembersConnection(Connection::new(http, Etcd::default())))
    }

    /// Lists the members as the cluster has agreed on them.
    ///
    /// # Errors
    /// If the node has no connection to a majority, or does not respond.
    pub async fn list(&mut self) -> Result<Vec<EtcdMember>, String> {
        // Until version 3.5, nodes list the members from their own state, which may be stale. A linearizable
        // read brings that state up to date.
        self.0.read(&register(Key(0))).await.map_err(describe)?;
        let response = self.0.post("cluster/member/list", &json!({})).await.map_err(describe)?;
        Ok(response["members"].as_array().into_iter().flatten().map(member).collect())
    }

    /// Adds a member, which is to be started afterwards.
    ///
    /// # Errors
    /// If etcd refuses, or does not respond.
    pub async fn add(&mut self, peer_url: &str, is_learner: bool) -> Result<(), String> {
        let member = json!({"peerURLs": [peer_url], "isLearner": is_learner});
        self.0.post("cluster/member/add", &member).await.map(drop).map_err(describe)
    }

    /// Requests an operation that concerns the member with this URL.
    ///
    /// # Errors
    /// If etcd refuses, or does not respond.
    pub async fn administer(&mut self, request: AdminRequest, peer_url: &str) -> Result<(), String> {
        let (path, field) = match request {
            AdminRequest::AddLearner(_) => return self.add(peer_url, true).await,
            AdminRequest::Promote(_) => ("cluster/member/promote", "ID"),
            AdminRequest::HandOver(_) => ("maintenance/transfer-leadership", "targetID"),
            AdminRequest::Snapshot => return Err("etcd takes snapshots only by itself".to_owned()),
        };
        let members = self.list().await?;
        let member =
            members.iter().find(|member| member.has_url(peer_url)).ok_or("that node is no member")?;
        self.0.post(path, &json!({field: member.id})).await.map(drop).map_err(describe)
    }

    /// Removes the member with this URL, if there is one.
    ///
    /// # Errors
    /// If etcd refuses, or does not respond.
    pub async fn remove(&mut self, peer_url: &str) -> Result<(), String> {
        let members = self.list().await?;
        let Some(member) = members.iter().find(|member| member.has_url(peer_url)) else { return Ok(()) };
        self.0.post("cluster/member/remove", &json!({"ID": member.id})).await.map(drop).map_err(describe)
    }
}

impl EtcdMember {
    /// Returns whether other members reach this one at `url`.
    pub fn has_url(&self, url: &str) -> bool {
        self.peer_urls.iter().any(|known| known == url)
    }
}

/// Reads a member from a response. etcd leaves out what is empty or false: a member has no name before it has
/// started.
fn member(member: &Json) -> EtcdMember {
    let urls = member["peerURLs"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let is_started = member["name"].as_str().is_some_and(|name| !name.is_empty());
    EtcdMember {
        id: member["ID"].as_str().unwrap_or_default().to_owned(),
        peer_urls: urls.map(str::to_owned).collect(),
        is_voter: is_started && member["isLearner"] != true,
    }
}

fn describe(failure: Failure) -> String {
    match failure {
        Failure::Definite(reason) => reason.to_string(),
        Failure::Unknown(why) | Failure::Disconnected(why) => why,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_votes_once_it_has_started() {
        for (response, is_voter) in [
            (json!({"ID": "5", "name": "n1", "peerURLs": ["http://10.0.0.1:2380"]}), true),
            (json!({"ID": "5", "peerURLs": ["http://10.0.0.1:2380"]}), false),
            (
                json!({"ID": "5", "name": "n1", "peerURLs": ["http://10.0.0.1:2380"], "isLearner": true}),
                false,
            ),
        ] {
            let peer_urls = vec!["http://10.0.0.1:2380".to_owned()];
            assert_eq!(member(&response), EtcdMember { id: "5".to_owned(), peer_urls, is_voter });
        }
    }
}
