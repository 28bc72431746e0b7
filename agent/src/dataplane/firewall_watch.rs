//! Restores the rules that containers need after the host's firewall is flushed or reloaded.
//!
//! Three things can be lost: our own nftables tables (`nft flush ruleset`), the rules that let
//! containers through the host's `FORWARD` chain (`iptables -F`, a reload of a firewall), and the
//! jump from the input chain to `DOCKER-USER`. The kernel reports every rule change, so they are
//! restored within a second.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use agent_core::net::firewall::{self, Forward};
use agent_core::net::rules::TABLE;
use nix::libc::NETLINK_NETFILTER;
use rtnetlink::sys::{AsyncSocket, AsyncSocketExt, SocketAddr, TokioSocket};
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep_until};
use tracing::{debug, info, warn};

use super::firewalld::Firewalld;
use super::kernel::iptables::{self, IptablesFamily};
use super::kernel::nfnetlink::{Messages, find};
use super::kernel::{KernelError, nft};

/// The kernel's group for changes of nftables rules (`NFNLGRP_NFTABLES`, the seventh), as a bit.
const NFTABLES_GROUP: u32 = 1 << 6;
/// Debounces the burst of changes that a firewall reload causes.
const DEBOUNCE: Duration = Duration::from_millis(200);
/// The minimum interval between checks; the engine changes rules for every container.
const MIN_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// The polling interval for `iptables-legacy`, whose changes the kernel does not report.
const POLL_INTERVAL: Duration = Duration::from_millis(1_500);
/// The tables that the older interface has in this namespace; empty where it is not used.
const LEGACY_TABLES: &str = "/proc/net/ip_tables_names";

/// Schedules and runs firewall checks.
pub struct FirewallWatch {
    changes: mpsc::Receiver<()>,
    /// Another program has deleted something in our tables.
    is_damaged: Arc<AtomicBool>,
    firewalld: Firewalld,
    looked: Instant,
    /// The time of the next check, after a change was seen.
    due: Option<Instant>,
    /// The kernel does not report changes.
    polling: bool,
    /// The last message logged, to avoid repeats.
    trouble: Option<String>,
    has_users_rules: bool,
    /// WireGuard runs, and its devices need a way in.
    pub has_mesh: bool,
}

impl FirewallWatch {
    /// Listens for changes.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn new() -> io::Result<FirewallWatch> {
        let (looked, is_damaged) = (Instant::now(), Arc::<AtomicBool>::default());
        Ok(FirewallWatch {
            changes: changes(is_damaged.clone())?,
            is_damaged,
            firewalld: Firewalld::default(),
            looked,
            due: None,
            polling: false,
            trouble: None,
            has_users_rules: false,
            has_mesh: false,
        })
    }

    /// Waits until a check is due. Cancel safe.
    pub async fn due(&mut self) {
        while self.due.is_none() {
            let polling = self.looked + POLL_INTERVAL;
            tokio::select! {
                change = self.changes.recv(), if !(self.polling && self.changes.is_closed()) => match change {
                    Some(()) => self.due = Some((Instant::now() + DEBOUNCE).max(self.looked + MIN_CHECK_INTERVAL)),
                    None => self.polling = true,
                },
                () = sleep_until(polling), if self.polling => self.due = Some(polling),
            }
        }
        if let Some(due) = self.due {
            sleep_until(due).await;
        }
    }

    /// Whether `DOCKER-USER` had IPv4 rules at the last scan.
    #[must_use]
    pub fn has_users_rules(&self) -> bool {
        self.has_users_rules
    }

    /// Repairs the host's iptables rules. Returns false if the caller has to reload our tables: they
    /// are missing, or [`Self::has_users_rules`] has changed.
    pub async fn scan(&mut self) -> bool {
        self.due = None;
        while self.changes.try_recv().is_ok() {}
        let has_mesh = self.has_mesh;
        let outcome = tokio::task::spawn_blocking(move || {
            if has_mesh && let Err(error) = edit(IptablesFamily::V4, firewall::admit_mesh) {
                debug!(%error, "this host's firewall may drop what WireGuard has decrypted");
            }
            let legacy =
                std::fs::read_to_string(LEGACY_TABLES).is_ok_and(|names| !names.is_empty());
            let v4 = repair(IptablesFamily::V4, Forward::Keep);
            let repaired = (v4, repair(IptablesFamily::V6, Forward::Ignore));
            (legacy, repaired, nft::tables())
        })
        .await;
        self.looked = Instant::now();
        let Ok((legacy, (v4, v6), tables)) = outcome else { return true };
        self.polling |= legacy;
        // Rules that cannot be read or repaired may be anything.
        let has_users_rules = *v4.as_ref().unwrap_or(&true);
        let had_users_rules = std::mem::replace(&mut self.has_users_rules, has_users_rules);
        let trouble = v4.and(v6).err().map(|error| error.to_string());
        if let Some(error) = trouble.as_ref().filter(|_| trouble != self.trouble) {
            warn!(error, "containers may not get through this host's firewall");
        }
        self.trouble = trouble;
        let tables = tables
            .inspect_err(|error| debug!(%error, "the host's nftables tables cannot be listed"));
        if tables.as_ref().is_ok_and(|tables| tables.contains("inet firewalld")) {
            self.firewalld.check();
        }
        let is_damaged = self.is_damaged.swap(false, Relaxed);
        if is_damaged {
            warn!("this host has lost nftables rules of ours; restoring them");
        }
        let lacks_table = tables.is_ok_and(|all| {
            ["inet", "ip", "arp"].iter().any(|it| !all.contains(&format!("{it} {TABLE}")))
        });
        !is_damaged && !lacks_table && has_users_rules == had_users_rules
    }

    /// Takes our rules out of the host's own.
    ///
    /// # Errors
    /// When they cannot be changed.
    pub async fn clear(&mut self) -> Result<(), KernelError> {
        self.firewalld.clear().await;
        let cleared = tokio::task::spawn_blocking(|| {
            edit(IptablesFamily::V4, firewall::removal)?;
            edit(IptablesFamily::V6, firewall::removal)
        });
        cleared.await.unwrap_or(Ok(()))
    }
}

/// Runs the script that `plan` makes of the present rules, if any.
fn edit(family: IptablesFamily, plan: fn(&str) -> Option<String>) -> Result<(), KernelError> {
    let script = iptables::saved(family)?.as_deref().and_then(plan);
    script.map_or(Ok(()), |script| iptables::change(family, &script))
}

/// Returns whether `DOCKER-USER` has rules.
fn repair(family: IptablesFamily, forward: Forward) -> Result<bool, KernelError> {
    let Some(saved) = iptables::saved(family)? else { return Ok(false) };
    if let Some(script) = firewall::repair(&saved, forward) {
        iptables::change(family, &script)?;
        info!(?family, "rules for containers added to the host's firewall");
    }
    Ok(firewall::has_users_rules(&saved))
}

/// Sends whenever the kernel's nftables rules have changed, by whomever; ours too.
fn changes(is_damaged: Arc<AtomicBool>) -> io::Result<mpsc::Receiver<()>> {
    let socket = TokioSocket::new(NETLINK_NETFILTER)?;
    socket.socket_ref().bind(&SocketAddr::new(0, NFTABLES_GROUP))?;
    let (changed, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        let mut transaction = SeenTransaction::default();
        loop {
            let outcome = tokio::select! {
                outcome = socket.recv_from_full() => outcome,
                () = changed.closed() => return,
            };
            match outcome {
                Ok((bytes, _)) => {
                    for (kind, body) in Messages(&bytes) {
                        is_damaged.fetch_or(transaction.ends_in_damage(kind, body), Relaxed);
                    }
                }
                // A socket overflow also means that something changed.
                Err(error) if error.raw_os_error() == Some(nix::libc::ENOBUFS) => {
                    transaction = SeenTransaction { adds: true, deletes: false }
                }
                Err(error) => {
                    warn!(%error, "cannot watch the host's firewall; falling back to polling");
                    return;
                }
            }
            // Full: a wake-up is waiting already.
            let _ = changed.try_send(());
        }
    });
    Ok(receiver)
}

/// What one transaction has done to our tables. Each of our own that deletes also adds rules.
#[derive(Default)]
struct SeenTransaction {
    deletes: bool,
    adds: bool,
}

impl SeenTransaction {
    fn ends_in_damage(&mut self, kind: u16, body: &[u8]) -> bool {
        use nix::libc::{
            NFT_MSG_DELRULE, NFT_MSG_DELSETELEM, NFT_MSG_DELTABLE, NFT_MSG_NEWGEN, NFT_MSG_NEWRULE,
        };

        // In all of these the first attribute names the table.
        let table = body.get(4..).and_then(|it| find(it, 1));
        let is_ours = table.is_some_and(|name| name.starts_with(TABLE.as_bytes()));
        match i32::from(kind & 0xff) {
            NFT_MSG_NEWRULE => self.adds |= is_ours,
            NFT_MSG_DELTABLE | NFT_MSG_DELRULE | NFT_MSG_DELSETELEM => self.deletes |= is_ours,
            NFT_MSG_NEWGEN => {
                let ended = std::mem::take(self);
                return ended.deletes && !ended.adds;
            }
            _ => {}
        }
        false
    }
}
