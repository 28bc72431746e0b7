//! The proxy between real HTTP clients and servers, over connections in memory.

mod failures;
mod harness;
mod middlewares;
mod protocols;
