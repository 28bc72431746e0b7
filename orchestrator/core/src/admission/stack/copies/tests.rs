//! Tests of copied bind mounts: versions, fallbacks and clean-up.

use data_encoding::BASE64;
use model::FeatureLevel;
use model::api::StackRequest;
use model::archive::{Archive, Kind};
use model::object::VolumeContent;
use model::spec::{CopyPolicy, Mount, Permissions, Project};
use model::storage::VolumeName;
use model::wire::agent_call::{OldPath, PathComparison};
use serde_json::json;

use crate::admission::stack::{self, DeployOptions, StackPlan};
use crate::admission::{Context, Refusal};
use crate::plan::tests::inventory::report;
use crate::test_kit::TestCluster;

fn packed(content: &str) -> String {
    let mut archive = Archive::default();
    archive.add_with_parents("app.conf", Kind::File, content.into()).expect("valid");
    BASE64.encode(&archive.encode())
}

fn request(checkout: &str, data: &str, copy: CopyPolicy) -> StackRequest {
    let source = format!("{checkout}/conf");
    let mount = json!({"Type": "bind", "Source": source, "Target": "/conf", "ReadOnly": true});
    let container = json!({"Image": "web:1", "Mounts": [mount]});
    let used = json!({"Service": "web", "Target": "/conf", "Copy": copy});
    let request = json!({
        "Services": [{"Name": "web", "TaskTemplate": {"ContainerSpec": container}}],
        "BindSources": [{"Path": "./conf", "Data": data, "Mounts": [used]}],
    });
    serde_json::from_value(request).expect("well-formed")
}

fn auto(content: &str) -> StackRequest {
    request("/a", &packed(content), CopyPolicy::Auto)
}

fn from_old_client() -> StackRequest {
    let mut request = auto("");
    request.bind_sources.clear();
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    let options = container.mounts[0].bind_options.get_or_insert_default();
    (options.create_mountpoint, options.if_new) = (true, true);
    request
}

fn plan(world: &TestCluster, request: &StackRequest) -> Result<StackPlan, Refusal> {
    let context = Context::simulated(world.now);
    stack::deploy(&world.state, "shop", request, &DeployOptions::default(), context)
}

/// Returns the warnings.
fn deploy(world: &mut TestCluster, request: &StackRequest) -> String {
    let plan = plan(world, request).expect("valid");
    if let Some(batch) = plan.batch {
        let responses = world.entry(batch.into_batch()).responses;
        assert!(responses.iter().all(Result::is_ok), "{responses:?}");
    }
    plan.warnings.join("\n")
}

fn copy(world: &TestCluster) -> Option<String> {
    let container = world.state.service_named("web")?.spec.task_template.container_spec.as_ref()?;
    assert_eq!(container.mounts.len() + container.secrets.len(), 1);
    Some(world.state.secret(container.secrets.first()?.secret()?)?.spec.data.clone())
}

#[test]
fn copy_follows_content_and_revision_but_not_checkout() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &auto("1"));
    let elsewhere = request("/b", &packed("1"), CopyPolicy::Auto);
    assert!(plan(&world, &elsewhere).expect("valid").batch.is_none());
    deploy(&mut world, &auto("2"));
    assert_eq!(copy(&world), Some(packed("2")));
    let first = world.state.stack("shop").expect("recorded").revisions[0].request.clone();
    assert!(!json!(first).to_string().contains(&packed("1")));
    deploy(&mut world, &first);
    assert_eq!(copy(&world), Some(packed("1")));
}

#[test]
fn service_on_host_path_keeps_it_until_asked() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &from_old_client());
    assert!(deploy(&mut world, &auto("1")).contains("already runs"));
    assert_eq!(copy(&world), None);
    deploy(&mut world, &request("/a", &packed("1"), CopyPolicy::Always));
    assert_eq!(copy(&world), Some(packed("1")));
}

#[test]
fn deploy_without_the_files_is_refused_unless_opted_out() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &auto("1"));
    assert!(plan(&world, &from_old_client()).is_err());
    for data in ["", "aGk="] {
        assert!(plan(&world, &request("/b", data, CopyPolicy::Auto)).is_err());
    }
    deploy(&mut world, &request("/b", "", CopyPolicy::Never));
    assert_eq!(copy(&world), None);
}

#[test]
fn directory_filled_by_its_service_changes_nothing() {
    let mut world = TestCluster::with_workers(0);
    deploy(&mut world, &from_old_client());
    assert!(plan(&world, &request("/a", "", CopyPolicy::Written)).expect("valid").batch.is_none());
}

#[test]
fn copy_below_level_3_falls_back_to_host_path() {
    let mut world = TestCluster::at_level(FeatureLevel::V2, 0);
    assert!(plan(&world, &request("/a", &packed("1"), CopyPolicy::Always)).is_err());
    assert!(deploy(&mut world, &auto("1")).contains("finalize"));
    assert_eq!(copy(&world), None);
}

#[test]
fn old_versions_over_the_budget_are_removed() {
    let mut world = TestCluster::with_workers(0);
    for version in 1..=5 {
        deploy(&mut world, &auto(&version.to_string().repeat(3 << 20)));
    }
    assert_eq!(world.state.secrets().count(), 4, "the first, the current and two before it");
}

/// Deploys `./conf:/conf`, while the nodes find `found` at every path that they are asked for.
fn deploy_writable(
    world: &mut TestCluster,
    request: StackRequest,
    found: OldPath,
) -> Result<(Vec<Mount>, Option<String>), Refusal> {
    let new = if found == OldPath::Same { VolumeContent::Data } else { VolumeContent::Missing };
    let (mounts, seed, warnings) = deploy_on(world, request, (found, new))?;
    assert_eq!(warnings, "");
    Ok((mounts, seed))
}

/// Also returns the warnings. The nodes' directory has the inode 1.
fn deploy_on(
    world: &mut TestCluster,
    mut request: StackRequest,
    (old, new): (OldPath, VolumeContent),
) -> Result<(Vec<Mount>, Option<String>, String), Refusal> {
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    container.mounts[0].read_only = false;
    let directory = container.mounts[0].source.trim_end_matches("/conf").to_owned();
    let relative_mounts = [("web".to_owned(), [container.mounts[0].target.clone()].into())].into();
    request.project = Some(Box::new(Project { directory, relative_mounts, ..Project::default() }));
    let answer = PathComparison { old, new, timeline: None, inode: Some(1) };
    let pairs = stack::paths_to_compare(&world.state, "shop", &request, world.now).into_iter();
    let answers =
        pairs.flat_map(|(node, pairs)| pairs.into_iter().map(move |it| ((node, it.old), answer)));
    let options = DeployOptions { comparisons: answers.collect(), ..DeployOptions::default() };
    let plan =
        stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now))?;
    if let Some(batch) = plan.batch {
        assert!(world.entry(batch.into_batch()).responses.iter().all(Result::is_ok));
    }
    let service = world.state.service_named("web").expect("deployed");
    let container = service.spec.task_template.container_spec.as_ref().expect("there");
    let seed = container.seeds().next().and_then(|it| world.state.secret(it.1.secret()?));
    Ok((container.mounts.clone(), seed.map(|it| it.spec.data.clone()), plan.warnings.join("\n")))
}

#[test]
fn writable_mount_gets_a_seed_only_if_no_node_has_its_path() {
    let written = |checkout, content| request(checkout, &packed(content), CopyPolicy::Written);
    let mut world = TestCluster::with_workers(1);
    let (mounts, seed) =
        deploy_writable(&mut world, written("/a", "1"), OldPath::Missing).expect("valid");
    assert_eq!((mounts[0].source.as_str(), seed), ("/a/conf", Some(packed("1"))));
    let later = deploy_writable(&mut world, written("/b", "2"), OldPath::Written).expect("valid");
    assert_eq!(later, (mounts, Some(packed("2"))));

    let mut world = TestCluster::with_workers(1);
    for content in ["1", "2"] {
        let deployed = deploy_writable(&mut world, written("/a", content), OldPath::Same);
        assert_eq!(deployed.expect("valid").1, None);
    }
}

#[test]
fn path_that_no_node_has_and_that_cannot_be_copied_is_refused() {
    let mut world = TestCluster::with_workers(1);
    let mut large = request("/a", "", CopyPolicy::Written);
    large.bind_sources[0].problem = "it is larger than 4 MiB".to_owned();
    let refusal = deploy_writable(&mut world, large.clone(), OldPath::Missing).expect_err("absent");
    assert!(refusal.to_string().contains("no node has /a/conf"), "{refusal}");
    deploy_writable(&mut world, large, OldPath::Same).expect("a node has it");
}

#[test]
fn files_added_to_a_directory_that_began_empty_arrive_or_are_named() {
    use OldPath::{Missing, Same, Unwritten, Written};
    use VolumeContent::{Data, Empty};
    for (checkout, inode, is_database, found, arrives, warning) in [
        ("/a", 2, false, (Same, Empty), true, ""),
        ("/b", 2, false, (Unwritten, VolumeContent::Missing), true, ""),
        ("/a", 2, false, (Same, Data), false, "its own files"),
        ("/b", 2, false, (Written, VolumeContent::Missing), false, "stop the service"),
        ("/b", 2, false, (Written, Data), false, "--relocate"),
        ("/a", 2, true, (Same, Empty), false, "a database"),
        // Deployed on the server.
        ("/a", 1, false, (Same, Data), false, ""),
    ] {
        let mut world = TestCluster::with_workers(1);
        let (mut first, mut second) =
            (from_old_client(), request(checkout, &packed("1"), CopyPolicy::Written));
        second.bind_sources[0].inode = Some(inode);
        for request in [&mut first, &mut second] {
            let container =
                request.services[0].task_template.container_spec.as_mut().expect("there");
            container.labels.insert(model::exclusive::label("/conf"), is_database.to_string());
        }
        deploy_on(&mut world, first, (Missing, VolumeContent::Missing)).expect("valid");
        let (mounts, seed, said) = deploy_on(&mut world, second, found).expect("valid");
        assert_eq!((mounts[0].source.as_str(), seed.is_some()), ("/a/conf", arrives), "{found:?}");
        assert!(
            said.contains(warning) && said.is_empty() == warning.is_empty(),
            "{found:?}: {said}"
        );
    }
}

#[test]
fn files_that_would_not_reach_a_plain_service_are_refused() {
    use VolumeContent::{Data, Missing};
    for (checkout, inode, found, is_refused) in [
        ("/a", 2, (OldPath::Same, Data), true),
        ("/b", 2, (OldPath::Written, Missing), true),
        // Deployed on the server.
        ("/a", 1, (OldPath::Same, Data), false),
    ] {
        let (mut world, data) = (TestCluster::with_workers(1), packed("1"));
        let mut requests = [from_old_client(), request(checkout, &data, CopyPolicy::Written)];
        for request in &mut requests {
            request.services[0].labels.insert(model::spec::DIALECT_LABEL.into(), "compose".into());
        }
        let [first, mut second] = requests;
        second.bind_sources[0].inode = Some(inode);
        deploy_on(&mut world, first, (OldPath::Missing, Missing)).expect("valid");
        let refusal = deploy_on(&mut world, second, found).err().map(|it| it.to_string());
        assert_eq!(refusal.map(|it| it.contains("would not arrive")), is_refused.then_some(true));
    }
}

#[test]
fn missing_path_is_made_or_refused_however_it_is_mounted() {
    let attempt = |copy, is_empty| {
        let mut request = request("/a", "", copy);
        let source = &mut request.bind_sources[0];
        source.problem = "why not".to_owned();
        (source.mounts[0].is_empty, source.mounts[0].location) = (is_empty, "a.yml:7".to_owned());
        deploy_writable(&mut TestCluster::with_workers(1), request, OldPath::Missing)
    };
    let (mounts, seed) = attempt(CopyPolicy::Written, true).expect("made");
    assert!(crate::specs::creates_source(&mounts[0]) && seed.is_none());
    for copy in [CopyPolicy::Written, CopyPolicy::Auto] {
        let refusal = attempt(copy, false).expect_err("absent").to_string();
        assert!(refusal.contains("a.yml:7: service web: no node has /a/conf"), "{refusal}");
    }
}

#[test]
fn volume_whose_device_no_node_has_is_refused() {
    let options =
        json!({"DriverConfig": {"Options": {"type": "none", "o": "bind", "device": "/d"}}});
    let mount =
        json!({"Type": "volume", "Source": "data", "Target": "/d", "VolumeOptions": options});
    let task = json!({"ContainerSpec": {"Image": "web:1", "Mounts": [mount]}});
    let request = json!({"Services": [{"Name": "web", "TaskTemplate": task}]});
    let request: StackRequest = serde_json::from_value(request).expect("well-formed");
    let mut world = TestCluster::with_workers(1);
    let refusal =
        deploy_writable(&mut world, request.clone(), OldPath::Missing).expect_err("absent");
    assert!(refusal.to_string().contains("no node has its device /d"), "{refusal}");
    deploy_writable(&mut world, request, OldPath::Same).expect("a node has it");
}

#[test]
fn reader_of_a_delivered_path_gets_its_seed_too() {
    let mut request = request("/a", &packed("1"), CopyPolicy::Written);
    let (mut reader, mut used) =
        (request.services[0].clone(), request.bind_sources[0].mounts[0].clone());
    (reader.name, used.service) = ("reader".to_owned(), "reader".to_owned());
    request.services.push(reader);
    request.bind_sources[0].mounts.push(used);
    let mut world = TestCluster::with_workers(1);
    deploy_writable(&mut world, request, OldPath::Missing).expect("valid");
    let container =
        world.state.service_named("reader").and_then(|it| it.task().container_spec.as_ref());
    assert!(container.expect("there").seeds().any(|(mount, _)| mount.read_only));

    let (.., said) = deploy_on(&mut world, from_old_client(), (OldPath::Same, VolumeContent::Data))
        .expect("valid");
    assert!(said.contains("its files stay on the node"), "{said}");
}

#[test]
fn new_path_is_not_deployed_without_its_files_because_a_node_was_silent() {
    let world = TestCluster::with_workers(1);
    let mut request = request("/a", &packed("1"), CopyPolicy::Written);
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    container.mounts[0].read_only = false;
    for (old, new, is_refused) in [
        (OldPath::Missing, VolumeContent::Missing, true),
        (OldPath::Same, VolumeContent::Data, false),
    ] {
        let answer = PathComparison { old, new, timeline: None, inode: None };
        let comparisons = [((world.node("m1"), "/a/conf".to_owned()), answer)].into();
        let options = DeployOptions { comparisons, ..DeployOptions::default() };
        let plan =
            stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now));
        assert_eq!(plan.is_err_and(|it| it.to_string().contains("w1 did not say")), is_refused);
    }
}

#[test]
fn absolute_directory_is_made_only_if_every_node_lacks_it() {
    let mut request = request("/srv", "", CopyPolicy::Written);
    request.project = Some(Box::default());
    request.bind_sources[0].path = "/srv/conf".to_owned();
    request.bind_sources[0].problem = "it is no part of the project".to_owned();
    request.bind_sources[0].mounts[0].is_empty = true;
    for (old, is_down, is_made) in [
        (OldPath::Missing, false, Some(true)),
        (OldPath::Same, false, Some(false)),
        (OldPath::Missing, true, None),
    ] {
        let mut world = TestCluster::with_workers(1);
        if is_down {
            world.silence("w1");
            world.advance(model::Millis::from_secs(30));
        }
        let answer =
            PathComparison { old, new: VolumeContent::Missing, timeline: None, inode: None };
        let comparisons = world.state.nodes().map(|it| ((it.id, "/srv/conf".to_owned()), answer));
        let options =
            DeployOptions { comparisons: comparisons.collect(), ..DeployOptions::default() };
        let first =
            stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now));
        assert_eq!(first.as_ref().ok().map(|it| it.warnings.concat().contains("is made")), is_made);
        let Ok(first) = first else { continue };
        let applied = world.entry(first.batch.expect("a change").into_batch());
        assert!(applied.responses.iter().all(Result::is_ok));
        let task = world.state.service_named("web").expect("deployed").task();
        assert_eq!(task.mounts().next().map(crate::specs::creates_source), is_made);
        assert!(plan(&world, &request).expect("valid").batch.is_none());
    }
}

#[test]
fn files_for_a_made_directory_are_refused_unless_the_client_has_that_very_one() {
    [false, true].into_iter().for_each(add_files_outside_of_the_project);
}

/// A relative source is mounted read-only.
fn add_files_outside_of_the_project(is_relative: bool) {
    let mut request = request("/srv", "", CopyPolicy::Written);
    let mut project = Project { directory: "/a".into(), ..Project::default() };
    let target = request.bind_sources[0].mounts[0].target.clone();
    project.relative_mounts.extend(is_relative.then(|| ("web".to_owned(), [target].into())));
    request.project = Some(Box::new(project));
    let service = &mut request.services[0];
    service.labels.insert(model::spec::DIALECT_LABEL.into(), "compose".into());
    service.task_template.container_spec.as_mut().expect("there").mounts[0].read_only = is_relative;
    request.bind_sources[0].path = "/srv/conf".to_owned();
    request.bind_sources[0].problem = "it is no part of the project".to_owned();
    request.bind_sources[0].mounts[0].is_empty = true;
    let mut world = TestCluster::with_workers(1);
    // The directory on `client` has the inode 7.
    let plan = |world: &TestCluster, request: &StackRequest, old, client| {
        let asked = stack::paths_to_compare(&world.state, "shop", request, world.now);
        let pairs = asked.iter().flat_map(|(node, all)| all.iter().map(move |it| (*node, it)));
        let comparisons = pairs.map(|(node, it)| {
            let inode = Some(if Some(node) == client { 7 } else { 8 });
            let answer = PathComparison { old, new: VolumeContent::Missing, timeline: None, inode };
            ((node, it.old.clone()), answer)
        });
        let options = DeployOptions { comparisons: comparisons.collect(), ..Default::default() };
        stack::deploy(&world.state, "shop", request, &options, Context::simulated(world.now))
    };
    let first = plan(&world, &request, OldPath::Missing, None).expect("valid");
    let _ = world.entry(first.batch.expect("a change").into_batch());
    world.advance(model::Millis::from_secs(60));
    let home = world.newest("web", 1).node;
    let other = world.state.nodes().map(|it| it.id).find(|it| Some(*it) != home);
    (request.bind_sources[0].inode, request.bind_sources[0].mounts[0].is_empty) = (Some(7), false);
    for is_removed in [false, true] {
        if is_removed {
            let plan = stack::remove(&world.state, "shop", Context::simulated(world.now));
            let _ = world.entry(plan.expect("valid").batch.expect("a change").into_batch());
            world.advance(model::Millis::from_secs(60));
        }
        assert!(plan(&world, &request, OldPath::Same, home).is_ok());
        for client in [None, other] {
            let plan = plan(&world, &request, OldPath::Same, client);
            if is_removed && is_relative {
                // Nothing on record tells it from a directory that a user has filled on the node.
                assert!(plan.expect("valid").warnings.concat().contains("is not copied"));
                continue;
            }
            let refusal = plan.expect_err("refused");
            assert!(refusal.to_string().contains("/srv/conf do not reach"), "{refusal}");
        }
    }
}

#[test]
fn files_of_the_client_are_not_expected_from_the_writer_of_a_directory_above() {
    let mut request = request("/srv", "", CopyPolicy::Written);
    request.project = Some(Box::new(Project { directory: "/a".into(), ..Project::default() }));
    request.bind_sources[0].problem = "it is no part of the project".to_owned();
    let above = serde_json::json!({"Type": "bind", "Source": "/srv", "Target": "/srv"});
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    container.mounts.push(serde_json::from_value(above).expect("a mount"));
    let world = TestCluster::with_workers(1);
    let (old, new) = (OldPath::Missing, VolumeContent::Missing);
    let answer = || PathComparison { old, new, timeline: None, inode: None };
    for inode in [None, Some(7)] {
        request.bind_sources[0].inode = inode;
        let answers = world.state.nodes().map(|it| ((it.id, "/srv/conf".to_owned()), answer()));
        let options = DeployOptions { comparisons: answers.collect(), ..Default::default() };
        let context = Context::simulated(world.now);
        let plan = stack::deploy(&world.state, "shop", &request, &options, context);
        let refusal = plan.err().map(|it| it.to_string()).unwrap_or_default();
        assert_eq!(refusal.contains("no node has /srv/conf"), inode.is_some(), "{refusal}");
    }
}

#[test]
fn delivered_files_that_a_checkout_lacks_stay_unless_they_have_never_served() {
    let tree = |names: &[&str]| {
        let mut archive = Archive::default();
        for name in names {
            archive.add_with_parents(name, Kind::File, Vec::new()).expect("valid");
        }
        BASE64.encode(&archive.encode())
    };
    let mut world = TestCluster::with_workers(1);
    let deliver = |world: &mut TestCluster, names: &[&str], found| {
        let request = request("/a", &tree(names), CopyPolicy::Written);
        let (_, seed, said) =
            deploy_on(world, request, (found, VolumeContent::Missing)).expect("valid");
        (seed.expect("a seed"), said)
    };
    let all = ["conf", "uploads/photo"];
    deliver(&mut world, &all, OldPath::Missing);
    for _ in 0..2 {
        let (seed, said) = deliver(&mut world, &all[..1], OldPath::Written);
        assert!(seed == tree(&all) && said.contains("lacks uploads/photo;"), "{said}");
    }
    world.advance(model::Millis::from_secs(60));
    deliver(&mut world, &["bad", "conf", "uploads/photo"], OldPath::Written);
    assert_eq!(deliver(&mut world, &all, OldPath::Written), (tree(&all), String::new()));
}

#[test]
fn lacked_file_is_kept_as_it_has_served_wherever_it_is_mounted() {
    let tree = |files: &[(&str, &str)]| {
        let mut archive = Archive::default();
        for (name, text) in files {
            archive.add_with_parents(name, Kind::File, (*text).into()).expect("valid");
        }
        request("/a", &BASE64.encode(&archive.encode()), CopyPolicy::Written)
    };
    let (mut world, first) = (TestCluster::with_workers(1), tree(&[("conf", ""), ("db", "1")]));
    deploy_writable(&mut world, first.clone(), OldPath::Missing).expect("valid");
    world.advance(model::Millis::from_secs(60));
    deploy_writable(&mut world, tree(&[("conf", ""), ("db", "local")]), OldPath::Written)
        .expect("valid");
    let mut clone = tree(&[("conf", "")]);
    let container = clone.services[0].task_template.container_spec.as_mut().expect("there");
    container.env.push("WAS=/conf IS=/moved".into());
    (container.mounts[0].target, clone.bind_sources[0].mounts[0].target) =
        ("/moved".into(), "/moved".into());
    let (_, seed, _) =
        deploy_on(&mut world, clone, (OldPath::Written, VolumeContent::Missing)).expect("valid");
    assert_eq!(seed.as_ref(), Some(&first.bind_sources[0].data));
}

fn without_content(copy: CopyPolicy) -> StackRequest {
    let mut request = request("/srv", "", copy);
    "why not".clone_into(&mut request.bind_sources[0].problem);
    request
}

#[test]
fn mount_without_a_source_makes_no_missing_path() {
    let mut request = without_content(CopyPolicy::Written);
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    let (kind, target) = ("volume".to_owned(), "/cache".to_owned());
    container.mounts.push(Mount { r#type: kind, target, ..Mount::default() });
    let found = deploy_writable(&mut TestCluster::with_workers(1), request, OldPath::Missing);
    assert!(found.is_err_and(|it| it.to_string().contains("no node has /srv/conf")));
}

#[test]
fn device_that_no_node_has_is_refused() {
    let mut request = auto("1");
    let container = request.services[0].task_template.container_spec.as_mut().expect("there");
    container.engine = serde_json::from_value(json!({"Devices": [{"PathOnHost": "/dev/ttyUSB0"}]}))
        .expect("well-formed");
    request.bind_sources.clear();
    let mut world = TestCluster::with_workers(1);
    let found = deploy_writable(&mut world, request.clone(), OldPath::Missing);
    assert!(found.is_err_and(|it| it.to_string().contains("the device /dev/ttyUSB0")));
    deploy_writable(&mut world, request, OldPath::Same).expect("a node has it");
}

#[test]
fn reader_goes_to_the_content_of_a_directory_that_is_empty_elsewhere() {
    let mut request = without_content(CopyPolicy::Written);
    request.project = Some(Box::default());
    "/srv/conf".clone_into(&mut request.bind_sources[0].path);
    for (full, empty) in [("m1", "w1"), ("w1", "m1")] {
        let mut world = TestCluster::with_workers(1);
        let found =
            [(full, "/srv/conf", VolumeContent::Data), (empty, "/srv/conf", VolumeContent::Empty)];
        let comparisons = found.map(|(host, path, new)| {
            let answer = PathComparison { old: OldPath::Same, new, timeline: None, inode: None };
            ((world.node(host), path.to_owned()), answer)
        });
        let options = DeployOptions { comparisons: comparisons.into(), ..DeployOptions::default() };
        let first =
            stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now));
        let applied = world.entry(first.expect("valid").batch.expect("a change").into_batch());
        assert!(applied.responses.iter().all(Result::is_ok));
        assert!(world.state.is_scanned(&VolumeName("/srv/conf".to_owned())));
        for host in [full, empty] {
            report(&mut world, host, &found);
        }
        world.settle();
        assert_eq!(world.running("web"), format!("1 running {full}"));
        assert!(plan(&world, &request).expect("valid").batch.is_none());
    }
}

#[test]
fn files_replace_an_empty_directory_that_was_made_for_them() {
    for (content, is_copied) in [(VolumeContent::Empty, true), (VolumeContent::Data, false)] {
        let mut world = TestCluster::with_workers(0);
        deploy(&mut world, &from_old_client());
        world.settle();
        report(&mut world, "m1", &[("m1", "/a/conf", content)]);
        deploy(&mut world, &auto("1"));
        assert_eq!(copy(&world).is_some(), is_copied);
    }
}

#[test]
fn copy_does_not_hide_what_a_removed_stack_has_written() {
    for (content, is_copied) in [(VolumeContent::Data, false), (VolumeContent::Empty, true)] {
        let mut world = TestCluster::with_workers(0);
        let writer = request("/a", &packed("1"), CopyPolicy::Written);
        deploy_writable(&mut world, writer, OldPath::Missing).expect("valid");
        world.settle();
        report(&mut world, "m1", &[("m1", "/a/conf", content)]);
        let removal = stack::remove(&world.state, "shop", Context::simulated(world.now));
        let batch = removal.expect("valid").batch.expect("a change").into_batch();
        assert!(world.entry(batch).responses.iter().all(Result::is_ok));
        world.settle();
        let warnings = deploy(&mut world, &auto("1"));
        assert_eq!((copy(&world).is_some(), warnings.is_empty()), (is_copied, is_copied));
    }
}

#[test]
fn delivered_path_gets_the_projects_changes_after_it_has_become_read_only() {
    let mut world = TestCluster::with_workers(0);
    let writer = request("/a", &packed("1"), CopyPolicy::Written);
    deploy_writable(&mut world, writer, OldPath::Missing).expect("valid");
    world.settle();
    report(&mut world, "m1", &[("m1", "/a/conf", VolumeContent::Data)]);
    for content in ["2", "3"] {
        let mut reader = auto(content);
        let relative_mounts = [("web".to_owned(), ["/conf".to_owned()].into())].into();
        let project = Project { directory: "/a".to_owned(), relative_mounts, ..Project::default() };
        reader.project = Some(Box::new(project));
        assert_eq!(deploy(&mut world, &reader), "");
        let service = world.state.service_named("web").expect("deployed");
        let container = service.task().container_spec.as_ref().expect("there");
        let (mount, seed) = container.seeds().next().expect("a seed");
        let seed = seed.secret().and_then(|it| world.state.secret(it)).expect("stored");
        assert_eq!((mount.read_only, &seed.spec.data), (true, &packed(content)));
        world.settle();
    }
}

#[test]
fn file_of_the_project_gets_its_changes_under_an_absolute_path_too() {
    let mut world = TestCluster::with_workers(0);
    for (content, old) in [("1", OldPath::Missing), ("2", OldPath::Same), ("3", OldPath::Same)] {
        let mut request = request("/a", &packed(content), CopyPolicy::Written);
        request.services[0].task_template.container_spec.as_mut().expect("there").mounts[0]
            .read_only = false;
        request.project =
            Some(Box::new(Project { directory: "/a".to_owned(), ..Project::default() }));
        let answer = PathComparison { old, new: VolumeContent::Data, timeline: None, inode: None };
        let comparisons = [((world.node("m1"), "/a/conf".to_owned()), answer)].into();
        let options = DeployOptions { comparisons, ..DeployOptions::default() };
        let plan =
            stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now));
        let _ = world.entry(plan.expect("valid").batch.expect("a change").into_batch());
        world.settle();
        report(&mut world, "m1", &[("m1", "/a/conf", VolumeContent::Data)]);
        let container =
            world.state.service_named("web").and_then(|it| it.task().container_spec.as_ref());
        let seed = container.and_then(|it| world.state.secret(it.seeds().next()?.1.secret()?));
        assert_eq!(seed.map(|it| &it.spec.data), Some(&packed(content)));
        if content == "2" {
            let removal = stack::remove(&world.state, "shop", Context::simulated(world.now));
            let _ = world.entry(removal.expect("valid").batch.expect("a change").into_batch());
            world.settle();
        }
    }
}

/// Deploys a writable path with the inode 1, and returns the owner of its mount. `on_node` is its inode there.
fn deploy_owned(
    world: &mut TestCluster,
    permissions: Permissions,
    on_node: Option<u64>,
) -> Option<[u32; 2]> {
    let mut request = request("/a", &packed("1"), CopyPolicy::Written);
    request.services[0].task_template.container_spec.as_mut().expect("there").mounts[0].read_only =
        false;
    (request.bind_sources[0].permissions, request.bind_sources[0].inode) = (permissions, Some(1));
    request.project = Some(Box::new(Project { directory: "/a".to_owned(), ..Project::default() }));
    let (old, new) = match on_node {
        Some(_) => (OldPath::Same, VolumeContent::Data),
        None => (OldPath::Missing, VolumeContent::Missing),
    };
    let answer = PathComparison { old, new, timeline: None, inode: on_node };
    let comparisons = [((world.node("m1"), "/a/conf".to_owned()), answer)].into();
    let options = DeployOptions { comparisons, ..DeployOptions::default() };
    let plan =
        stack::deploy(&world.state, "shop", &request, &options, Context::simulated(world.now));
    if let Some(batch) = plan.expect("valid").batch {
        let _ = world.entry(batch.into_batch());
    }
    world.settle();
    report(world, "m1", &[("m1", "/a/conf", VolumeContent::Data)]);
    let mount = world.state.service_named("web")?.task().mounts().next()?;
    mount.bind_options.as_ref()?.permissions.owner
}

#[test]
fn owner_of_a_delivered_path_changes_only_by_a_choice_on_another_machine() {
    let inherited = |uid| Permissions { owner: Some([uid, uid]), ..Permissions::default() };
    let chosen = |uid| Permissions { is_chosen: true, ..inherited(uid) };
    for (later, on_node, uid) in [
        (Permissions::default(), 2, 1000),
        (inherited(501), 2, 1000),
        (chosen(999), 1, 1000),
        (chosen(991), 2, 991),
    ] {
        let mut world = TestCluster::with_workers(0);
        assert_eq!(deploy_owned(&mut world, inherited(1000), None), Some([1000, 1000]));
        assert_eq!(deploy_owned(&mut world, later, Some(on_node)), Some([uid, uid]));
    }
}
