//! The data plane's kernel interface: links, rule sets, connection tracking, sysctls.
//!
//! Everything works in the network namespace of the process (a host, perhaps one of several that
//! share a kernel) or, through [`netns`], in that of a container.

pub mod conntrack;
pub mod container_rules;
pub mod forwarding;
pub mod iptables;
pub mod links;
pub mod netns;
pub(super) mod nfnetlink;
pub mod nfqueue;
pub mod nft;
pub mod owned_table;
pub(super) mod program;
pub mod sysctl;
#[cfg(test)]
mod test_namespace;
pub mod transaction;

/// A kernel operation failed.
#[derive(Debug, thiserror::Error)]
pub enum KernelError {
    /// A netlink request was refused; the steps before it are done. Read the state and try again.
    #[error("{what}: {message}")]
    Netlink { what: String, message: String },
    /// The entire rule set was rejected; the old one stays in effect.
    #[error("nft: {message}")]
    Rules { message: String },
    /// The host's own rules are as they were.
    #[error("{program}: {message}")]
    Refused { program: String, message: String },
    /// There is no `nft` program on this host.
    #[error("the program nft is not installed")]
    NoNft,
    /// Nothing was changed.
    #[error("{what}")]
    Io {
        what: String,
        #[source]
        source: std::io::Error,
    },
}
