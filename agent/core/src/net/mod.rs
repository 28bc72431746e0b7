//! Computes the desired kernel, DNS and ingress state of a node from its orders and containers.
//!
//! Input: [`Orders`](model::wire::orders::Orders), the node's containers, the observed kernel
//! state. Output: steps, rule sets as text, answers, tables of routes. Nothing here touches a
//! socket: the shell (`agent/src/dataplane`) reads the kernel, calls these functions and applies
//! the results.
//!
//! Read in this order: [`overlay`] (bridges, tunnels, static forwarding), [`rules`] (nftables text
//! of the host and of a container), [`firewall`] (what the host's own rules must let
//! through), [`vip`] and [`vip_holds`] (virtual addresses), [`lost`] (containers of lost nodes),
//! [`names`] and [`message`] (DNS), [`routes`] (ingress and relays), [`relay`]
//! (the header between two agents), [`offload`] (connections that the kernel carries), [`udp`] (datagrams),
//! [`probe`] (closed tunnels), [`mesh`] (WireGuard),
//! [`gate`] (what holds a container until its network is ready).

pub mod firewall;
pub mod forward_probe;
pub mod gate;
pub mod hold;
pub mod local;
pub mod lost;
pub mod marks;
pub mod mesh;
pub mod message;
pub mod names;
pub mod offload;
pub mod overlay;
pub mod probe;
pub mod relay;
pub mod routes;
pub mod rules;
pub mod udp;
pub mod vip;
pub mod vip_holds;

pub use local::LocalContainer;
