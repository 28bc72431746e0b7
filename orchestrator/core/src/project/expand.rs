//! Fills in `{{.Task.Slot}}` and the like in host name, environment and mounts.
//!
//! The placeholders are those that Docker documents for services. An unknown one is left unchanged,
//! so that nothing is dropped silently.

use model::object::{Node, Service, Task};

/// `service.slot.id`, as Docker names a task's container.
pub(super) fn task_name(service: &Service, task: &Task) -> String {
    format!("{}.{}.{}", service.spec.name, task.slot.in_name(task.node), task.id)
}

pub(super) fn expand(text: &mut String, service: &Service, task: &Task, node: &Node) {
    if !text.contains("{{") {
        return;
    }
    let meaning = |word: &str| match word {
        ".Task.ID" => Some(task.id.to_string()),
        ".Task.Name" => Some(task_name(service, task)),
        _ => crate::placeholders::value(word, service, task.slot, Some(node)),
    };
    let mut done = String::with_capacity(text.len());
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once("{{")
        && let Some((word, after)) = after.split_once("}}")
    {
        done.push_str(before);
        match meaning(word.trim()) {
            Some(meaning) => done.push_str(&meaning),
            None => done.extend(["{{", word, "}}"]),
        }
        rest = after;
    }
    done.push_str(rest);
    *text = done;
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::test_kit;

    #[test]
    fn known_words_are_filled_in_and_others_stay() {
        let world = test_kit::one_running_task();
        let state = &world.state;
        let task = state.tasks().next().expect("a task");
        let service = state.service(task.service).expect("its service");
        let node = state.node(task.node.expect("placed")).expect("its node");
        let mut text = "{{.Node.Hostname}}-{{ .Task.Slot }}-{{.Task.Name}}-{{.Odd}}-{{".to_owned();
        expand(&mut text, service, task, node);
        let (host, id) = (&node.description.hostname, task.id);
        assert_eq!(text, format!("{host}-1-web.1.{id}-{{{{.Odd}}}}-{{{{"));
    }
}
