//! Decides what a caller may see and do.
//!
//! [`ownership`] says which stack an object belongs to. `allow_list` and `references` find what a
//! spec needs grants for, and [`Authorizer`] holds a deployer's writes to them. [`identity`] turns
//! tokens and claims into roles, and [`audit`] names what a request was about.

mod allow_list;
pub mod audit;
mod authorizer;
pub mod identity;
pub mod ownership;
mod references;
#[cfg(test)]
mod tests;
pub mod views;

pub use authorizer::Authorizer;
