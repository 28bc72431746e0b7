//! This node's part in the exchange of built images: `fetch` asks the leader for one, and `store`
//! sends and receives them.

mod fetch;
mod store;

pub use fetch::ImageFetcher;
pub(crate) use store::{ImageStore, is_served};
