//! The services as processes on loopback, with real PostgreSQL, NATS and glewlwyd.
//!
//! What needs a cluster is in `scripts/test-shop.sh`.

mod books;
mod crashes;
mod gateway;
mod messaging;
mod processes;
mod site;
