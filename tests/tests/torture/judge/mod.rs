//! The four rules. They see only commands, exit codes, answers and `status`, and share no code with
//! the product.

pub mod data;
pub mod exit_codes;
pub mod health;
pub mod known;

use std::fmt;

use crate::services::Service;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rule {
    Writes,
    Backups,
    Status,
    ExitCodes,
    /// None of the four: a service or a procedure did not come back, which ends the run.
    Stuck,
}

#[derive(Debug)]
pub struct Finding {
    pub rule: Rule,
    pub step_number: usize,
    /// Such as "move" or "move, during power-loss".
    pub step: String,
    pub service: Option<Service>,
    pub error: anyhow::Error,
}

impl fmt::Display for Finding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rule, step_number, step, service, error, .. } = self;
        let rule = match rule {
            Rule::Writes => "lost writes",
            Rule::Backups => "bad backup",
            Rule::Status => "untrue status",
            Rule::ExitCodes => "untrue exit code",
            Rule::Stuck => "stuck",
        };
        let service = service.as_ref().map(|it| format!(" [{it}]")).unwrap_or_default();
        write!(f, "step {step_number} ({step}): {rule}{service}: {error:#}")
    }
}
