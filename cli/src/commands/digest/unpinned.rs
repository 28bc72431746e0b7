//! Services that were deployed by a tag alone: their tasks are not replaced merely to write a digest.
//!
//! Where nothing else of a service changes and all its tasks run the build that the tag now points
//! to, the tag stays as it was stored. The digest comes with the service's next change. Images that
//! cannot be compared are pinned: the manager's engine must have the image, too.

use std::collections::BTreeMap;

use compose::Specs;
use model::api::{StackAction, StackReply, Task};
use serde_json::Value;

use crate::client::{Client, encoded};
use crate::commands::login::Logins;
use crate::commands::plan;

/// The changed fields of an image-only update.
const IMAGE_ONLY: [&str; 1] = ["TaskTemplate.ContainerSpec.Image"];

/// Puts the tag back in the services of `tags` (by name) that would change by their digest alone.
pub(super) async fn keep(
    client: &Client,
    stack: &str,
    specs: &mut Specs,
    tags: BTreeMap<String, String>,
    logins: &Logins,
) {
    if tags.is_empty() {
        return;
    }
    let path = format!("/stacks/{}?dryRun=1&acceptDataLoss=1", encoded(stack));
    // An invalid stack is rejected again by the real deploy.
    let tried = plan::send(client, &path, &specs.clone().into(), logins).await;
    let StackReply { changes, .. } = tried.unwrap_or_default();
    for change in changes {
        let spec = specs.services.iter_mut().find(|spec| spec.name == change.name);
        if change.action == StackAction::Update
            && change.fields == IMAGE_ONLY
            && let Some(tag) = tags.get(&change.name)
            && let Some(container) =
                spec.and_then(|spec| spec.task_template.container_spec.as_mut())
            && runs(client, &change.id, &container.image).await
        {
            container.image.clone_from(tag);
        }
    }
}

/// Whether all tasks of a service run exactly this image.
async fn runs(client: &Client, service: &str, pinned: &str) -> bool {
    let id_at = async |path: String, key: &str| -> Option<String> {
        let found: Value = client.get(&path).await.ok()?;
        Some(found.get(key)?.as_str()?.to_owned())
    };
    let Some(wanted) = id_at(format!("/images/{pinned}/json"), "Id").await else { return false };
    let running = [("service", service), ("desired-state", "running")];
    let tasks: Vec<Task> = client.list("/tasks", &running).await.unwrap_or_default();
    for task in &tasks {
        let container = task.status.container_status.as_ref().map_or("", |it| &it.container_id);
        let image = id_at(format!("/containers/{}/json", encoded(container)), "Image").await;
        if image.as_ref() != Some(&wanted) {
            return false;
        }
    }
    !tasks.is_empty()
}
