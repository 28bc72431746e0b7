//! The checks of a notification channel. No message quotes its URL.

use model::object::ChannelKind;

use super::Refusal;
use crate::State;
use crate::command::NotificationChange;

const MAX_CHANNELS: usize = 16;
const MAX_URL: usize = 2_048;

pub(super) fn check(state: &State, change: &NotificationChange) -> Result<(), Refusal> {
    let NotificationChange::SetChannel(spec) = change else { return Ok(()) };
    let is_name = (1..=63).contains(&spec.name.len())
        && spec.name.chars().all(|c| c.is_ascii_alphanumeric() || "-_".contains(c));
    let has_chat = spec.url.contains("/sendMessage?")
        && spec.parameter("chat_id").is_some_and(|it| !it.is_empty());
    let others = state.channels().filter(|it| it.spec.name != spec.name).count();
    let rules = [
        (is_name, "invalid name: use 1 to 63 letters, digits, - and _"),
        (spec.host().is_some(), "invalid URL: expected http://HOST/… or https://HOST/…"),
        (spec.url.len() <= MAX_URL, &format!("the URL is longer than {MAX_URL} bytes")),
        (
            spec.kind != ChannelKind::Telegram || has_chat,
            "Telegram needs https://api.telegram.org/botTOKEN/sendMessage?chat_id=ID",
        ),
        (
            others < MAX_CHANNELS,
            &format!("a cluster has at most {MAX_CHANNELS} channels; remove one"),
        ),
    ];
    let problems = Vec::from_iter(rules.iter().filter(|(holds, _)| !holds).map(|(_, text)| *text));
    if problems.is_empty() { Ok(()) } else { Err(Refusal::Invalid(problems.join("\n"))) }
}
