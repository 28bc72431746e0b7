//! The value of `--timeout`, which knows whether the user gave it.

use std::ffi::OsStr;
use std::time::Duration;

use clap::builder::TypedValueParser;
use clap::parser::ValueSource;
use clap::{Arg, Command, Error};

#[derive(Clone, Copy, Debug)]
pub(super) struct Timeout {
    pub span: Duration,
    /// The default restarts with each finished task, so that many slow replicas do not time out.
    pub is_default: bool,
}

#[derive(Clone)]
pub(super) struct TimeoutParser;

impl TypedValueParser for TimeoutParser {
    type Value = Timeout;

    fn parse_ref(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
    ) -> Result<Timeout, Error> {
        self.parse_ref_(command, arg, value, ValueSource::CommandLine)
    }

    fn parse_ref_(
        &self,
        command: &Command,
        arg: Option<&Arg>,
        value: &OsStr,
        source: ValueSource,
    ) -> Result<Timeout, Error> {
        let span = TypedValueParser::parse_ref(&super::span, command, arg, value)?;
        Ok(Timeout { span, is_default: source == ValueSource::DefaultValue })
    }
}
