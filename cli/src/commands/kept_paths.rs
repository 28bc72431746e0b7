//! Relative paths that the managers keep where the stack has its data, in another checkout.

use std::collections::BTreeMap;

use model::api::{StackReply, StackRequest};

use crate::client::CallError;

/// How managers of 0.2.0 warn of a directory that is left behind.
const UNMOUNTED: &str = "will no longer mount directory";

/// Prints one line for each.
pub(super) fn note<'a>(kept: impl IntoIterator<Item = (&'a String, &'a String)>) {
    for (relative, path) in kept {
        eprintln!("note: {relative} of this stack is {path}");
    }
}

/// The request with the paths that the managers mount.
pub(super) fn apply(mut request: StackRequest, kept: &BTreeMap<String, String>) -> StackRequest {
    let project = request.project.take().unwrap_or_default();
    for (relative, mount) in project.mounts_of(&mut request.services) {
        if let Some(path) = kept.get(&relative) {
            mount.source.clone_from(path);
        }
    }
    request
}

/// Older managers mount this checkout's path, and their dry run only warns of it.
pub(super) fn check_support(request: &StackRequest, reply: &StackReply) -> Result<(), CallError> {
    let Some(project) = request.project.as_ref().filter(|_| reply.kept_paths.is_none()) else {
        return Ok(());
    };
    for impact in reply.impacts.iter().filter(|it| it.summary.contains(UNMOUNTED)) {
        let spec = request.services.iter().filter(|it| it.name == impact.service);
        let mounts = spec.flat_map(|it| it.task_template.mounts());
        let empty = mounts.filter(|it| {
            !it.read_only && it.bind_options.as_ref().is_some_and(|it| it.create_mountpoint)
        });
        let mut relative = empty.filter_map(|it| project.relative_source(&impact.service, it));
        let is_relocated =
            |path: &String| project.relocated.iter().any(|it| project.relative(it) == *path);
        if let Some(path) = relative.find(|it| !is_relocated(it)) {
            let message = format!(
                "{} The managers run an older version, which does not keep {path} for its stack. \
                 Deploy from the same directory as before, or write the old path as the mount's \
                 source. To go on without that data, deploy with --relocate {path}",
                impact.summary
            );
            return Err(CallError::Refused { status: http::StatusCode::BAD_REQUEST, message });
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn older_managers_may_not_swap_a_relative_path() {
        let mount = json!({"Type": "bind", "Source": "/two/data", "Target": "/d", "BindOptions": {"CreateMountpoint": true}});
        let request = |relocated: &[&str]| {
            let request = json!({
                "Services": [{"Name": "db", "TaskTemplate": {"ContainerSpec": {"Mounts": [mount]}}}],
                "Project": {"Directory": "/two", "RelativeMounts": {"db": ["/d"]}, "Relocated": relocated},
            });
            serde_json::from_value(request).expect("well-formed")
        };
        let summary = "db will no longer mount directory /one/data on w1.".to_owned();
        let impact = model::api::Impact { service: "db".to_owned(), summary, ..Default::default() };
        let mut reply = StackReply { impacts: vec![impact], ..StackReply::default() };
        assert!(check_support(&request(&[]), &reply).is_err());
        assert!(check_support(&request(&["data"]), &reply).is_ok());
        reply.kept_paths = Some(BTreeMap::new());
        assert!(check_support(&request(&[]), &reply).is_ok());
    }
}
