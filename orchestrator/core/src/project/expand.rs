//! Fills in `{{.Task.Slot}}` and the like in host name, environment and mounts.
//!
//! The placeholders are those that Docker documents for services. An unknown one is left unchanged,
//! so that nothing is dropped silently.

use model::object::{Node, Service, Task};
use model::spec::ContainerSpec;

/// The placeholder values of one task.
pub(super) struct TemplateContext<'a> {
    pub(super) service: &'a Service,
    pub(super) task: &'a Task,
    pub(super) task_name: &'a str,
    pub(super) node: &'a Node,
}

/// Expands everything in a container's spec that Docker expands.
pub(super) fn container(words: &TemplateContext<'_>, spec: &mut ContainerSpec) {
    expand(words, &mut spec.hostname);
    spec.env.iter_mut().for_each(|line| expand(words, line));
    for mount in &mut spec.mounts {
        expand(words, &mut mount.source);
        expand(words, &mut mount.target);
        if let Some(options) = &mut mount.volume_options {
            options.labels.values_mut().for_each(|value| expand(words, value));
            if let Some(driver) = &mut options.driver_config {
                driver.options.values_mut().for_each(|value| expand(words, value));
            }
        }
    }
}

pub(super) fn expand(words: &TemplateContext<'_>, text: &mut String) {
    if !text.contains("{{") {
        return;
    }
    let mut done = String::with_capacity(text.len());
    let mut rest = text.as_str();
    while let Some((before, after)) = rest.split_once("{{") {
        done.push_str(before);
        let Some((word, after)) = after.split_once("}}") else {
            done.push_str("{{");
            rest = after;
            continue;
        };
        match words.meaning(word.trim()) {
            Some(meaning) => done.push_str(&meaning),
            None => {
                done.push_str("{{");
                done.push_str(word);
                done.push_str("}}");
            }
        }
        rest = after;
    }
    done.push_str(rest);
    *text = done;
}

impl TemplateContext<'_> {
    fn meaning(&self, word: &str) -> Option<String> {
        match word {
            ".Task.ID" => Some(self.task.id.to_string()),
            ".Task.Name" => Some(self.task_name.to_owned()),
            _ => crate::placeholders::value(word, self.service, self.task.slot, Some(self.node)),
        }
    }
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
        let words = TemplateContext { service, task, task_name: "web.1.x", node };
        let mut text = "{{.Node.Hostname}}-{{ .Task.Slot }}-{{.Task.Name}}-{{.Odd}}-{{".to_owned();
        expand(&words, &mut text);
        assert_eq!(text, format!("{}-1-web.1.x-{{{{.Odd}}}}-{{{{", node.description.hostname));
    }
}
