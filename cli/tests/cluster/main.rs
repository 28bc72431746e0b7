//! The real `swarmctl` binary against the real API over a cluster in memory.

mod automation;
mod backup;
mod builds;
mod checkouts;
mod data_loss;
mod docs;
mod engine;
mod everyday;
mod habits;
mod images;
mod impact;
mod objects;
mod reach;
mod routes;
mod same;
mod service;
mod show;
mod stacks;
mod volumes;
mod world;
mod wrong;
