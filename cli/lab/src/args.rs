//! The arguments of `swarmctl lab`, as clap types.

use std::path::PathBuf;

use clap::{Args, Subcommand, ValueEnum};

use super::address::Subnet;
use super::disk::DiskSize;
use super::engine_dir::EngineArg;
use super::names::{HostName, LabName};
use super::state::ImageStore;

/// Arguments of `swarmctl lab`.
#[derive(Args)]
#[command(after_help = "\
Examples:
  swarmctl lab up                              one manager m1, two workers w1 and w2
  swarmctl lab up --managers 3 --name quorum   a second lab beside the first
  swarmctl lab exec m1 docker node ls
  swarmctl lab kill w2 && swarmctl lab start w2
  swarmctl lab partition w1 && swarmctl lab heal
  swarmctl lab down --all")]
pub struct LabArgs {
    /// Lab name
    #[arg(long, global = true, env = "SWARMCTL_LAB", help = "Lab name [default: lab]")]
    pub(super) name: Option<LabName>,
    /// Directory for the hosts' disks
    #[arg(
        long,
        global = true,
        env = "SWARMCTL_LAB_STATE",
        value_name = "DIR",
        default_value = "/var/lib/swarmctl-lab"
    )]
    pub(super) state_dir: PathBuf,
    #[command(subcommand)]
    pub(super) command: LabCommand,
}

/// What to do with a lab.
#[derive(Subcommand)]
pub enum LabCommand {
    /// Create a lab, or start its missing and stopped hosts
    Up(UpArgs),
    /// List hosts with their addresses, states and sockets
    Ls {
        /// Output format
        #[arg(long, value_enum, default_value = "table")]
        format: LabFormat,
    },
    /// Run a command or a shell on a host
    Exec {
        /// Host name
        // Not `host`: values of that name belong to the global `--host`.
        #[arg(id = "lab-host", value_name = "HOST")]
        host: HostName,
        /// The command and its arguments
        #[arg(trailing_var_arg = true, allow_hyphen_values = true)]
        command: Vec<String>,
    },
    /// Power hosts off, keeping their disks
    Kill(HostArgs),
    /// Power hosts on again and wait for their engines
    Start(HostArgs),
    /// Erase the disks of hosts that are off, so that they start blank
    Wipe(HostArgs),
    /// Freeze all processes on hosts
    Pause(HostArgs),
    /// Resume paused hosts
    Resume(HostArgs),
    /// Restart the agent or the engine of hosts
    Restart(RestartArgs),
    /// Isolate a group of hosts from the rest of the lab
    Partition(HostArgs),
    /// Cut the link between two hosts (`outside` is the machine the lab runs on)
    Cut {
        /// First host
        from: HostName,
        /// Second host
        to: HostName,
        /// Only drop packets from the first host to the second
        #[arg(long)]
        one_way: bool,
    },
    /// Undo cuts and partitions, for the given hosts or for all
    Heal {
        /// Host names
        hosts: Vec<HostName>,
    },
    /// Load an image into every host's engine
    Load(LoadArgs),
    /// Print the logs of a host's engine or agent
    Logs(LogsArgs),
    /// Remove a lab with its hosts and disks
    Down {
        /// Remove all labs on this machine
        #[arg(long, conflicts_with = "name")]
        all: bool,
    },
    /// Make the namespaces of one host and start its init (internal)
    #[command(hide = true)]
    HostLaunch,
    /// Be the init of one host (internal)
    #[command(hide = true)]
    HostInit,
}

/// The hosts that a command acts on.
#[derive(Args)]
pub struct HostArgs {
    /// Host names
    #[arg(required = true)]
    pub(super) hosts: Vec<HostName>,
}

/// Arguments of `lab up`.
#[derive(Args)]
pub struct UpArgs {
    /// Number of managers [default: 1, or unchanged]
    #[arg(long)]
    pub(super) managers: Option<u8>,
    /// Number of workers [default: 2, or unchanged]
    #[arg(long)]
    pub(super) workers: Option<u8>,
    /// Do not form a cluster; start agents only if --agent is given
    #[arg(long)]
    pub(super) no_cluster: bool,
    /// Path to the agent binary [default: `agent` beside swarmctl]
    #[arg(long, value_name = "PATH")]
    pub(super) agent: Option<PathBuf>,
    /// Extra agent flags, separated by spaces
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    pub(super) agent_flags: Option<String>,
    /// Directory with dockerd, containerd and runc, for all hosts or one (repeatable) [default: the
    /// installed engine, or unchanged]
    #[arg(long, value_name = "[HOST=]DIR", env = "SWARMCTL_LAB_ENGINE")]
    pub(super) engine: Vec<EngineArg>,
    /// Image store of the engines; `containerd` needs Engine 28 [default: classic, or unchanged]
    #[arg(long, value_enum, value_name = "STORE", env = "SWARMCTL_LAB_IMAGE_STORE")]
    pub(super) image_store: Option<ImageStore>,
    /// Extra dockerd flags, separated by spaces
    #[arg(long, value_name = "FLAGS", allow_hyphen_values = true)]
    pub(super) engine_flags: Option<String>,
    /// Give each host a file system of this size, such as 2G, which loses unsynced writes at `kill`
    /// [default: a directory, or unchanged]
    #[arg(long, value_name = "SIZE")]
    pub(super) disk_size: Option<DiskSize>,
    /// The hosts' address range, a /24 [default: the first free 10.210.N.0/24]
    #[arg(long, value_name = "A.B.C.0/24")]
    pub(super) subnet: Option<Subnet>,
}

/// Arguments of `lab restart`.
#[derive(Args)]
pub struct RestartArgs {
    /// What to restart
    #[arg(value_enum)]
    pub(super) what: Program,
    /// Host names
    #[arg(required = true)]
    pub(super) hosts: Vec<HostName>,
    /// Send SIGKILL instead of SIGTERM
    #[arg(long)]
    pub(super) kill: bool,
}

/// Arguments of `lab load`.
#[derive(Args)]
pub struct LoadArgs {
    /// Archive from `docker save`, or `-` for standard input
    #[arg(required_unless_present = "image")]
    pub(super) file: Option<PathBuf>,
    /// Copy this image from a lab host or the local engine instead
    #[arg(long, value_name = "NAME", conflicts_with = "file")]
    pub(super) image: Vec<String>,
    /// Load only into these hosts
    #[arg(long, value_name = "HOST")]
    pub(super) into: Vec<HostName>,
}

/// Arguments of `lab logs`.
#[derive(Args)]
pub struct LogsArgs {
    /// Host name
    #[arg(id = "lab-host", value_name = "HOST")]
    pub(super) host: HostName,
    /// Log to show
    #[arg(value_enum, default_value = "agent")]
    pub(super) what: LogSource,
    /// Follow log output
    #[arg(short, long)]
    pub(super) follow: bool,
    /// Number of lines to show from the end
    #[arg(short = 'n', long, value_name = "N")]
    pub(super) tail: Option<usize>,
}

/// How to print.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LabFormat {
    /// Table
    Table,
    /// JSON
    Json,
    /// YAML
    Yaml,
}

/// A supervised program of a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum Program {
    /// `agent`
    Agent,
    /// `dockerd`
    Engine,
}

/// A log of a host.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
pub enum LogSource {
    /// The agent's log
    Agent,
    /// The engine's log
    Engine,
    /// The log of the host's init process
    Init,
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;

    #[derive(Parser)]
    struct Cli {
        /// As `swarmctl` itself has it.
        #[arg(long, global = true)]
        host: Option<String>,
        #[command(flatten)]
        lab: LabArgs,
    }

    fn parse(line: &str) -> Result<LabArgs, clap::Error> {
        Cli::try_parse_from(std::iter::once("lab").chain(line.split(' '))).map(|cli| cli.lab)
    }

    #[test]
    fn a_command_for_exec_keeps_its_own_flags() {
        let args = parse("exec --name one m1 ls -la --name two").expect("parses");
        assert_eq!(args.name.expect("given").as_str(), "one");
        let LabCommand::Exec { host, command } = args.command else { panic!("not exec") };
        assert_eq!(host.as_str(), "m1");
        assert_eq!(command, ["ls", "-la", "--name", "two"]);
    }

    #[test]
    fn a_host_of_the_lab_is_not_taken_for_the_clusters_address() {
        for line in ["exec m1 true", "logs m1", "load - --into m1"] {
            let words = std::iter::once("lab").chain(line.split(' '));
            let cli = Cli::try_parse_from(words).expect("parses");
            assert_eq!(cli.host, None, "{line}");
        }
    }

    #[test]
    fn flags_for_the_engine_may_begin_with_dashes() {
        let args = Cli::try_parse_from(["lab", "up", "--engine-flags", "--debug --mtu 1400"])
            .expect("parses");
        let LabCommand::Up(up) = args.lab.command else { panic!("not up") };
        assert_eq!(up.engine_flags.as_deref(), Some("--debug --mtu 1400"));
    }

    #[test]
    fn names_that_could_leave_their_directory_are_refused() {
        for line in ["ls --name ../x", "kill m1/..", "kill M1", "ls --name -x", "kill"] {
            assert!(parse(line).is_err(), "{line} was accepted");
        }
    }

    #[test]
    fn a_load_needs_a_file_or_an_image() {
        assert!(parse("load").is_err());
        assert!(parse("load - --image x").is_err());
        assert!(parse("load --image x --image y").is_ok());
    }
}
