//! `lab ls`: lists labs and hosts, for people and for scripts.

use std::net::Ipv4Addr;
use std::path::PathBuf;

use output::{Format, Table};
use serde::Serialize;

use super::args::LabFormat;
use super::engine::EngineApi;
use super::names::{HostName, LabName};
use super::paths::Paths;
use super::state::{HostRole, Lab, LabHost, Power};

/// A host in machine-readable output. The format is stable.
#[derive(Clone, Debug, Serialize)]
pub(super) struct HostRow {
    pub lab: LabName,
    pub name: HostName,
    pub role: HostRole,
    pub address: Ipv4Addr,
    /// `off`, `paused`, `running`, or `starting` while its engine does not answer.
    pub state: &'static str,
    /// The init, and with it the whole host, as a process of the machine.
    pub pid: Option<i32>,
    /// The version of an engine that answers.
    pub engine: Option<String>,
    pub engine_socket: PathBuf,
    pub cluster_socket: PathBuf,
}

/// Runs `lab ls`.
pub(super) fn run(paths: &Paths, all: bool, format: LabFormat) -> anyhow::Result<()> {
    if !all {
        return print(&rows(paths, &Lab::load_known(paths)?), format);
    }
    let of_lab = |paths: &Paths| {
        // Half removed: nothing to list, `down` takes care of the rest.
        let lab = Lab::load(paths).inspect_err(|error| eprintln!("swarmctl: {error:#}")).ok()??;
        Some(rows(paths, &lab))
    };
    print(&Vec::from_iter(paths.labs().iter().filter_map(of_lab).flatten()), format)
}

/// How every host of a lab is now.
pub(super) fn rows(paths: &Paths, lab: &Lab) -> Vec<HostRow> {
    let row = |host: &LabHost| {
        let place = paths.host(&host.name);
        let (state, engine) = match (host.init(), &host.power) {
            (None, _) => ("off", None),
            (Some(_), Power::Paused(_)) => ("paused", None),
            (Some(_), _) => match EngineApi::at(place.engine_socket()).version() {
                Ok(version) => ("running", Some(version)),
                Err(_) => ("starting", None),
            },
        };
        HostRow {
            lab: lab.name.clone(),
            name: host.name.clone(),
            role: host.role,
            address: host.address,
            state,
            pid: host.init().map(|init| init.pid),
            engine,
            engine_socket: place.engine_socket(),
            cluster_socket: place.cluster_socket(),
        }
    };
    lab.hosts.iter().map(row).collect()
}

/// Prints rows to standard output.
pub(super) fn print(rows: &[HostRow], format: LabFormat) -> anyhow::Result<()> {
    let format = match format {
        LabFormat::Table => Format::Table,
        LabFormat::Json => Format::Json,
        LabFormat::Yaml => Format::Yaml,
    };
    output::print(&output::printed(&format, rows, &table(rows))?)
}

fn table(rows: &[HostRow]) -> Table {
    let mut table = Table::new(&["LAB", "NAME", "ROLE", "ADDRESS", "STATE", "SOCKETS", "ENGINE"]);
    for row in rows {
        let folder = row.engine_socket.parent().unwrap_or(&row.engine_socket).display();
        table.row([
            &row.lab.to_string(),
            &row.name.to_string(),
            &row.role.to_string(),
            &row.address.to_string(),
            row.state,
            &format!("{folder}/{{docker.sock,swarmctl/docker.sock}}"),
            &row.engine.clone().unwrap_or_else(|| "-".into()),
        ]);
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row() -> HostRow {
        HostRow {
            lab: LabName::default(),
            name: "m1".parse().expect("a name"),
            role: HostRole::Manager,
            address: Ipv4Addr::new(10, 210, 0, 11),
            state: "running",
            pid: Some(42),
            engine: Some("28.5.2".into()),
            engine_socket: "/run/swarmctl-lab/lab/m1/docker.sock".into(),
            cluster_socket: "/run/swarmctl-lab/lab/m1/swarmctl/docker.sock".into(),
        }
    }

    #[test]
    fn the_json_form_is_as_promised() {
        let json = serde_json::to_string(&[row()]).expect("json");
        assert_eq!(
            json,
            "[{\"lab\":\"lab\",\"name\":\"m1\",\"role\":\"manager\",\"address\":\"10.210.0.11\",\
             \"state\":\"running\",\"pid\":42,\"engine\":\"28.5.2\",\
             \"engine_socket\":\"/run/swarmctl-lab/lab/m1/docker.sock\",\
             \"cluster_socket\":\"/run/swarmctl-lab/lab/m1/swarmctl/docker.sock\"}]"
        );
    }

    #[test]
    fn columns_are_as_wide_as_their_widest_cell() {
        let off =
            HostRow { state: "off", engine: None, name: "w10".parse().expect("a name"), ..row() };
        assert_eq!(
            table(&[row(), off]).render(),
            "\
LAB   NAME   ROLE      ADDRESS       STATE     SOCKETS                                                       ENGINE
lab   m1     manager   10.210.0.11   running   /run/swarmctl-lab/lab/m1/{docker.sock,swarmctl/docker.sock}   28.5.2
lab   w10    manager   10.210.0.11   off       /run/swarmctl-lab/lab/m1/{docker.sock,swarmctl/docker.sock}   -
"
        );
    }
}
