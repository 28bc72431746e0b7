//! A container's nftables table: virtual addresses to tasks, refusal where there is none, DNS to the agent.
//!
//! Every task that starts or stops changes this table in every container on its networks. So it is
//! written over netlink rather than by `nft`, and only the services that changed are sent.
//!
//! A transaction is not atomic for a packet that is being evaluated meanwhile: it may run an old rule
//! whose map is already empty. If it left untranslated, so would the rest of its connection. So each
//! service has a second rule without a map, and untranslated packets are dropped.

#[cfg(test)]
mod tests;

use std::io;
use std::net::Ipv4Addr;

use agent_core::net::rules::{DNS_ADDRESS, DNS_PORT, ENGINE_DNS_MARK, TABLE};
use agent_core::net::vip::VipTable;
use nix::libc::{NF_INET_FORWARD, NF_INET_LOCAL_IN, NF_INET_LOCAL_OUT, NF_INET_PRE_ROUTING};
use rtnetlink::sys::Socket;

use super::transaction::{Generation, Statement, Transaction, open_socket};

/// Virtual addresses with tasks, each to its chain.
const VIPS: &str = "vips";
/// The keys of [`VIPS`]; older kernels cannot use a map as a set.
const LIVE: &str = "live";
/// Virtual addresses without tasks.
const DEAD: &str = "dead";
/// Virtual addresses whose refusals are dropped.
const HELD: &str = "held";
/// The chain that diverts connections to the HTTP proxy. It exists while the proxy listens.
const PROXY: &str = "proxy";
/// Before the engine's own DNS rules, which have -100.
const NAT_PRIORITY: i32 = -105;
/// After replies have got the virtual address back as their source, at 100.
const HOLD_PRIORITY: i32 = 101;
const TCP: Statement<'_> = Statement::Protocol(6);
const UDP: Statement<'_> = Statement::Protocol(17);

/// The table of one network namespace. Its methods block.
#[derive(Debug)]
pub struct ContainerRules {
    /// Kept open, because closing it waits until the kernel has freed the replaced rules.
    socket: Socket,
    loaded: Option<VipTable>,
    /// The ruleset's generation, if nobody else has changed it since the table was replaced.
    generation: Generation,
}

impl ContainerRules {
    /// For the namespace of the calling thread; usable from any thread afterwards.
    ///
    /// # Errors
    /// The socket cannot be opened.
    pub fn open() -> io::Result<ContainerRules> {
        Ok(ContainerRules {
            socket: open_socket()?,
            loaded: None,
            generation: Generation::default(),
        })
    }

    /// Makes the next [`Self::load`] replace the entire table, if another program may have changed it.
    pub fn distrust(&mut self) {
        if Generation::current(&self.socket).ok() != Some(self.generation) {
            self.loaded = None;
        }
    }

    /// Loads `table` atomically.
    ///
    /// # Errors
    /// The kernel rejected it; the old rules stay in effect.
    pub fn load(&mut self, table: VipTable) -> io::Result<()> {
        // An update fails if another program has changed the table.
        if self.loaded.take().is_none_or(|old| self.update(&old, &table).is_err()) {
            self.generation = Generation::current(&self.socket)?;
            self.commit(&changes(empty_table(), &VipTable::default(), &table))?;
        }
        self.loaded = Some(table);
        Ok(())
    }

    fn update(&mut self, old: &VipTable, new: &VipTable) -> io::Result<()> {
        if old == new {
            return Ok(());
        }
        self.commit(&changes(Transaction::on(TABLE), old, new))
    }

    fn commit(&mut self, transaction: &Transaction) -> io::Result<()> {
        transaction.commit(&self.socket)?;
        self.generation = self.generation.next();
        Ok(())
    }
}

/// Replaces the table with one that has no services.
fn empty_table() -> Transaction {
    let mut table = Transaction::on(TABLE);
    table.reset_table();
    table.add_verdict_map(VIPS);
    table.add_set(LIVE);
    table.add_set(DEAD);
    table.add_set(HELD);

    table.add_chain("dns");
    table.add_rule("dns", &[Statement::Mark(ENGINE_DNS_MARK), Statement::Return]);
    for protocol in [UDP, TCP] {
        let to_agent = Statement::Dnat(DNS_ADDRESS, DNS_PORT);
        table.add_rule("dns", &[protocol, Statement::Port(53), to_agent]);
    }
    table.add_element(VIPS, DNS_ADDRESS, Some("dns"));

    // The second hook of each pair is for a container that routes for others, such as a VPN server.
    for (chain, hook) in [("output", NF_INET_LOCAL_OUT), ("prerouting", NF_INET_PRE_ROUTING)] {
        table.add_base_chain(chain, "nat", hook, NAT_PRIORITY);
        table.add_rule(chain, &[Statement::Dispatch(VIPS)]);
    }
    for (chain, hook) in [("refuse", NF_INET_LOCAL_OUT), ("refuse_forward", NF_INET_FORWARD)] {
        table.add_base_chain(chain, "filter", hook, 0);
        table.add_rule(chain, &[Statement::DestinationIn(DEAD), TCP, Statement::Reset]);
        table.add_rule(chain, &[Statement::DestinationIn(DEAD), Statement::Reject]);
        table.add_rule(chain, &[Statement::DestinationIn(LIVE), Statement::Drop]);
    }

    // A refusal, ours or that of a task that does not listen yet, leaves no conntrack entry. If the
    // caller misses it, its kernel repeats the SYN, which is translated anew.
    table.add_base_chain("hold", "filter", NF_INET_LOCAL_IN, HOLD_PRIORITY);
    table.add_rule("hold", &[TCP, Statement::Refusal, Statement::SourceIn(HELD), Statement::Drop]);
    table
}

/// Appends what turns `old` into `new`.
fn changes(mut transaction: Transaction, old: &VipTable, new: &VipTable) -> Transaction {
    let removed = old.services.keys().filter(|vip| !new.services.contains_key(vip));
    for &vip in removed.chain(new.services.keys()) {
        let (before, after) = (old.services.get(&vip), new.services.get(&vip));
        if before == after {
            continue;
        }
        let chain = format!("svc_{:08x}", u32::from(vip));
        let backends: Vec<Ipv4Addr> =
            after.into_iter().flat_map(|set| set.iter()).copied().collect();
        let had_chain = before.is_some_and(|backends| !backends.is_empty());
        match (had_chain, !backends.is_empty()) {
            (true, true) => transaction.flush_chain(&chain),
            (true, false) => {
                transaction.delete_element(VIPS, vip);
                transaction.delete_element(LIVE, vip);
                transaction.delete_chain(&chain);
            }
            (false, true) => {
                transaction.add_chain(&chain);
                transaction.add_element(VIPS, vip, Some(&chain));
                transaction.add_element(LIVE, vip, None);
            }
            (false, false) => {}
        }
        if before.is_some() && !had_chain {
            transaction.delete_element(DEAD, vip);
        }
        if let Some((first, others)) = backends.split_first() {
            if !others.is_empty() {
                transaction.add_rule(&chain, &[Statement::DnatToAny(&backends)]);
            }
            transaction.add_rule(&chain, &[Statement::DnatToAny(&[*first])]);
        } else if after.is_some() {
            transaction.add_element(DEAD, vip, None);
        }
    }
    for &vip in old.held.difference(&new.held) {
        transaction.delete_element(HELD, vip);
    }
    for &vip in new.held.difference(&old.held) {
        transaction.add_element(HELD, vip, None);
    }
    if (old.proxy, &old.proxied) != (new.proxy, &new.proxied) {
        divert(&mut transaction, old, new);
    }
    transaction
}

fn divert(transaction: &mut Transaction, old: &VipTable, new: &VipTable) {
    match (old.proxy, new.proxy) {
        (None, None) => {}
        (None, Some(_)) => {
            transaction.add_base_chain(PROXY, "nat", NF_INET_LOCAL_OUT, NAT_PRIORITY - 1)
        }
        (Some(_), Some(_)) => transaction.flush_chain(PROXY),
        (Some(_), None) => transaction.delete_chain(PROXY),
    }
    let Some(proxy) = new.proxy else { return };
    for address in new.proxied.keys() {
        let (vip, port) = (Statement::Destination(*address.ip()), Statement::Port(address.port()));
        transaction.add_rule(PROXY, &[vip, TCP, port, Statement::Dnat(*proxy.ip(), proxy.port())]);
    }
}
