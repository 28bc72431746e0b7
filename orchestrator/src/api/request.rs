//! Parses requests: query parameters, bodies, credentials.

use axum::extract::{FromRequest, FromRequestParts, Query, Request};
use axum::http::{HeaderMap, header, request::Parts};
use model::access::AccessRole;
use model::json::{self, Readable};
use model::object::Version;
use model::spec::STACK_LABEL;
use model::{Millis, Timestamp};
use orchestrator_core::admission::Logins;

use super::filter::Filters;
use super::response::{ApiError, ApiResult};

/// The query's parameters, in order.
#[derive(Clone, Debug, Default)]
pub(super) struct Params(Vec<(String, String)>);

impl<S: Sync> FromRequestParts<S> for Params {
    type Rejection = ApiError;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> ApiResult<Self> {
        let Query(pairs) = Query::<Vec<(String, String)>>::try_from_uri(&parts.uri)
            .map_err(|e| ApiError::bad_request(e.body_text()))?;
        let mut names: Vec<&str> = pairs.iter().map(|(name, _)| name.as_str()).collect();
        names.sort_unstable();
        if let Some([name, _]) = names.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(ApiError::bad_request(format!(
                "{name}: given more than once in the query"
            )));
        }
        Ok(Params(pairs))
    }
}

impl Params {
    /// The refusal of a parameter's value.
    pub(super) fn invalid(&self, name: &str, expected: &str) -> ApiError {
        ApiError::bad_request(format!("invalid {name} {:?}: expected {expected}", self.text(name)))
    }

    /// The value; empty when there is none.
    pub(super) fn text(&self, name: &str) -> &str {
        self.0.iter().find(|(n, _)| n == name).map_or("", |(_, value)| value.trim())
    }

    /// The value as `parse` reads it; `None` if it is absent or empty.
    pub(super) fn parsed<T>(
        &self,
        name: &str,
        expected: &str,
        parse: impl FnOnce(&str) -> Option<T>,
    ) -> ApiResult<Option<T>> {
        let given = Some(self.text(name)).filter(|text| !text.is_empty());
        given.map(|text| parse(text).ok_or_else(|| self.invalid(name, expected))).transpose()
    }

    /// The items of a comma-separated value.
    pub(super) fn list(&self, name: &str) -> impl Iterator<Item = &str> {
        self.text(name).split(',').filter(|item| !item.is_empty())
    }

    /// Whether the parameter is present, even if empty.
    pub(super) fn has(&self, name: &str) -> bool {
        self.0.iter().any(|(n, _)| n == name)
    }

    /// Parses a boolean like Docker's engine: anything but a few words for "no" is true.
    pub(super) fn flag(&self, name: &str) -> bool {
        !matches!(
            self.text(name).to_ascii_lowercase().as_str(),
            "" | "0" | "no" | "false" | "none" | "f"
        )
    }

    /// `filters`, which may have these keys only.
    pub(super) fn filters(&self, keys: &[&str]) -> ApiResult<Filters> {
        let filters = Filters::parse(self.text("filters"), keys)?;
        // With an empty list, `docker stack rm` of another's stack would report success.
        for label in filters.values("label").into_iter().flatten() {
            if let Some((STACK_LABEL, stack)) = label.split_once('=') {
                super::caller::current().require_role(AccessRole::Viewer, stack)?;
            }
        }
        Ok(filters)
    }

    /// The required `version` parameter.
    pub(super) fn version(&self, kind: &str) -> ApiResult<Version> {
        let text = self.text("version");
        text.parse().map(Version).map_err(|_| {
            ApiError::bad_request(format!(
                "invalid {kind} version '{text}': strconv.ParseUint: parsing {text:?}: invalid syntax"
            ))
        })
    }

    /// A time: seconds since 1970 with decimals, RFC 3339, or a duration before now such as
    /// `10m`. None when absent or 0, as some clients always send it.
    pub(super) fn time(&self, name: &str) -> ApiResult<Option<Timestamp>> {
        let text = self.text(name);
        if text.is_empty() {
            return Ok(None);
        }
        match parse_time(text, crate::host::clock()) {
            Some(Timestamp(0)) => Ok(None),
            Some(at) => Ok(Some(at)),
            None => Err(ApiError::bad_request(format!(
                "{name}: {text:?} is not a time (seconds since 1970, RFC 3339 or a duration such as 10m)"
            ))),
        }
    }
}

/// See [`Params::time`].
fn parse_time(text: &str, now: Timestamp) -> Option<Timestamp> {
    if let Ok(moment) = text.parse::<model::api::Moment>() {
        return Some(moment.0);
    }
    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    if let Ok(seconds) = whole.parse::<u64>()
        && !decimals.is_empty()
        && decimals.bytes().all(|b| b.is_ascii_digit())
    {
        let ms: u64 = format!("{decimals:0<3}").get(..3)?.parse().ok()?;
        return Some(Timestamp(seconds.checked_mul(1_000)?.checked_add(ms)?));
    }
    let (number, unit) = text.split_at(text.find(|c: char| c.is_ascii_alphabetic())?);
    let number: f64 = number.parse().ok()?;
    let unit = match unit {
        "ms" => 1.0,
        "s" => 1_000.0,
        "m" => 60_000.0,
        "h" => 3_600_000.0,
        "d" => 86_400_000.0,
        _ => return None,
    };
    // A non-negative integer at this point; more than 2^53 ms is before 1970 anyway.
    #[allow(clippy::cast_possible_truncation, clippy::cast_sign_loss)]
    let span = (number * unit).clamp(0.0, 9e15) as u64;
    Some(now - Millis(span))
}

/// A JSON request body.
pub(super) struct JsonBody<T>(pub(super) T);

impl<S: Send + Sync, T: Readable> FromRequest<S> for JsonBody<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, _: &S) -> ApiResult<Self> {
        let kind = request.headers().get(header::CONTENT_TYPE);
        let kind = kind.map_or("", |value| value.to_str().unwrap_or("?")).to_owned();
        let media_type = kind.split(';').next().unwrap_or_default().trim();
        if !kind.is_empty() && !media_type.eq_ignore_ascii_case("application/json") {
            return Err(ApiError::bad_request(format!(
                "unsupported Content-Type header ({kind}): must be 'application/json'"
            )));
        }
        let text = super::middleware::read_body(request.into_body()).await?;
        if text.trim_ascii().is_empty() {
            return Err(ApiError::bad_request("got EOF while reading request body"));
        }
        json::read(&text).map(JsonBody).map_err(|e| ApiError::bad_request(syntax(&e)))
    }
}

/// Go's message for truncated input, ours for other errors.
fn syntax(error: &serde_json::Error) -> String {
    if error.is_eof() { "unexpected EOF".to_owned() } else { format!("invalid JSON: {error}") }
}

/// `X-Registry-Auth`, unless it is empty or holds no credentials.
pub(super) fn registry_auth(headers: &HeaderMap) -> Option<String> {
    let text = headers.get("x-registry-auth")?.to_str().ok()?.trim();
    let is_blank = matches!(text, "" | "e30" | "e30=" | "bnVsbA==");
    (!is_blank).then(|| text.to_owned())
}

/// The logins for the images of a stack.
pub(super) fn logins(headers: &HeaderMap) -> Logins {
    let several = headers.get("x-registry-config").and_then(|value| value.to_str().ok());
    Logins::parse(registry_auth(headers), several)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_read_in_every_form_that_clients_send() {
        let now = Timestamp(1_795_254_100_000);
        for (text, at) in [
            ("1795254074", Some(1_795_254_074_000)),
            ("1795254074.574000001", Some(1_795_254_074_574)),
            ("1795254074.5", Some(1_795_254_074_500)),
            ("2026-11-21T09:41:14.574Z", Some(1_795_254_074_574)),
            ("10s", Some(1_795_254_090_000)),
            ("1.5h", Some(1_795_248_700_000)),
            ("yesterday", None),
            ("1.", None),
        ] {
            assert_eq!(parse_time(text, now), at.map(Timestamp), "{text}");
        }
    }

    #[test]
    fn empty_credentials_are_no_credentials() {
        let with = |value: &'static str| {
            let mut headers = HeaderMap::new();
            headers.insert("x-registry-auth", value.parse().expect("a header"));
            registry_auth(&headers)
        };
        assert_eq!(with("e30="), None);
        assert_eq!(with("eyJ1IjoxfQ=="), Some("eyJ1IjoxfQ==".to_owned()));
    }
}
