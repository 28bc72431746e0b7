//! Configures the kernel's WireGuard over generic netlink.

use std::io;
use std::net::Ipv4Addr;

use futures_util::StreamExt as _;
use genetlink::GenetlinkHandle;
use netlink_packet_core::{NLM_F_ACK, NLM_F_DUMP, NLM_F_REQUEST, NetlinkMessage, NetlinkPayload};
use netlink_packet_generic::GenlMessage;
use netlink_packet_wireguard::{
    WireguardAddressFamily, WireguardAllowedIp, WireguardAllowedIpAttr,
    WireguardAttribute as Attribute, WireguardCmd, WireguardMessage, WireguardPeer,
    WireguardPeerAttribute as PeerAttribute, WireguardPeerFlags,
};
use tokio::task::JoinSet;
use tracing::instrument::WithSubscriber as _;
use tracing::subscriber::NoSubscriber;

use crate::{Endpoints, PeerChange, Settings};

pub(crate) struct Device {
    name: String,
    handle: GenetlinkHandle,
    _connection: JoinSet<()>,
}

/// The netlink libraries log whole messages, and those hold the private key. So they run without a
/// subscriber.
impl Device {
    pub(crate) async fn open(settings: Settings) -> io::Result<Device> {
        let (connection, handle, _) = genetlink::new_connection()?;
        let mut task = JoinSet::new();
        task.spawn(connection.with_subscriber(NoSubscriber::new()));
        let mut device = Device { name: settings.name, handle, _connection: task };
        let key = Attribute::PrivateKey(*settings.key.as_bytes());
        device
            .request(WireguardCmd::SetDevice, vec![key, Attribute::ListenPort(settings.port)])
            .await?;
        Ok(device)
    }

    pub(crate) async fn change(&mut self, change: PeerChange) -> io::Result<()> {
        let peer = match change {
            PeerChange::Remove(key) => {
                vec![
                    PeerAttribute::PublicKey(key),
                    PeerAttribute::Flags(WireguardPeerFlags::RemoveMe),
                ]
            }
            PeerChange::Set { key, allowed, endpoint } => {
                let mut peer = vec![
                    PeerAttribute::PublicKey(key),
                    PeerAttribute::Flags(WireguardPeerFlags::ReplaceAllowedIps),
                    PeerAttribute::AllowedIps(allowed.into_iter().map(allowed_ip).collect()),
                ];
                peer.extend(endpoint.map(PeerAttribute::Endpoint));
                peer
            }
        };
        let peers = Attribute::Peers(vec![WireguardPeer(peer)]);
        self.request(WireguardCmd::SetDevice, vec![peers]).await.map(drop)
    }

    pub(crate) async fn endpoints(&mut self) -> io::Result<Endpoints> {
        let mut endpoints = Endpoints::new();
        for WireguardPeer(peer) in self.request(WireguardCmd::GetDevice, Vec::new()).await? {
            let (mut key, mut endpoint, mut sent) = (None, None, 0);
            for attribute in peer {
                match attribute {
                    PeerAttribute::PublicKey(it) => key = Some(it),
                    PeerAttribute::Endpoint(it) => endpoint = Some(it),
                    PeerAttribute::TxBytes(it) => sent = it,
                    _ => {}
                }
            }
            if let Some(key) = key {
                // A peer that is continued in the next message has no endpoint there.
                endpoints.entry(key).or_insert((endpoint, sent));
            }
        }
        Ok(endpoints)
    }

    /// Returns the peers in the response.
    async fn request(
        &mut self,
        cmd: WireguardCmd,
        mut attributes: Vec<Attribute>,
    ) -> io::Result<Vec<WireguardPeer>> {
        attributes.push(Attribute::IfName(self.name.clone()));
        let mut message =
            NetlinkMessage::from(GenlMessage::from_payload(WireguardMessage { cmd, attributes }));
        message.header.flags =
            NLM_F_REQUEST | if cmd == WireguardCmd::GetDevice { NLM_F_DUMP } else { NLM_F_ACK };
        let exchange = async {
            // The libraries' errors may quote the message too.
            let failed = || io::Error::other("no valid response from the kernel's WireGuard");
            let mut responses = self.handle.request(message).await.map_err(|_| failed())?;
            let mut peers = Vec::new();
            while let Some(response) = responses.next().await {
                match response.map_err(|_| failed())?.payload {
                    NetlinkPayload::Error(error) if error.code.is_some() => {
                        return Err(error.to_io());
                    }
                    NetlinkPayload::InnerMessage(message) => {
                        for attribute in message.payload.attributes {
                            if let Attribute::Peers(more) = attribute {
                                peers.extend(more);
                            }
                        }
                    }
                    _ => {}
                }
            }
            Ok(peers)
        };
        exchange.with_subscriber(NoSubscriber::new()).await
    }
}

fn allowed_ip((address, prefix): (Ipv4Addr, u8)) -> WireguardAllowedIp {
    WireguardAllowedIp(vec![
        WireguardAllowedIpAttr::Family(WireguardAddressFamily::Ipv4),
        WireguardAllowedIpAttr::IpAddr(address.into()),
        WireguardAllowedIpAttr::Cidr(prefix),
    ])
}
