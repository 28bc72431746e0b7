//! What the tests of the API, of the client and the fuzz targets share: a cluster in memory.

pub mod front;
pub mod memory;
