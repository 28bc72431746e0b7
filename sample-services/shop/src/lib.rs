//! The whole sample shop: six services and their tools in one program. `docs/guides/shop.md` is the guide.
//!
//! Read `messages` first, then `orders::saga`, `participant` with `payments`, and `broker`.
//! The services share `chassis` and `messages`, and never import each other.

pub mod broker;
pub mod chassis;
pub mod gateway;
pub mod inventory;
pub mod invoices;
pub mod messages;
pub mod orders;
pub mod participant;
pub mod payments;
pub mod tools;
pub mod traces;
