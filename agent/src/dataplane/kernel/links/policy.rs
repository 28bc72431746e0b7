//! Policy routing: the rules that select our routing tables, and their one fixed route.
//!
//! The routes of single networks belong to their bridges and are steps of the overlay.

use std::net::Ipv4Addr;

use agent_core::net::rules::{OVERLAY_MARK, TRANSPARENT_MARK};
use rtnetlink::packet_route::route::{RouteMessage, RouteScope, RouteType};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{IpVersion, RouteMessageBuilder};

use super::{EXISTS, GONE, KernelError, LOOPBACK, Links, OVERLAY_TABLE, collect, forgiving};

/// The routing table for packets that belong to transparent sockets.
const TRANSPARENT_TABLE: u32 = 4242;

/// One rule: packets with this mark, or all, use this table.
#[derive(Clone, Copy)]
struct Rule {
    /// Smaller comes first; the kernel's own tables are at 0, 32766 and 32767.
    priority: u32,
    mark: Option<u32>,
    table: u32,
}

const RULES: [Rule; 3] = [
    Rule { priority: 100, mark: Some(TRANSPARENT_MARK), table: TRANSPARENT_TABLE },
    Rule { priority: 101, mark: Some(OVERLAY_MARK), table: OVERLAY_TABLE },
    // The host's reply to a container is marked only after it has a route. On a host without a
    // default route this provides one, without affecting other destinations.
    Rule { priority: 33_000, mark: None, table: OVERLAY_TABLE },
];

impl Rule {
    fn is(self, message: &RuleMessage) -> bool {
        let has = |attribute: RuleAttribute| message.attributes.contains(&attribute);
        has(RuleAttribute::Table(self.table))
            && has(RuleAttribute::Priority(self.priority))
            && self.mark.is_none_or(|mark| has(RuleAttribute::FwMark(mark)))
    }
}

impl Links {
    /// Packets of transparent sockets are taken in here though their destination is elsewhere; those of
    /// containers find the overlay's routes.
    ///
    /// # Errors
    /// When a rule or the route is refused; containers may not be reached then.
    pub async fn ensure_policy(&self) -> Result<(), KernelError> {
        let what = || "the route for transparent sockets".to_owned();
        let request = self.handle.route().add(to_this_host()).replace();
        forgiving(what, request.execute().await, &[EXISTS])?;
        let there = self.rules().await?;
        for rule in RULES {
            if there.iter().any(|message| rule.is(message)) {
                continue;
            }
            let mut request = self
                .handle
                .rule()
                .add()
                .v4()
                .priority(rule.priority)
                .table_id(rule.table)
                .action(RuleAction::ToTable);
            if let Some(mark) = rule.mark {
                request = request.fw_mark(mark);
                request.message_mut().attributes.push(RuleAttribute::FwMask(mark));
            }
            let what = || format!("the routing rule with priority {}", rule.priority);
            forgiving(what, request.execute().await, &[EXISTS])?;
        }
        Ok(())
    }

    /// Undoes [`Links::ensure_policy`].
    ///
    /// # Errors
    /// When a rule or the route cannot be deleted.
    pub async fn remove_policy(&self) -> Result<(), KernelError> {
        for message in self.rules().await? {
            if RULES.iter().any(|rule| rule.is(&message)) {
                let what = || "deleting a routing rule".to_owned();
                forgiving(what, self.handle.rule().del(message).execute().await, &GONE)?;
            }
        }
        let what = || "deleting the route for transparent sockets".to_owned();
        forgiving(what, self.handle.route().del(to_this_host()).execute().await, &GONE)
    }

    async fn rules(&self) -> Result<Vec<RuleMessage>, KernelError> {
        collect("reading rules", self.handle.rule().get(IpVersion::V4).execute()).await
    }
}

fn to_this_host() -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new()
        .output_interface(LOOPBACK)
        .table_id(TRANSPARENT_TABLE)
        .kind(RouteType::Local)
        .scope(RouteScope::Host)
        .build()
}
