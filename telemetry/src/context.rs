//! The propagated trace context: the trace id and the parent span.
//!
//! The form is W3C Trace Context, <https://www.w3.org/TR/trace-context/>: `00-<trace>-<span>-<flags>`.

use data_encoding::HEXLOWER;

/// The header that carries it.
pub const TRACEPARENT: &str = "traceparent";

/// A span of a trace, as a cause.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct TraceContext {
    pub trace: [u8; 16],
    pub span: [u8; 8],
}

/// The trace context that a caller sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SamplingDecision {
    /// Nothing, or nothing that can be read: the specification has both start over.
    Nothing,
    /// This shall not be recorded.
    Unrecorded,
    /// This belongs to a trace that is recorded.
    Of(TraceContext),
}

impl SamplingDecision {
    /// Reads a header's value.
    #[must_use]
    pub fn read(header: &str) -> SamplingDecision {
        parse(header.trim()).unwrap_or(SamplingDecision::Nothing)
    }
}

impl TraceContext {
    /// Reads what [`TraceContext::header`] wrote; nothing when the caller does not want it recorded.
    #[must_use]
    pub fn read(header: &str) -> Option<TraceContext> {
        match SamplingDecision::read(header) {
            SamplingDecision::Of(context) => Some(context),
            SamplingDecision::Nothing | SamplingDecision::Unrecorded => None,
        }
    }

    /// The header's value.
    #[must_use]
    pub fn header(&self) -> String {
        format!("00-{}-{}-01", HEXLOWER.encode(&self.trace), HEXLOWER.encode(&self.span))
    }
}

fn parse(text: &str) -> Option<SamplingDecision> {
    let mut parts = text.split('-');
    let (version, trace, span, flags) =
        (parts.next()?, parts.next()?, parts.next()?, parts.next()?);
    let [version] = bytes::<1>(version)?;
    // Later versions may add fields after the flags; version 255 is forbidden.
    if version == 0xff || (version == 0 && parts.next().is_some()) {
        return None;
    }
    let context = TraceContext { trace: bytes(trace)?, span: bytes(span)? };
    let [flags] = bytes::<1>(flags)?;
    if context.trace == [0; 16] || context.span == [0; 8] {
        return None;
    }
    Some(if flags & 1 == 1 { SamplingDecision::Of(context) } else { SamplingDecision::Unrecorded })
}

fn bytes<const N: usize>(hex: &str) -> Option<[u8; N]> {
    HEXLOWER.decode(hex.as_bytes()).ok()?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    const TRACE: &str = "4bf92f3577b34da6a3ce929d0e0e4736";

    #[test]
    fn trace_context_round_trips() {
        let text = format!("00-{TRACE}-00f067aa0ba902b7-01");
        let context = TraceContext::read(&text).expect("a cause");
        assert_eq!(context.span, [0, 0xf0, 0x67, 0xaa, 0x0b, 0xa9, 0x02, 0xb7]);
        assert_eq!(context.header(), text);
    }

    #[test]
    fn invalid_trace_context_is_ignored() {
        for wrong in [
            String::new(),
            format!("00-{TRACE}-00f067aa0ba902b7"),
            format!("00-{TRACE}-00f067aa0ba902b7-01-more"),
            format!("ff-{TRACE}-00f067aa0ba902b7-01"),
            format!("00-{}-00f067aa0ba902b7-01", "0".repeat(32)),
            format!("00-{TRACE}-0000000000000000-01"),
            format!("00-{}-00f067aa0ba902b7-01", TRACE.to_uppercase()),
            format!("00-{TRACE}ab-00f067aa0ba902b7-01"),
        ] {
            assert_eq!(SamplingDecision::read(&wrong), SamplingDecision::Nothing, "{wrong}");
        }
        let later = format!("cc-{TRACE}-00f067aa0ba902b7-01-what-will-be");
        assert!(matches!(SamplingDecision::read(&later), SamplingDecision::Of(_)));
        let unrecorded = format!("00-{TRACE}-00f067aa0ba902b7-00");
        assert_eq!(SamplingDecision::read(&unrecorded), SamplingDecision::Unrecorded);
    }
}
