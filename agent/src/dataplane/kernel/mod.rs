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
pub mod sock_diag;
pub mod sysctl;
#[cfg(test)]
pub(super) mod test_namespace;
pub mod transaction;

/// A kernel operation failed.
#[derive(Debug, thiserror::Error)]
pub enum KernelError {
    /// A netlink request or a program failed. The steps before it are done, and a rejected rule set
    /// leaves the old one in effect. Read the state and try again.
    #[error("{what}: {message}")]
    Refused { what: String, message: String },
    /// There is no `nft` program on this host.
    #[error("the program nft is not installed")]
    NoNft,
    /// Nothing was changed.
    #[error("{what}")]
    Io { what: String, source: std::io::Error },
}

impl KernelError {
    pub(super) fn refused(what: impl Into<String>, message: impl ToString) -> KernelError {
        KernelError::Refused { what: what.into(), message: message.to_string() }
    }

    pub(super) fn running(program: &str, source: std::io::Error) -> KernelError {
        KernelError::Io { what: format!("running {program}"), source }
    }
}
