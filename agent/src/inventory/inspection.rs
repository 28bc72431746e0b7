//! Looks at single copies when a manager asks, also at directories that no service names yet.

use std::collections::BTreeSet;
use std::io;

use model::Timestamp;
use model::object::VolumeContent;
use model::storage::VolumeName;
use model::wire::agent_call::{InspectedCopies, InspectedCopy};
use tokio::time::timeout;

use super::{ENGINE_TIMEOUT, Prober, list, look, named_volumes};
use crate::engine::Docker;

/// Changes nothing, and does not measure them.
pub(crate) async fn inspect(
    engine: &Docker,
    names: &BTreeSet<VolumeName>,
) -> io::Result<InspectedCopies> {
    let listed = timeout(ENGINE_TIMEOUT, list(engine, Some(String::new()))).await.ok().flatten();
    let (_, listed) = listed.ok_or_else(|| io::Error::other("its engine does not respond"))?;
    let mut named = named_volumes(&listed);
    named.retain(|(name, _)| names.contains(name));
    let directories: BTreeSet<VolumeName> =
        names.iter().filter(|it| it.is_directory()).cloned().collect();
    let mut prober = Prober::default();
    let (reports, mut places) = look(&mut prober, named, &directories).await;
    let mut found = InspectedCopies::from_iter(reports.into_iter().map(|(name, it)| {
        (name, InspectedCopy { content: it.content, generation: None, created: None, usage: None })
    }));
    // The others are absent, or single files.
    let others = directories.iter().filter(|it| !found.contains_key(*it));
    places.extend(others.map(|it| (it.0.clone(), it.clone())));
    let stat = |_: &_, path: &str| std::fs::metadata(path);
    for (path, metadata) in prober.visit(places.keys().cloned().collect(), stat).await {
        let (name, Some(metadata)) = (&places[&path], metadata) else { continue };
        let created = metadata.created().ok().map(Timestamp::from);
        if let Some(copy) = found.get_mut(name) {
            copy.created = created;
        } else if metadata.is_file() && metadata.len() > 0 {
            let content = VolumeContent::Data;
            found.insert(
                name.clone(),
                InspectedCopy { content, generation: None, created, usage: None },
            );
        }
    }
    let read = |_: &_, path: &str| crate::generations::update(path.as_ref(), |_| None);
    for (path, generation) in prober.visit(places.keys().cloned().collect(), read).await {
        if let Some(copy) = found.get_mut(&places[&path]) {
            copy.generation = generation.flatten();
        }
    }
    Ok(found)
}
