//! The decisions of the HTTP ingress: which task takes a request, which is ejected, who is throttled.

mod access_log;
mod balancer;
mod config;
mod limiter;
#[cfg(test)]
mod tests;

pub use access_log::AccessLog;
pub use balancer::{AttemptOutcome, Balancer, Choice, Preference, by_weight};
pub use config::{HttpConfig, HttpService, RouteCache};
pub use limiter::RateLimiter;
