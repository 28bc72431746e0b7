//! `config`: prints normalised Compose files, or every mistake in them. Works offline.

use std::process::ExitCode;

use compose::{Input, Normalised};

use super::build;
use super::files::{self, ComposeFiles, InvalidFiles};

/// `swarmctl config`
#[derive(Debug, clap::Args)]
#[command(after_help = "Examples:\n  \
    swarmctl config -c compose.yml                        the file, normalised\n  \
    swarmctl config -c compose.yml -c production.yml -q   only what is wrong with them\n  \
    swarmctl config -c compose.yml --specs --stack shop   the requests of a deploy, as JSON\n\n\
    Exit code: 0 when the files can be deployed, 2 when they are wrong. A file that can be read but \
    not deployed is printed all the same.")]
pub struct ConfigArgs {
    #[command(flatten)]
    files: ComposeFiles,
    /// Output format
    #[arg(long, value_enum, default_value_t)]
    format: ConfigFormat,
    /// Print the API specs that a deploy would send, as JSON
    #[arg(long)]
    specs: bool,
    /// The stack's name, for --specs [default: the file's `name`]
    #[arg(long, value_name = "NAME", default_value = "", hide_default_value = true)]
    stack: String,
    /// Only validate the files
    #[arg(short, long)]
    quiet: bool,
    /// Print only the names of the services
    #[arg(long, conflicts_with_all = ["specs", "quiet"])]
    services: bool,
}

/// How a normalised file is printed.
#[derive(Clone, Copy, Debug, Default, clap::ValueEnum)]
enum ConfigFormat {
    #[default]
    Yaml,
    Json,
}

/// Prints the normalised files.
///
/// # Errors
/// When a file cannot be read.
pub fn run(args: &ConfigArgs) -> anyhow::Result<ExitCode> {
    let outcome = if args.specs { specs(args) } else { document(args) };
    match outcome {
        Ok(()) => Ok(ExitCode::SUCCESS),
        Err(error) if error.is::<InvalidFiles>() => Ok(ExitCode::from(2)),
        Err(error) => Err(error),
    }
}

/// The inputs with an image for each `build` section, and the files as they are written.
fn read(args: &ConfigArgs) -> anyhow::Result<(Input<'static>, Option<Normalised>)> {
    let mut input = args.files.input(&args.stack)?;
    let written = compose::normalise(&input).ok();
    if let Some(written) = &written {
        input.files.extend(build::placeholders(&written.document.to_json(), &args.stack));
    }
    Ok((input, written))
}

fn specs(args: &ConfigArgs) -> anyhow::Result<()> {
    let loaded = files::load(&read(args)?.0)?;
    if !args.quiet {
        println!("{:#}", compose::wire::specs_json(&loaded.stack.specs));
    }
    Ok(())
}

fn document(args: &ConfigArgs) -> anyhow::Result<()> {
    let (input, written) = read(args)?;
    let checked = files::normalise(&input)?;
    let verdict = if checked.problems.has_errors() { Err(InvalidFiles.into()) } else { Ok(()) };
    let shown = written.unwrap_or(checked);
    if args.quiet {
        return verdict;
    }
    if args.services {
        let services = shown.document.root().get("services").and_then(|s| s.as_map());
        services.into_iter().flatten().for_each(|(name, _)| println!("{name}"));
        return verdict;
    }
    match args.format {
        ConfigFormat::Yaml => print!("{}", shown.document.to_yaml()),
        ConfigFormat::Json => println!("{:#}", shown.document.to_json()),
    }
    verdict
}
