//! The API over a cluster in memory: its responses, the recordings of a real engine, the docker
//! CLI, bollard.

mod access;
mod answers;
mod automation;
mod backup;
mod client;
mod diagnosis;
mod docker_ca;
mod docker_cli;
mod docker_list;
mod docker_waits;
mod kept;
mod logins;
mod managers;
mod metrics;
mod openapi;
mod programs;
mod recordings;
mod rust_client;
mod stacks;
mod streams;
mod terraform;
mod transfer;
mod tunnels;
mod versions;
mod watchers;
