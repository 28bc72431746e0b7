//! `lab load`: one image archive into every engine of a lab, at the same time.

use std::fs::File;
use std::io::{self, Seek};

use anyhow::{Context, bail};

use super::args::LoadArgs;
use super::engine::{self, EngineApi};
use super::paths::Paths;
use super::state::{Lab, LabHost};
use super::{disk, power};

/// Runs `lab load`.
pub(super) fn run(paths: &Paths, args: LoadArgs) -> anyhow::Result<()> {
    let (name, lab) = (&paths.name, Lab::load_known(paths)?);
    let hosts = if args.into.is_empty() { lab.hosts.clone() } else { lab.find(&args.into)? };
    let on: Vec<LabHost> = hosts.into_iter().filter(|host| host.init().is_some()).collect();
    if on.is_empty() {
        bail!("no host of lab `{name}` is on; `swarmctl lab up --name {name}` starts them");
    }
    // Every host reads the archive by itself, so it has to be a file.
    let mut spool;
    let archive = match &args.file {
        Some(file) if file.as_os_str() != "-" => file.as_path(),
        file => {
            spool = tempfile::NamedTempFile::with_prefix_in("load-", paths.lab_state())?;
            let to = spool.as_file_mut();
            if file.is_some() {
                io::copy(&mut io::stdin().lock(), to).context("cannot read standard input")?;
            } else {
                source_of(paths, &lab, &args.image)?.save_images(&args.image, to)?;
            }
            anyhow::ensure!(to.stream_position()? > 0, "the archive is empty");
            spool.path()
        }
    };
    power::each(&on, |host| {
        let shown = archive.display();
        let file = File::open(archive).with_context(|| format!("cannot open {shown}"))?;
        if !file.metadata()?.is_file() {
            bail!("{shown} is not a file; `-` reads standard input");
        }
        let place = paths.host(&host.name);
        let engine = EngineApi::at(place.engine_socket());
        for line in engine.load_images(file)? {
            println!("{}: {line}", host.name);
        }
        disk::sync(&place)
    })
}

/// The first engine that has all images: the lab's hosts, then the machine's own.
fn source_of(paths: &Paths, lab: &Lab, images: &[String]) -> anyhow::Result<EngineApi> {
    let sockets = lab.running().map(|host| paths.host(&host.name).engine_socket());
    let machines_own = engine::machines_own();
    let described = machines_own.display().to_string();
    let mut engines = sockets.chain([machines_own]).map(EngineApi::at);
    let found = engines.find(|engine| images.iter().all(|image| engine.has_image(image)));
    let (name, images) = (&lab.name, images.join(" and "));
    found.context(format!(
        "no host of lab `{name}` and no engine at {described} has {images}; build it there first"
    ))
}
