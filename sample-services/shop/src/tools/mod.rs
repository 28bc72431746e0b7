//! Commands for operators and pipelines. Unlike a service, they may look into every database.

pub mod audit;
pub mod dead_letters;
pub mod load;
pub mod migrate;
pub mod report;
mod robot;
pub mod smoke;
