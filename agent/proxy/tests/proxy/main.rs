//! The proxy between real HTTP clients and servers, over connections in memory.

mod access_log;
mod failures;
mod harness;
mod middlewares;
mod protocols;
