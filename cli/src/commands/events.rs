//! `events`: the history of all hosts, or Docker's event stream of the cluster and this host's engine.

use std::io::IsTerminal as _;

use anyhow::Context as _;
use clap::Args;
use http::Method;
use http_body_util::BodyExt as _;
use model::api::Event;
use serde::Deserialize as _;
use serde_json::Value;

use super::common::filter;
use super::history::{self, HistoryFilter};
use crate::client::{Client, DockerError, encoded, filters};
use crate::output::template::Row;
use crate::output::{Format, print, strip_escapes};

/// `swarmctl events`
#[derive(Debug, Args)]
#[command(after_help = "Examples:\n  \
    swarmctl events --since 8h                    what happened last night\n  \
    swarmctl events --since 2d --level warning --stack shop\n  \
    swarmctl events --follow --format json\n  \
    swarmctl events --filter type=container       as docker events\n\n\
    --since by itself, or any history flag, prints the history of all hosts and ends.\n\
    Otherwise it prints Docker's event stream, with the containers of this host, until Ctrl-C or --until.")]
pub struct EventsArgs {
    /// Show events since a duration ago (8h), a date and time, or a Unix timestamp
    #[arg(long)]
    since: Option<String>,
    /// Show events until this time
    #[arg(long)]
    until: Option<String>,
    /// Filter events, such as type=service, event=update or service=web
    #[arg(short, long, value_name = "KEY=VALUE", value_parser = filter)]
    filter: Vec<(String, String)>,
    /// Output format: table, json (a line each), or a template such as '{{.Type}} {{.Action}}'
    /// [default: table]
    #[arg(long, value_name = "FORMAT", value_parser = line_format)]
    format: Option<Format>,
    #[command(flatten)]
    history: HistoryFilter,
}

impl EventsArgs {
    /// Scripts that use --filter, --format or --until rely on Docker's events.
    fn has_only_since(&self) -> bool {
        self.since.is_some()
            && self.filter.is_empty()
            && self.until.is_none()
            && self.format.is_none()
    }
}

/// An event is one line, so there is no YAML.
fn line_format(text: &str) -> Result<Format, String> {
    if matches!(text, "table" | "json") || text.contains("{{") {
        return text.parse();
    }
    Err("expected table, json or a template such as '{{.Type}}'".to_owned())
}

/// Prints events.
///
/// # Errors
/// Those of the call, and when the stream breaks.
pub async fn run(client: &Client, args: &EventsArgs) -> anyhow::Result<()> {
    let format = args.format.as_ref().unwrap_or(&Format::Table);
    let is_asked_for = args.history != HistoryFilter::default();
    if is_asked_for || (args.has_only_since() && has_history(client).await) {
        // In the first release this command followed Docker's events.
        if !is_asked_for && !std::io::stdout().is_terminal() {
            eprintln!(
                "note: this prints the history and ends; --format table follows Docker's events"
            );
        }
        let times =
            [&args.since, &args.until].map(|time| time.as_deref().map(moment).unwrap_or_default());
        let show = |record: &_| match format {
            Format::Table => history::line(record),
            _ => Ok(strip_escapes(&shown(&serde_json::to_value(record)?, format)?)),
        };
        return history::run(client, &args.history, times, show).await;
    }
    if args.since.is_some() && args.filter.is_empty() {
        eprintln!(
            "note: these are Docker's events; --history on a manager shows the tasks of all hosts"
        );
    }
    docker_events(client, args, format).await
}

/// False for workers, older managers and plain engines.
async fn has_history(client: &Client) -> bool {
    let probe = client.open(Method::GET, "/history?limit=0").await;
    !probe.is_err_and(|error| error.is_not_found() || error.is(DockerError::NotManager))
}

async fn docker_events(client: &Client, args: &EventsArgs, format: &Format) -> anyhow::Result<()> {
    let pairs = args.filter.iter().map(|(key, value)| (key.as_str(), value.as_str()));
    let mut path = format!("/events?filters={}", filters(&pairs.collect::<Vec<_>>()));
    for (name, time) in [("since", &args.since), ("until", &args.until)] {
        if let Some(time) = time {
            path += &format!("&{name}={}", encoded(&moment(time)));
        }
    }
    let answer = client.open(Method::GET, &path).await?;
    let mut body = answer.into_body();
    let mut buffer = Vec::new();
    while let Some(frame) = body.frame().await {
        let frame = frame.context(
            "the connection to the host broke (`swarmctl events --follow` outlasts that)",
        )?;
        buffer.extend_from_slice(&frame.into_data().unwrap_or_default());
        for event in take_complete(&mut buffer)? {
            print(&(shown(&event, format)? + "\n"))?;
        }
    }
    Ok(())
}

/// A span back from now as the time that it means: an engine takes no spans. Others as they are.
pub(super) fn moment(text: &str) -> String {
    match compose::quantity::duration::parse(text) {
        Ok(nanos) if text.parse::<f64>().is_err() => {
            let back = jiff::SignedDuration::from_nanos(nanos);
            let at = jiff::Timestamp::now().checked_sub(back).unwrap_or_default();
            format!("{}.{:09}", at.as_second(), at.subsec_nanosecond())
        }
        Ok(_) | Err(_) => local_time(text).unwrap_or_else(|| text.to_owned()),
    }
}

/// A date, or a date and a time without an offset, in this machine's time zone.
fn local_time(text: &str) -> Option<String> {
    let is_local = text.contains('-') && text.parse::<jiff::Timestamp>().is_err();
    let time: jiff::civil::DateTime = text.parse().ok().filter(|_| is_local)?;
    Some(
        time.to_zoned_datetime(jiff::tz::TimeZone::system())
            .ok()?
            .timestamp()
            .as_second()
            .to_string(),
    )
}

/// Takes the objects that have come whole.
fn take_complete(buffer: &mut Vec<u8>) -> anyhow::Result<Vec<Value>> {
    let mut stream = serde_json::Deserializer::from_slice(buffer).into_iter::<Value>();
    let mut events = Vec::new();
    for event in stream.by_ref() {
        match event {
            Err(error) if error.is_eof() => break,
            event => events.push(event?),
        }
    }
    let read = stream.byte_offset();
    buffer.drain(..read);
    Ok(events)
}

fn shown(event: &Value, format: &Format) -> anyhow::Result<String> {
    match format {
        Format::Json => Ok(event.to_string()),
        Format::Template(template) => {
            template.line(&Row { headings: &[], cells: &[], object: event })
        }
        Format::Table | Format::Yaml => {
            let Event { r#type: kind, action, actor, time_nano, .. } = Event::deserialize(event)?;
            let at = jiff::Timestamp::from_nanosecond(time_nano.into())?;
            let attributes = actor.attributes.iter().map(|(key, value)| format!("{key}={value}"));
            let attributes = Vec::from_iter(attributes).join(", ");
            Ok(format!("{at:.9} {kind} {action} {} ({attributes})", actor.id))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_span_back_from_now_becomes_a_time_and_a_time_stays_what_it_is() {
        let seconds = |text: &str| moment(text).split('.').next().and_then(|s| s.parse().ok());
        let now = jiff::Timestamp::now().as_second();
        let hour_ago: i64 = seconds("1h").expect("a time");
        assert!((now - 3_600..now - 3_500).contains(&hour_ago), "{hour_ago}");
        for time in ["1795254014", "1795254014.5", "2026-11-21T09:41:14Z"] {
            assert_eq!(moment(time), time);
        }
    }

    #[test]
    fn since_with_explicit_table_format_selects_dockers_events() {
        let selects_history = |line: &str| {
            let parser = EventsArgs::augment_args(clap::Command::new("events"));
            let matches = parser.get_matches_from(line.split(' '));
            <EventsArgs as clap::FromArgMatches>::from_arg_matches(&matches)
                .expect(line)
                .has_only_since()
        };
        assert!(selects_history("events --since 1h"));
        assert!(!selects_history("events --since 1h --format table"));
    }

    #[test]
    fn events_cut_anywhere_are_whole_objects() {
        let text = br#"{"Type":"service","Action":"create","Actor":{"ID":"x","Attributes":{"name":"web"}},"time":1,"timeNano":1000000000}
        {"Type":"node"}"#;
        let mut buffer = Vec::new();
        let mut events = Vec::new();
        for byte in text {
            buffer.push(*byte);
            events.extend(take_complete(&mut buffer).expect("JSON"));
        }
        assert_eq!(events.len(), 2);
        let line = shown(&events[0], &Format::Table).expect("an event");
        assert_eq!(line, "1970-01-01T00:00:01.000000000Z service create x (name=web)");
        let format = "{{.Type}}:{{.Actor.Attributes.name}}".parse().expect("a template");
        assert_eq!(shown(&events[0], &format).expect("an event"), "service:web");
        assert!(line_format("yaml").is_err());
    }
}
