//! Clients that write all the time and record what was acknowledged.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard};
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use crate::protocols::{Connection, Protocol};

const PAUSE: Duration = Duration::from_millis(250);

/// No id is sent twice, so a later write cannot hide a lost one.
static NEXT_ID: AtomicU64 = AtomicU64::new(1);

/// Writes to one service through its addresses in turn, also through a host that is cut off from
/// the others.
pub struct Client {
    protocol: Protocol,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    addresses: Vec<String>,
    writes: Vec<Write>,
    last_error: String,
}

#[derive(Clone, Copy, Debug)]
pub struct Write {
    pub id: u64,
    pub sent_ms: i64,
    pub ended_ms: i64,
    pub is_acknowledged: bool,
}

/// The wall clock, because the cluster says by it when a backup began.
pub fn now_ms() -> i64 {
    jiff::Timestamp::now().as_millisecond()
}

impl Client {
    /// Writes until it is dropped.
    pub fn start(protocol: Protocol, addresses: Vec<String>) -> Arc<Self> {
        let state = Mutex::new(State { addresses, ..State::default() });
        let client = Arc::new(Self { protocol, state });
        let weak = Arc::downgrade(&client);
        thread::spawn(move || {
            let mut connections = BTreeMap::new();
            while let Some(client) = weak.upgrade() {
                client.write(&mut connections);
                thread::sleep(PAUSE);
            }
        });
        client
    }

    pub fn set_addresses(&self, addresses: Vec<String>) {
        self.state().addresses = addresses;
    }

    pub fn read_all(&self) -> Result<BTreeSet<u64>> {
        let address = self.next_address().context("no host is up")?;
        Connection::open(&self.protocol, &address)?.read_all()
    }

    pub fn writes(&self) -> Vec<Write> {
        self.state().writes.clone()
    }

    pub fn acknowledged(&self) -> Vec<Write> {
        self.state().writes.iter().filter(|it| it.is_acknowledged).copied().collect()
    }

    /// The latest write through each address was sent since then, and acknowledged.
    pub fn check_wrote_since(&self, since_ms: i64) -> Result<()> {
        let State { addresses, writes, last_error } = &*self.state();
        let latest =
            writes.iter().rev().take_while(|it| it.is_acknowledged && it.sent_ms >= since_ms);
        ensure!(
            latest.count() >= addresses.len().max(1),
            "{:?} takes no writes: {last_error}",
            self.protocol
        );
        Ok(())
    }

    fn next_address(&self) -> Option<String> {
        let State { addresses, writes, .. } = &*self.state();
        Some(addresses[writes.len().checked_rem(addresses.len())?].clone())
    }

    fn write(&self, connections: &mut BTreeMap<String, Connection>) {
        let Some(address) = self.next_address() else { return };
        let (id, sent_ms) = (NEXT_ID.fetch_add(1, Ordering::Relaxed), now_ms());
        let open = connections.remove(&address);
        let outcome = open
            .map_or_else(|| Connection::open(&self.protocol, &address), Ok)
            .and_then(|mut connection| connection.write(id).map(|()| connection));
        let mut state = self.state();
        state.writes.push(Write {
            id,
            sent_ms,
            ended_ms: now_ms(),
            is_acknowledged: outcome.is_ok(),
        });
        match outcome {
            Ok(connection) => drop(connections.insert(address, connection)),
            Err(error) => state.last_error = format!("through {address}: {error:#}"),
        }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }
}
