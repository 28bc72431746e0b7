//! The command line: one subcommand for each service and tool.

use std::process::ExitCode;

use clap::{Parser, Subcommand};
use shop::chassis::{Settings, process};
use shop::tools::{audit, dead_letters, load, migrate, report, smoke};
use shop::{gateway, inventory, invoices, orders, payments, traces};

/// The sample shop's services and tools
#[derive(Parser)]
struct Arguments {
    #[command(flatten)]
    settings: Settings,
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Serve the page, the login and the public API
    Gateway(Box<gateway::Options>),
    /// Take orders and run their sagas
    Orders(orders::Options),
    /// Serve the catalogue and reserve stock
    Inventory,
    /// Charge and refund test cards
    Payments,
    /// Issue and void invoices
    Invoices,
    /// Receive spans over OTLP, and serve traces with their logs
    Traces(traces::Options),
    /// Create or update the databases
    Migrate,
    /// Rebuild order history and sales from the events, while the shop serves
    Rebuild,
    /// Work on messages that could not be handled
    #[command(subcommand)]
    DeadLetters(dead_letters::Action),
    /// Check that orders, stock, payments and invoices add up; exit with 1 if not
    Audit(audit::Options),
    /// Place orders, and print each request as a line of JSON
    Load(load::Options),
    /// Check that one order completes and a declined one is undone
    Smoke(smoke::Options),
    /// Plot a chaos run
    Report(report::Options),
}

#[tokio::main]
async fn main() -> ExitCode {
    let Arguments { settings, command } = Arguments::parse();
    run(&settings, command).await.unwrap_or_else(|error| {
        eprintln!("shop: {error:#}");
        // 1 is the audit's verdict.
        ExitCode::from(2)
    })
}

async fn run(settings: &Settings, command: Command) -> anyhow::Result<ExitCode> {
    match command {
        Command::Gateway(options) => {
            process::run("gateway", settings, |p| gateway::start(p, *options)).await?
        }
        Command::Orders(options) => {
            process::run("orders", settings, |p| orders::start(p, &options)).await?
        }
        Command::Inventory => process::run("inventory", settings, inventory::start).await?,
        Command::Payments => process::run("payments", settings, payments::start).await?,
        Command::Invoices => process::run("invoices", settings, invoices::start).await?,
        Command::Traces(options) => {
            process::run("traces", settings, |p| traces::start(p, options)).await?
        }
        Command::Migrate => migrate::run(settings).await?,
        Command::Rebuild => println!("{}", orders::read_models::rebuild(settings).await?),
        Command::DeadLetters(action) => dead_letters::run(settings, action).await?,
        Command::Audit(options) => return audit::run(settings, &options).await,
        Command::Load(options) => load::run(settings, options).await?,
        Command::Smoke(options) => smoke::run(settings, options).await?,
        Command::Report(options) => report::run(&options)?,
    }
    Ok(ExitCode::SUCCESS)
}
