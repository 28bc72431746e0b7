//! What the entries of the log do to the records of volumes. No other part of `volumes` writes.
//!
//! `claims` keeps them in step with tasks, `inventory` with what nodes report and users give up.
//! `generations` applies which data they find there, and users' choices among copies.
//! `operations` applies the ends of moves, backups and restores.

mod anonymous;
mod claims;
mod generations;
mod inventory;
mod operations;
mod removal;
