//! Policy routing: the rules that select our routing tables, and their one fixed route.
//!
//! The routes of single networks belong to their bridges and are steps of the overlay.

use std::net::Ipv4Addr;

use agent_core::net::marks::{
    OLD_OVERLAY_MARK, OLD_TRANSPARENT_MARK, OVERLAY_MARK, TRANSPARENT_MARK,
};
use rtnetlink::packet_route::AddressFamily;
use rtnetlink::packet_route::route::{RouteMessage, RouteProtocol, RouteScope, RouteType};
use rtnetlink::packet_route::rule::{RuleAction, RuleAttribute, RuleMessage};
use rtnetlink::{RouteMessageBuilder, RuleMessageBuilder};

use super::{EXISTS, GONE, KernelError, LOOPBACK, Links, OVERLAY_TABLE, collect, forgiving};

/// The routing table for packets that belong to transparent sockets.
pub const TRANSPARENT_TABLE: u32 = 4242;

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

/// Of release 0.1.0. The first would capture packets that Tailscale marks. The second stays for the
/// sockets of the old data plane.
const OLD_TRANSPARENT: Rule = Rule { mark: Some(OLD_TRANSPARENT_MARK), ..RULES[0] };
const OLD_OVERLAY: Rule = Rule { mark: Some(OLD_OVERLAY_MARK), ..RULES[1] };

/// systemd-networkd deletes all rules that it does not know, except the kernel's.
const PROTOCOL: RuleAttribute = RuleAttribute::Protocol(RouteProtocol::Kernel);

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
        let request = self.handle.route().replace(to_this_host());
        forgiving(what, request.execute().await, &[EXISTS])?;
        let there = self.rules().await?;
        for rule in RULES {
            if there.iter().any(|it| rule.is(it) && it.attributes.contains(&PROTOCOL)) {
                continue;
            }
            let mut message = RuleMessageBuilder::<Ipv4Addr>::new()
                .priority(rule.priority)
                .table_id(rule.table)
                .action(RuleAction::ToTable)
                .append_attribute(PROTOCOL);
            if let Some(mark) = rule.mark {
                message = message.fw_mark(mark).fw_mask(mark);
            }
            let request = self.handle.rule().add(message.build());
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
        self.remove_rules(&[&RULES[..], &[OLD_TRANSPARENT, OLD_OVERLAY]].concat()).await?;
        let what = || "deleting the route for transparent sockets".to_owned();
        forgiving(what, self.handle.route().del(to_this_host()).execute().await, &GONE)
    }

    /// Whether this host's last data plane was of release 0.1.0.
    pub async fn has_old_policy(&self) -> bool {
        self.rules().await.is_ok_and(|rules| rules.iter().any(|it| OLD_TRANSPARENT.is(it)))
    }

    /// Whether this host has run build 11aa27a since it booted.
    pub async fn has_old_overlay_rule(&self) -> bool {
        self.rules().await.is_ok_and(|rules| rules.iter().any(|it| OLD_OVERLAY.is(it)))
    }

    /// Call it once packets get the new marks.
    ///
    /// # Errors
    /// When the rule cannot be deleted.
    pub async fn retire_old_policy(&self) -> Result<(), KernelError> {
        self.remove_rules(&[OLD_TRANSPARENT]).await
    }

    async fn remove_rules(&self, rules: &[Rule]) -> Result<(), KernelError> {
        for message in self.rules().await? {
            if rules.iter().any(|rule| rule.is(&message)) {
                let what = || "deleting a routing rule".to_owned();
                forgiving(what, self.handle.rule().del(message).execute().await, &GONE)?;
            }
        }
        Ok(())
    }

    async fn rules(&self) -> Result<Vec<RuleMessage>, KernelError> {
        collect("reading rules", || {
            self.handle.rule().dump().match_family(AddressFamily::Inet).execute()
        })
        .await
    }
}

/// Whether it is one of our rules.
#[must_use]
pub fn is_own_rule(message: &RuleMessage) -> bool {
    RULES.iter().any(|rule| rule.is(message))
}

fn to_this_host() -> RouteMessage {
    RouteMessageBuilder::<Ipv4Addr>::new_static()
        .output_interface(LOOPBACK)
        .table_id(TRANSPARENT_TABLE)
        .protocol(RouteProtocol::Kernel)
        .kind(RouteType::Local)
        .scope(RouteScope::Host)
        .build()
}
