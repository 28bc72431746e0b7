//! `context`: names for clusters.

use clap::Subcommand;

use super::common::InspectArgs;
use crate::endpoint::contexts::{Contexts, names};
use crate::endpoint::{ApiEndpoint, EndpointArgs, environment};
use crate::output::{Format, Table, print};

/// `swarmctl context`
#[derive(Debug, Subcommand)]
pub enum ContextCommand {
    /// Create a context from -H, the TLS flags and --token-file
    Create {
        /// Context name
        name: String,
        /// A description, for `context ls`
        #[arg(long, default_value = "", hide_default_value = true)]
        description: String,
    },
    /// List contexts
    #[command(visible_alias = "list")]
    Ls {
        /// Only print names
        #[arg(short, long)]
        quiet: bool,
        /// Output format: table, json, yaml, or a template such as '{{.Name}} {{.Host}}'
        #[arg(long, value_name = "FORMAT", default_value = "table")]
        format: Format,
    },
    /// Show details of contexts
    #[command(mut_arg("names", |names| names.add(crate::endpoint::contexts::names())))]
    Inspect(InspectArgs),
    /// Set the current context
    Use {
        /// Context name
        #[arg(add = names())]
        name: String,
    },
    /// Print the name of the current context
    Show,
    /// Remove contexts
    #[command(visible_alias = "remove")]
    Rm {
        /// Context names
        #[arg(required = true, add = names())]
        names: Vec<String>,
        /// Remove a context even if it is in use
        #[arg(short, long)]
        force: bool,
    },
}

/// Runs a `context` subcommand. `flags` holds the address and files from the command line.
///
/// # Errors
/// When the context is missing or already exists, or files cannot be read or written.
pub fn run(flags: &EndpointArgs, command: &ContextCommand) -> anyhow::Result<()> {
    let contexts = Contexts::at_home(&environment);
    match command {
        ContextCommand::Create { name, description } => {
            if flags.host.is_none() && flags.context.is_none() {
                let text = "which address? swarmctl context create NAME -H tcp://host:2376 --tlscacert FILE ...";
                anyhow::bail!(crate::UsageError(text.into()));
            }
            let api = ApiEndpoint::choose(flags, &environment)?;
            // Reject invalid settings now instead of on first use.
            crate::client::Client::at(&api)?;
            contexts.create(name, description, &api)?;
            println!("{name}");
        }
        ContextCommand::Ls { quiet, format } => {
            let found = contexts.list()?;
            if *quiet {
                return print(&found.iter().map(|c| format!("{}\n", c.name)).collect::<String>());
            }
            let mut table = Table::new(&["NAME", "DESCRIPTION", "HOST"]);
            for context in &found {
                let mark = if context.current { " *" } else { "" };
                table.row([
                    &format!("{}{mark}", context.name),
                    &context.description,
                    &context.host,
                ]);
            }
            format.print(&found, &table)?;
        }
        ContextCommand::Inspect(args) => {
            let known = contexts.list()?;
            let mut found = Vec::new();
            for name in &args.names {
                contexts.endpoint(name)?;
                found.extend(known.iter().filter(|context| context.name == *name));
            }
            args.print(&found)?;
        }
        ContextCommand::Use { name } => {
            contexts.use_(name)?;
            println!("{name}");
            if let Some(value) = environment("SWARMCTL_HOST").or_else(|| environment("DOCKER_HOST"))
            {
                eprintln!("warning: the environment overrides the context: {value}");
            }
        }
        ContextCommand::Show => println!("{}", contexts.current()?),
        ContextCommand::Rm { names, force } => {
            for name in names {
                contexts.remove(name, *force)?;
                println!("{name}");
            }
        }
    }
    Ok(())
}
