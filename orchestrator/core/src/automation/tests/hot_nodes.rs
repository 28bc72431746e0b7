//! Tests of moves off busy nodes, and of the order of moves.

use model::wire::agent_call::NodeUsage;
use model::{Desired, NodeId};

use super::*;
use crate::Command;
use crate::automation::HotNodes;
use crate::test_kit::web;

#[test]
fn a_task_leaves_a_hot_node_once_and_only_for_one_that_stays_cool() {
    // Of four cores.
    for (task_load, neighbour, others, expected) in
        [(1.0, 2.8, 0.5, 1), (1.0, 2.8, 2.0, 0), (3.9, 0.0, 0.0, 0), (1.0, 2.0, 0.0, 0)]
    {
        let mut world = TestCluster::with_workers(2);
        world.automate();
        world.create(&web(2));
        world.settle();
        let (busy, mut hot_nodes, mut moves) =
            (world.newest("web", 1).node, HotNodes::default(), 0);
        for round in 0..180 {
            world.now = world.now + HotNodes::INTERVAL;
            let usage = |node: NodeId| {
                let mut usage = NodeUsage { disk_capacity: round, ..NodeUsage::default() };
                usage.host.cpu = if Some(node) == busy { neighbour } else { others };
                for task in world.state.tasks_on(node).filter(|task| task.status.serves()) {
                    usage.tasks.entry(task.id).or_default().cpu = task_load;
                    usage.host.cpu += task_load;
                }
                (node, usage)
            };
            let usage =
                hot_nodes.inquire(&world.state, world.now).usage.into_iter().map(usage).collect();
            if control(&mut world, &mut hot_nodes, Findings { usage, ..Findings::default() }) {
                moves += 1;
            }
            world.settle();
        }
        assert_eq!((moves, world.spread("web")), (expected, vec![1, 1]));
        assert_eq!(world.newest("web", 1).node == busy, expected == 0);
    }
}

#[test]
fn a_move_starts_first_unless_the_service_says_otherwise_or_has_one_task() {
    for (replicas, order, desired) in [
        (2, "", Desired::Running),
        (2, "stop-first", Desired::Draining),
        (1, "", Desired::Draining),
    ] {
        let mut world = cluster_with(labelled(&web(replicas), "", ""));
        edit(&mut world, |spec| {
            spec.update_config.get_or_insert_default().order = order.to_owned()
        });
        let id = world.newest("web", 1).id;
        world.client(Command::MoveTasks { tasks: vec![id] }).expect("accepted");
        world.plan_once();
        assert_eq!(world.state.task(id).expect("there").desired, desired);
    }
}
