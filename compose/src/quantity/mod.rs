//! Parsers for values: durations, sizes, CPU shares, command lines, images, ports, volumes. Each
//! takes a string, returns a value or an error, and knows nothing about files.

pub mod cpus;
pub mod image;
pub mod port;
pub mod size;
pub mod volume;
pub mod words;

pub use model::duration;
