//! Locks: keys with a lease, which exist while the lock is held.
//!
//! The fencing token is the revision at which the key was created. etcd does not apply it by itself: a write
//! must name it in its condition. A client that relies on the lock alone overwrites the data of a later
//! holder if it was paused for longer than its lease.

use super::{Connection, Failure, Result, encode, integer, put, register};
use history::{FailReason, Key, ProcessId, Reply, Value};
use serde_json::{Value as Json, json};

/// Returns the etcd key of a lock.
fn lock(key: Key) -> String {
    format!("lock/{}", key.0)
}

/// The condition that the key of a lock was created at this revision. Revision 0 means that the key does not
/// exist.
fn created(key: Key, revision: u64) -> Json {
    let revision = revision.to_string();
    json!({"key": encode(&lock(key)), "target": "CREATE", "result": "EQUAL", "create_revision": revision})
}

impl Connection {
    /// Acquires a lock for the client `by`: creates the key of the lock, and returns the fencing token. The
    /// lock expires after `lease_ms`; with `None` it does not expire.
    pub(super) async fn acquire(&mut self, by: ProcessId, key: Key, lease_ms: Option<u64>) -> Result<Reply> {
        let mut request = put(&lock(key), &by.0);
        if let Some(lease_ms) = lease_ms {
            // A lease without a lock expires and has no other effect.
            let grant = json!({"TTL": lease_ms.div_ceil(1000).to_string(), "ID": "0"});
            let granted = self.post("lease/grant", &grant).await;
            let granted = granted.map_err(Failure::definite)?;
            // Without an id, the lock would never expire.
            let Some(id) = granted["ID"].as_str() else {
                let why = format!("the response to a request for a lease has no id: {granted}");
                return Err(Failure::Definite(FailReason::Other(why)));
            };
            request["lease"] = json!(id);
        }
        let response = self.execute_if(vec![created(key, 0)], vec![json!({"requestPut": request})]).await?;
        let revision = integer(&response.revision)?;
        if response.is_met {
            Ok(Reply::Held(Some(revision.unsigned_abs())))
        } else {
            Err(Failure::Definite(FailReason::NotHeld))
        }
    }

    /// Releases the lock `key` by deleting its key in etcd. Fails if the client `by` does not hold the lock.
    pub(super) async fn release(&mut self, by: ProcessId, key: Key) -> Result<Reply> {
        let name = encode(&lock(key));
        let held =
            json!({"key": name, "target": "VALUE", "result": "EQUAL", "value": encode(&by.0.to_string())});
        let delete = json!({"requestDeleteRange": {"key": name}});
        self.while_held(vec![held], delete).await
    }

    /// Writes a register that a lock protects, if `token` is still the fencing token of the lock. Without the
    /// option `fencing` the token is ignored.
    pub(super) async fn write_guarded(&mut self, key: Key, value: Value, token: u64) -> Result<Reply> {
        let conditions = if self.options.fencing { vec![created(key, token)] } else { Vec::new() };
        let write = json!({"requestPut": put(&register(key), &value.0)});
        self.while_held(conditions, write).await
    }

    /// Executes a request on conditions which require that a lock is held, and fails if one of them is not
    /// met.
    async fn while_held(&mut self, conditions: Vec<Json>, request: Json) -> Result<Reply> {
        if self.execute_if(conditions, vec![request]).await?.is_met {
            Ok(Reply::Done)
        } else {
            Err(Failure::Definite(FailReason::NotHeld))
        }
    }
}
