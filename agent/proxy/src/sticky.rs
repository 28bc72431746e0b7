//! The cookie that keeps a client with one task. It holds the task's id, so every node understands it.

use http::header::COOKIE;
use http::{HeaderMap, HeaderValue};
use model::TaskId;
use model::routing::Sticky;

use crate::headers::value;

fn name(sticky: &Sticky, service: &str) -> String {
    sticky.cookie.clone().unwrap_or_else(|| format!("swarmctl_{service}"))
}

pub(crate) fn read(sticky: &Sticky, service: &str, headers: &HeaderMap) -> Option<TaskId> {
    let name = name(sticky, service);
    let mut cookies =
        headers.get_all(COOKIE).iter().flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    cookies.find_map(|cookie| {
        str::from_utf8(cookie).ok()?.trim().strip_prefix(&name)?.strip_prefix('=')?.parse().ok()
    })
}

pub(crate) fn cookie(sticky: &Sticky, service: &str, task: TaskId, is_secure: bool) -> HeaderValue {
    let secure = if is_secure { "; Secure" } else { "" };
    let age = sticky.max_age.map(|seconds| format!("; Max-Age={seconds}")).unwrap_or_default();
    value(&format!(
        "{}={task}; Path=/; HttpOnly; SameSite={}{secure}{age}",
        name(sticky, service),
        sticky.same_site
    ))
}
