//! The text of a run: hosts, services, and steps that are lines of shell. `docs/internals/torture.md` has its
//! syntax.

use std::fmt;

use anyhow::{Context as _, Result, ensure};

use crate::services::Service;

#[derive(Debug, Default, PartialEq)]
pub struct Script {
    /// Managers are called m1, m2, …, and workers w1, w2, ….
    pub hosts: Vec<String>,
    /// Whether the services' images are pinned to the digests of a registry.
    pub has_registry: bool,
    pub services: Vec<Service>,
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Step {
    pub name: String,
    pub lines: Vec<String>,
}

/// What a line means to the runner. All others go to the shell.
#[derive(Debug, PartialEq)]
pub enum Line<'a> {
    /// Waits until the cluster has settled, and judges it.
    Check,
    /// Leaves the cluster alone for a while, after which nothing may be critical.
    Rest,
    /// Nothing has raised an alarm since the last check.
    Quiet,
    /// Runs what the last command advised, if it failed.
    Advice,
    /// Changes to the other checkout.
    Checkout(&'a str),
    Assignment {
        name: &'a str,
        value: &'a str,
    },
    /// Runs until the next `wait` or `check`.
    Background(&'a str),
    Wait,
    Command {
        text: &'a str,
        expectation: Option<Expectation<'a>>,
    },
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Expectation<'a> {
    /// The run cannot go on without it.
    Required,
    Refused,
    /// A line of shell that succeeds if exit code 0 was true.
    Postcondition(&'a str),
}

/// The shell takes what follows for a comment.
pub const EXPECTATION: &str = " #=> ";

impl<'a> Line<'a> {
    pub fn parse(line: &'a str) -> Self {
        let (text, expectation) = line.split_once(EXPECTATION).unzip();
        let text = text.unwrap_or(line).trim();
        let assignment = text.split_once("=$(").filter(|(name, _)| !name.contains([' ', '=']));
        match text {
            "check" => Self::Check,
            "rest" => Self::Rest,
            "quiet" => Self::Quiet,
            "advice" => Self::Advice,
            "wait" => Self::Wait,
            _ if let Some(name) = text.strip_prefix("cd ../") => Self::Checkout(name),
            _ if let Some(text) = text.strip_suffix(" &") => Self::Background(text),
            _ if let Some((name, value)) = assignment => {
                Self::Assignment { name, value: value.strip_suffix(')').unwrap_or(value) }
            }
            _ => {
                let expectation = expectation.map(|it| match it.trim() {
                    "required" => Expectation::Required,
                    "refused" => Expectation::Refused,
                    other => Expectation::Postcondition(other),
                });
                Self::Command { text, expectation }
            }
        }
    }
}

/// Splits text at the lines `== NAME`. Returns the lines before the first, too.
pub fn paragraphs(text: &str) -> (Vec<&str>, Vec<Step>) {
    let (mut head, mut steps) = (Vec::new(), Vec::<Step>::new());
    for line in text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with('#')) {
        match (line.strip_prefix("== "), steps.last_mut()) {
            (Some(name), _) => steps.push(Step { name: name.to_owned(), lines: Vec::new() }),
            (None, Some(step)) => step.lines.push(line.to_owned()),
            (None, None) => head.push(line),
        }
    }
    (head, steps)
}

impl Script {
    pub fn parse(text: &str) -> Result<Self> {
        let (head, steps) = paragraphs(text);
        let mut script = Self { steps, ..Self::default() };
        for line in head {
            if let Some(hosts) = line.strip_prefix("hosts ") {
                script.hosts = hosts.split_whitespace().map(str::to_owned).collect();
            } else if line == "registry" {
                script.has_registry = true;
            } else {
                let service = line.strip_prefix("service ");
                let service = service.with_context(|| format!("{line:?} is in no step"))?;
                script.services.push(Service::parse(service)?);
            }
        }
        for line in script.steps.iter().flat_map(|it| &it.lines).filter(|it| it.contains("#=>")) {
            ensure!(
                matches!(Line::parse(line), Line::Command { expectation: Some(_), .. }),
                "{line:?}: only a command in the foreground can have `#=>`, between spaces"
            );
        }
        ensure!(
            script.managers().next().is_some(),
            "the script needs a line such as `hosts m1 w1`"
        );
        Ok(script)
    }

    pub fn managers(&self) -> impl Iterator<Item = &String> {
        self.hosts.iter().filter(|host| host.starts_with('m'))
    }

    pub fn stacks(&self) -> Vec<String> {
        let mut stacks: Vec<_> = self.services.iter().map(|it| it.stack.clone()).collect();
        stacks.sort();
        stacks.dedup();
        stacks
    }
}

impl fmt::Display for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "hosts {}", self.hosts.join(" "))?;
        if self.has_registry {
            writeln!(f, "registry")?;
        }
        self.services.iter().try_for_each(|service| writeln!(f, "service {service}"))?;
        self.steps
            .iter()
            .try_for_each(|it| writeln!(f, "\n== {}\n{}", it.name, it.lines.join("\n")))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn expectation_that_would_be_ignored_is_refused() {
        let parse = |line| Script::parse(&format!("hosts m1\n== step\n{line}"));
        assert!(parse("true #=> false").is_ok());
        for line in ["true & #=> false", "x=$(false) #=> required", "true #=>false"] {
            assert!(parse(line).is_err(), "{line}");
        }
    }

    #[test]
    fn variable_before_a_command_is_no_assignment() {
        let assignment = Line::Assignment { name: "to", value: "other_than $(host_of a)" };
        assert_eq!(Line::parse("to=$(other_than $(host_of a))"), assignment);
        for text in ["VERSION=3 deploy shop", "A=1 B=$(date) deploy shop"] {
            assert_eq!(Line::parse(text), Line::Command { text, expectation: None });
        }
    }
}
