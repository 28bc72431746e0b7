//! Clients that write all the time and record what was acknowledged.

use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::protocols::{Connection, Database};

const PAUSE: Duration = Duration::from_millis(250);

/// No id is sent twice, so a later write cannot hide a lost one.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// Writes to one database through one host, also while that is cut off from the others.
pub struct Client {
    pub database: Database,
    pub host: &'static str,
    address: String,
    history: Mutex<History>,
}

#[derive(Default)]
struct History {
    /// Each id with the time when it was sent.
    acknowledged: Vec<(u64, Instant)>,
    last_error: String,
}

impl Client {
    /// Writes until it is dropped.
    pub fn start(database: Database, host: &'static str, address: String) -> Arc<Self> {
        let client = Arc::new(Self { database, host, address, history: Mutex::default() });
        let weak = Arc::downgrade(&client);
        thread::spawn(move || {
            let mut connection = None;
            while let Some(client) = weak.upgrade() {
                match client.write(connection.take()) {
                    Ok(open) => connection = Some(open),
                    Err(error) => client.history().last_error = format!("{error:#}"),
                }
                thread::sleep(PAUSE);
            }
        });
        client
    }

    pub fn connect(&self) -> Result<Connection> {
        Connection::open(self.database, &self.address)
    }

    pub fn acknowledged(&self) -> Vec<u64> {
        self.history().acknowledged.iter().map(|(id, _)| *id).collect()
    }

    pub fn check_wrote_since(&self, since: Instant) -> Result<()> {
        let History { acknowledged, last_error } = &*self.history();
        ensure!(
            acknowledged.last().is_some_and(|(_, sent)| *sent >= since),
            "{:?} takes no writes through {}: {last_error}",
            self.database,
            self.host
        );
        Ok(())
    }

    fn write(&self, connection: Option<Connection>) -> Result<Connection> {
        let mut connection = connection.map_or_else(|| self.connect(), Ok)?;
        let (id, sent) = (NEXT_ID.fetch_add(1, Ordering::Relaxed), Instant::now());
        connection.write(id)?;
        self.history().acknowledged.push((id, sent));
        Ok(connection)
    }

    fn history(&self) -> MutexGuard<'_, History> {
        self.history.lock().expect("no holder panics")
    }
}
