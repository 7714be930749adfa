//! `serve-store STORE IP:PORT DIRECTORY PADDING` serves an embedded store as `serve.py` does, and makes each
//! write durable before it replies.

use redb::ReadableDatabase;
use std::error::Error;
use std::path::Path;
use tiny_http::{Method, Request, Response, Server};

type Result<T> = std::result::Result<T, Box<dyn Error + Send + Sync>>;
type Entries = Vec<(Vec<u8>, Vec<u8>)>;

const TABLE: redb::TableDefinition<&[u8], &[u8]> = redb::TableDefinition::new("entries");

enum Store {
    Redb { database: redb::Database, quick_repair: bool },
    Sled(sled::Db),
    Fjall(fjall::Database, fjall::Keyspace),
}

impl Store {
    fn open(name: &str, directory: &Path) -> Result<Store> {
        std::fs::create_dir_all(directory)?;
        Ok(match name {
            "redb" | "redb-quick-repair" => {
                let database = redb::Database::create(directory.join("db"))?;
                Store::Redb { database, quick_repair: name != "redb" }
            }
            "sled" => Store::Sled(sled::open(directory)?),
            "fjall" => {
                let database = fjall::Database::builder(directory).open()?;
                let small = || fjall::KeyspaceCreateOptions::default().max_memtable_size(64 << 10);
                let keyspace = database.keyspace("entries", small)?;
                Store::Fjall(database, keyspace)
            }
            _ => return Err(format!("there is no store {name:?}").into()),
        })
    }

    fn put(&self, key: &[u8], value: &[u8]) -> Result<()> {
        match self {
            Store::Redb { database, quick_repair } => {
                let mut transaction = database.begin_write()?;
                transaction.set_quick_repair(*quick_repair);
                transaction.open_table(TABLE)?.insert(key, value)?;
                transaction.commit()?;
            }
            Store::Sled(database) => {
                database.insert(key, value)?;
                database.flush()?;
            }
            Store::Fjall(database, keyspace) => {
                keyspace.insert(key, value)?;
                database.persist(fjall::PersistMode::SyncAll)?;
            }
        }
        Ok(())
    }

    /// Returns the entries from `start` up to, but without, `end`.
    fn scan(&self, start: &[u8], end: &[u8]) -> Result<Entries> {
        let owned = |key: &[u8], value: &[u8]| (key.to_vec(), value.to_vec());
        match self {
            Store::Redb { database, .. } => {
                let table = match database.begin_read()?.open_table(TABLE) {
                    Err(redb::TableError::TableDoesNotExist(_)) => return Ok(Vec::new()),
                    table => table?,
                };
                let entries = redb::ReadableTable::range(&table, start..end)?;
                entries.map(|it| Ok(it.map(|(key, value)| owned(key.value(), value.value()))?)).collect()
            }
            Store::Sled(database) => {
                database.range(start..end).map(|it| Ok(it.map(|(key, value)| owned(&key, &value))?)).collect()
            }
            Store::Fjall(_, keyspace) => {
                let entries = keyspace.range(start..end).map(fjall::Guard::into_inner);
                entries.map(|it| Ok(it.map(|(key, value)| owned(&key, &value))?)).collect()
            }
        }
    }
}

/// Returns the body of the response; `None` if a register does not exist.
fn execute(store: &Store, request: &mut Request, padding: usize) -> Result<Option<Vec<u8>>> {
    let filling = |key: &[u8]| key.repeat(padding / key.len() + 1);
    let path = request.url().as_bytes().to_vec();

    match request.method() {
        Method::Put => {
            let mut value = Vec::new();
            request.as_reader().read_to_end(&mut value)?;
            store.put(&path, &value).map(|()| Some(Vec::new()))
        }
        Method::Post => store.put(&path, &filling(&path)).map(|()| Some(Vec::new())),
        _ if path.ends_with(b"/") => {
            let entries = store.scan(&path, &[&path[..], b"~"].concat())?;
            // An element with a damaged filling counts as lost.
            let intact = entries.iter().filter(|(key, value)| *value == filling(key));
            let elements = Vec::from_iter(intact.map(|(key, _)| String::from_utf8_lossy(&key[path.len()..])));
            Ok(Some(format!("[{}]", elements.join(",")).into_bytes()))
        }
        _ => Ok(store.scan(&path, &[&path[..], b"\0"].concat())?.pop().map(|(_, value)| value)),
    }
}

fn main() -> Result<()> {
    let [_, name, address, directory, padding] = &Vec::from_iter(std::env::args())[..] else {
        return Err("give a store, an address, a directory and a padding".into());
    };
    let (store, padding) = (Store::open(name, Path::new(directory))?, padding.parse()?);

    // One request at a time: sled and fjall show a write to readers before it is durable.
    for mut request in Server::http(address)?.incoming_requests() {
        let body = execute(&store, &mut request, padding)?;
        let status = if body.is_some() { 200 } else { 404 };
        // The client may have given up.
        let _ = request.respond(Response::from_data(body.unwrap_or_default()).with_status_code(status));
    }
    Ok(())
}
