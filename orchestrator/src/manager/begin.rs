//! The first entries: of a new cluster, and of one that continues after a forced start.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::time::Duration;

use model::object::Revision;
use model::spec::Role;
use model::wire::start::{BootstrapConfig, DATA_PATH_PORT, NODE_CERT};
use orchestrator_core::command::{
    Batch, Bootstrap, Command, Entry, JoinNode, clear_pools, first_node,
};
use orchestrator_core::{State, check};

use super::{ManagerSettings, StartError};
use crate::ca::{Authority, CaError, NODE_LIFETIME, Subject, new_request, new_root, new_secrets};
use crate::host::{clock, random, write_secret};
use crate::lock;
use crate::log::{Incarnation, Log};
use crate::transport::Identity;

/// How long a new cluster may take until its first entry is written.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(20);

/// Holds the first entry until it is in the log, so that an interrupted start can resume.
pub(super) fn first_entry_file(folder: &Path) -> PathBuf {
    folder.join("first-entry.json")
}

/// Draws everything random of the cluster's life, and certifies this host.
pub(super) fn prepare(
    settings: &ManagerSettings,
    folder: &Path,
    start: BootstrapConfig,
) -> Result<(), StartError> {
    check::cluster(&start.spec, None)?;
    let now = clock();
    let mut seed = [0; 8];
    let mut relay_key = [0; 32];
    random(&mut seed).map_err(CaError::from)?;
    random(&mut relay_key).map_err(CaError::from)?;
    let seed = u64::from_be_bytes(seed);
    let ca = new_root(now)?;
    let is_locked = start.spec.encryption_config.auto_lock_managers;
    let bootstrap = Bootstrap {
        seed,
        spec: start.spec.clone(),
        ca: ca.clone(),
        tokens: new_secrets().map_err(CaError::from)?,
        address_pools: if start.address_pools.is_empty() {
            clear_pools(&start.subnets_in_use).iter().map(ToString::to_string).collect()
        } else {
            start.address_pools
        },
        subnet_size: start.subnet_size,
        data_path_port: match start.data_path_port {
            0 => DATA_PATH_PORT,
            port => port,
        },
        relay_key: data_encoding::HEXLOWER.encode(&relay_key),
        unlock_key: is_locked.then(lock::new_key).transpose().map_err(CaError::from)?,
        node: JoinNode {
            description: start.description,
            role: Role::Manager,
            availability: start.availability,
            manager_address: Some(settings.advertise.clone()),
        },
    };
    let commands = vec![Command::Bootstrap(Box::new(bootstrap))];
    let mut state = State::default();
    let entry = state.entry(now, Batch { commands, base: None });
    // `apply` determines the cluster's id.
    let applied = state.apply(Revision(1), &entry);
    if let Some(Err(refusal)) = applied.responses.into_iter().next() {
        return Err(refusal.into());
    }
    let cluster = state.cluster().map_or_else(Default::default, |cluster| cluster.id);
    let subject = Subject { node: first_node(seed), role: Role::Manager, cluster };
    let (key, request) = new_request().map_err(CaError::Request)?;
    let authority = Authority::new(&ca)?;
    let cert = authority.sign(&request, subject, now, NODE_LIFETIME)?;
    let identity = Identity::new(&cert, &key, authority.roots_pem())?;
    let cert = settings.data_dir.join(NODE_CERT);
    let in_file = |path: &Path| {
        let path = path.to_owned();
        move |source| StartError::File { path, source }
    };
    for path in [folder, cert.parent().unwrap_or(folder)] {
        fs::create_dir_all(path).map_err(in_file(path))?;
    }
    identity.store(&settings.data_dir).map_err(in_file(&cert))?;
    let file = first_entry_file(folder);
    let text = serde_json::to_vec(&entry).map_err(io::Error::from).map_err(in_file(&file))?;
    write_secret(&file, &text).map_err(in_file(&file))
}

/// Puts the first entry into a log that has been prepared but not begun.
pub(super) async fn complete_bootstrap(
    log: &Log<State>,
    folder: &Path,
    advertise: &str,
) -> Result<(), StartError> {
    let file = first_entry_file(folder);
    let in_file = |source| StartError::File { path: file.clone(), source };
    let Some(text) = transport::disk::read(&file).map_err(in_file)? else { return Ok(()) };
    let entry: Entry = serde_json::from_slice(&text).map_err(io::Error::from).map_err(in_file)?;
    if log.is_new().await {
        log.bootstrap(advertise).await?;
    }
    leads(log).await?;
    if log.state().state.cluster().is_none() {
        let done = log.propose(entry).await?;
        if let Some(Err(refusal)) = done.applied.responses.first() {
            return Err(refusal.clone().into());
        }
    }
    fs::remove_file(&file).map_err(in_file)
}

/// Records in the state that another history has begun, before anything else is written in it.
/// There is no other member before that, so a start that was interrupted is completed by the next.
pub(super) async fn complete_forced_start(log: &Log<State>) -> Result<(), StartError> {
    let Incarnation(incarnation) = log.incarnation();
    let is_alone = log.members().iter().map(|member| member.node).eq([log.node()]);
    if incarnation == 0 || !is_alone {
        return Ok(());
    }
    leads(log).await?;
    if log.state().state.cluster().is_some_and(|cluster| cluster.incarnation != incarnation) {
        let commands = vec![Command::BeginHistory { incarnation, manager: log.node() }];
        log.propose_batch(clock(), None, Batch { commands, base: None }).await?;
    }
    Ok(())
}

/// Waits until this manager leads.
async fn leads(log: &Log<State>) -> Result<(), StartError> {
    let mut leadership = log.watch_leadership();
    let leading = leadership.wait_for(|now| now.is_leading);
    match tokio::time::timeout(BOOTSTRAP_TIMEOUT, leading).await {
        Ok(Ok(_)) => Ok(()),
        Ok(Err(_)) | Err(_) => Err(StartError::LogStopped),
    }
}
