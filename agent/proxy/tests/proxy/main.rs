//! The proxy between real HTTP clients and servers, over connections in memory.

mod access_log;
mod differential;
mod failures;
mod harness;
mod http2;
mod load_balancers;
mod middlewares;
mod protocols;
mod traefik;
mod uploads;
