//! Reads the files and directories of the project that services mount, so that nodes get copies.

use std::collections::{BTreeMap, BTreeSet};

use model::archive::{self, Archive, Kind, MAX_BYTES};
use model::spec::{BindSource, BindUse, CopyPolicy, Permissions, Project};

use super::{SpecSource, string};
use crate::input::ReadError;
use crate::path::contains;
use crate::problem::{Problem, Report, Severity};
use crate::quantity::volume::is_on_every_host;
use crate::source::{Sources, Span};
use crate::yaml::Node;

/// A bind mount of a service: its own, or through `volumes_from`.
struct Bind<'a> {
    name: &'a str,
    service: &'a Node,
    mount: &'a Node,
    source: String,
    key: String,
}

/// The sources that managers need to know of, by path. `relative_sources` is as for [`project`].
pub(crate) fn collect(
    input: &SpecSource<'_>,
    project: &str,
    relative_sources: &BTreeSet<Span>,
    texts: &Sources,
    problems: &mut Vec<Problem>,
) -> Vec<BindSource> {
    let binds = binds(input);
    let writable = binds.iter().filter(|bind| !bind.mount.flag("read_only"));
    // A tool that mounts the whole host does not make the project its data.
    let written: BTreeSet<&str> = writable
        .map(|bind| bind.source.as_str())
        .filter(|path| *path == project || !contains(path, project))
        .collect();
    let mut by_source: BTreeMap<&str, Vec<(&Bind<'_>, CopyPolicy)>> = BTreeMap::new();
    for bind in &binds {
        match policy(input, bind, project, &written) {
            Some(CopyPolicy::Always) if !bind.mount.flag("read_only") => {
                let help = "add `read_only: true`, or remove `x-copy`";
                problems
                    .error(bind.mount.span, &bind.key, "only a read-only mount can be copied")
                    .help(help);
            }
            Some(copy) => by_source.entry(bind.source.as_str()).or_default().push((bind, copy)),
            None => {}
        }
    }
    let (mut room, is_plain) = (MAX_BYTES, super::is_plain(input.file));
    let mut sources = Vec::new();
    // Read-only copies have the first claim on the room.
    let mut by_source = Vec::from_iter(by_source);
    by_source.sort_by_key(|(_, uses)| !uses.iter().any(|(_, copy)| copy.wants_copy()));
    for (path, uses) in by_source {
        let mut source = BindSource { path: relative(project, path), ..BindSource::default() };
        let (mut private, mut files) = (None, Vec::new());
        let is_written = uses.iter().any(|(_, copy)| *copy == CopyPolicy::Written);
        let wants_copy = uses.iter().any(|(_, copy)| copy.wants_copy());
        let is_relative = |bind: &Bind<'_>| {
            let span = bind.mount.get("source").map(|it| it.span);
            span.is_some_and(|it| relative_sources.contains(&it))
        };
        let is_of_project = !contains(path, project)
            && (contains(project, path)
                || uses.iter().any(|(it, _)| is_relative(it) && !it.mount.flag("read_only")));
        if is_written && !wants_copy && !is_of_project {
            let problem = if contains(path, project) {
                "it holds the whole project, so mount only the parts that it needs"
            } else if uses.iter().any(|(bind, _)| is_relative(bind)) {
                "it is outside of the project, and has no `x-copy: true`"
            } else {
                "it is no part of the project"
            };
            problem.clone_into(&mut source.problem);
            let is_mounted_by_compose = is_plain
                && uses.iter().any(|(bind, _)| is_app_directory(bind, project))
                && has_files(input, path);
            source.inode =
                input.reader.inode(path).filter(|_| path == project || is_mounted_by_compose);
        } else if wants_copy || is_written {
            source.inode = input.reader.inode(path).filter(|_| is_written);
            let may_be_empty = uses.iter().any(|(_, copy)| *copy == CopyPolicy::Always);
            match read(input, path, may_be_empty, &mut room) {
                Ok((archive, data)) => {
                    source.data = data;
                    let all = archive.entries().filter(|(_, it)| it.kind == Kind::File);
                    files.extend(all.map(|(name, _)| crate::path::absolute(path, name)));
                    private = private_entry(&archive).map(|name| format!("{}/{name}", source.path));
                }
                Err(problem) => source.problem = problem,
            }
        }
        if is_written && (!source.data.is_empty() || !input.reader.has_content(path)) {
            source.permissions = permissions(input, path, project);
            let modes = files.iter().filter_map(|it| input.reader.ownership(it));
            source.permissions.file_write_mode =
                modes.fold(source.permissions.write_mode, |all, it| all & it.1);
            if source.permissions.is_chosen {
                source.inode = input.reader.inode(path);
            }
        }
        for (bind, copy) in uses {
            report(bind, copy, &source, private.as_deref(), problems);
            let (service, target) = (input.scoped(bind.name), string(bind.mount, "target"));
            let is_empty = matches!(copy, CopyPolicy::Auto | CopyPolicy::Written)
                && (is_relative(bind) || is_plain && is_app_directory(bind, project))
                && creates(bind.mount).is_none()
                && is_empty(input, bind);
            problems.retain(|it| {
                !is_empty || it.span != bind.mount.span || it.severity != Severity::Note
            });
            let at = texts.locate(bind.mount.span);
            let location = format!("{}:{}", at.file, at.line);
            source.mounts.push(BindUse { service, target, copy, is_empty, location });
        }
        sources.push(source);
    }
    sources
}

/// `relative` has the places of the sources that were written relative to the project.
pub(crate) fn project(
    input: &SpecSource<'_>,
    directory: &str,
    relative: &BTreeSet<Span>,
) -> Project {
    let mut project = Project { directory: directory.to_owned(), ..Project::default() };
    for Bind { name, mount, .. } in binds(input) {
        if mount.get("source").is_some_and(|it| relative.contains(&it.span)) {
            let targets = project.relative_mounts.entry(input.scoped(name)).or_default();
            targets.insert(string(mount, "target"));
        }
    }
    let volumes = input.file.entries("volumes");
    let own = volumes.map(|(_, entry)| &entry.node).filter(|it| !super::is_external(it));
    project.named_volumes = own.filter_map(|it| it.str("name")).map(str::to_owned).collect();
    project
}

fn binds<'a>(input: &'a SpecSource<'_>) -> Vec<Bind<'a>> {
    let mut binds = Vec::new();
    for (name, entry) in input.file.entries("services") {
        let (name, service) = (name.as_str(), &entry.node);
        let others = super::mounts::volumes_from(input.file, service).into_iter().map(|it| it.0);
        let mut targets = BTreeSet::new();
        for owner in std::iter::once(name).chain(others) {
            let volumes = input.definition("services", owner).and_then(|it| it.get("volumes"));
            for (index, mount) in volumes.into_iter().flat_map(Node::items).enumerate() {
                if targets.insert(mount.str("target"))
                    && mount.str("type") == Some("bind")
                    && let Some(source) = mount.str("source").filter(|it| it.starts_with('/'))
                {
                    let source = crate::path::absolute("/", source);
                    let key = format!("services.{owner}.volumes[{index}]");
                    binds.push(Bind { name, service, mount, source, key });
                }
            }
        }
    }
    binds.sort_by_key(|bind| bind.name);
    binds
}

/// `None` for a path that concerns only the hosts.
fn policy(
    input: &SpecSource<'_>,
    bind: &Bind<'_>,
    project: &str,
    written: &BTreeSet<&str>,
) -> Option<CopyPolicy> {
    let Bind { mount, source, .. } = bind;
    if let Some(copy) = mount.get("x-copy").and_then(Node::as_bool) {
        return Some(if copy { CopyPolicy::Always } else { CopyPolicy::Never });
    }
    if project == "/" {
        return None;
    }
    if !contains(project, source)
        || written.iter().any(|path| contains(path, source) || contains(source, path))
    {
        // The managers check each path that nodes do not make. The agent provides the socket.
        let is_prepared = || match input.reader.has_content(source) {
            true => contains(project, source),
            false => permissions(input, source, project) != Permissions::default(),
        };
        let is_checked =
            (creates(mount) != Some(true) || is_prepared()) && !source.ends_with("/docker.sock");
        return is_checked.then_some(CopyPolicy::Written);
    }
    let is_per_task = source.contains("{{") || string(mount, "target").contains("{{");
    let propagation = mount.get("bind").and_then(|options| options.str("propagation"));
    let follows_host = propagation.is_some_and(|it| !it.ends_with("private"));
    (!is_per_task && !follows_host).then_some(CopyPolicy::Auto)
}

fn permissions(input: &SpecSource<'_>, path: &str, project: &str) -> Permissions {
    let found = input.reader.ownership(path).zip(input.reader.ownership(project));
    let found = found.filter(|_| !is_on_every_host(path));
    found.map_or_else(Permissions::default, |((owner, mode), (usual_owner, _))| {
        // Root says nothing in its own project, nor of an empty directory, which the engine may have made.
        let is_meant = usual_owner != [0, 0] && input.reader.has_content(path);
        let owner = Some(owner).filter(|it| *it != [0, 0] || is_meant);
        Permissions {
            owner,
            write_mode: mode & 0o022,
            // The group's access depends on the umask.
            is_chosen: owner.is_some_and(|it| it != usual_owner) || mode & 0o002 != 0,
            ..Permissions::default()
        }
    })
}

fn creates(mount: &Node) -> Option<bool> {
    mount.get("bind")?.get("create_host_path")?.as_bool()
}

/// Whether an absolute path in the short syntax is neither the system's nor where disks are mounted.
fn is_app_directory(Bind { mount, source, .. }: &Bind<'_>, project: &str) -> bool {
    is_short(mount)
        && !contains(project, source)
        && !is_on_every_host(source)
        && !["/mnt", "/media", "/var/log"].iter().any(|it| contains(it, source))
}

/// The keys of the short syntax have no spans of their own.
fn is_short(mount: &Node) -> bool {
    mount.as_map().and_then(|it| it.get("type")).is_some_and(|it| it.key == it.node.span)
}

/// Whether Compose would mount an empty directory. Only the short syntax makes a missing one.
fn is_empty(input: &SpecSource<'_>, Bind { mount, source, .. }: &Bind<'_>) -> bool {
    !input.reader.has_content(source) && (is_short(mount) || input.reader.archive(source).is_ok())
}

/// Whether it has more than empty directories. One that cannot be read as a whole has.
fn has_files(input: &SpecSource<'_>, path: &str) -> bool {
    let is_hollow = |all: Archive| all.entries().all(|(_, it)| it.kind == Kind::Directory);
    input.reader.has_content(path) && !input.reader.archive(path).is_ok_and(is_hollow)
}

/// The archive and its base64, or why there is none.
fn read(
    input: &SpecSource<'_>,
    path: &str,
    may_be_empty: bool,
    room: &mut usize,
) -> Result<(Archive, String), String> {
    let archive = input.reader.archive(path).map_err(|error| match error {
        ReadError::NotFound => "it does not exist".to_owned(),
        ReadError::Other(why) => why,
    })?;
    // Something on the host may fill it.
    if !may_be_empty && !input.reader.has_content(path) {
        return Err("it is empty".to_owned());
    }
    let bytes = archive.encode();
    *room = room.checked_sub(bytes.len()).ok_or_else(|| {
        format!("the copied files of the stack would be larger than {} MiB", MAX_BYTES >> 20)
    })?;
    Ok((archive, data_encoding::BASE64.encode(&bytes)))
}

/// The first entry that not every user may read.
fn private_entry(archive: &Archive) -> Option<&str> {
    archive.entries().find(|(_, entry)| entry.mode & 0o004 == 0).map(|(path, _)| path)
}

fn report(
    bind: &Bind<'_>,
    copy: CopyPolicy,
    source: &BindSource,
    private: Option<&str>,
    problems: &mut Vec<Problem>,
) {
    let span = bind.mount.span;
    if copy == CopyPolicy::Always && source.data.is_empty() {
        let message = format!("`{}` cannot be copied: {}", source.path, source.problem);
        let help = "put it into the image, or use the hosts' path with `x-copy: false`";
        problems.error(span, &bind.key, message).help(help);
    }
    if copy == CopyPolicy::Never || source.data.is_empty() {
        return;
    }
    // Before the files were merged, it was noted that nodes need this path.
    problems.retain(|it| it.span != span || it.severity != Severity::Note);
    if let Some(path) = private
        && archive::owner(&string(bind.service, "user")).is_none()
    {
        let message = format!(
            "only the container's user can read the copy of `{}`",
            path.trim_end_matches('/')
        );
        let help = "if the program changes to another user, set `user:` to its number, or make the \
                    file readable by all";
        problems.note(span, &bind.key, message).help(help);
    }
}

/// `./conf` or `../conf`; unchanged if it has only `/` in common with the project.
fn relative(project: &str, path: &str) -> String {
    let (mut base, mut up) = (project, Vec::new());
    while base != "/" {
        if contains(base, path) {
            let start = if up.is_empty() { ".".to_owned() } else { up.join("/") };
            return start + &path[base.len()..];
        }
        base = crate::path::parent(base);
        up.push("..");
    }
    path.to_owned()
}
