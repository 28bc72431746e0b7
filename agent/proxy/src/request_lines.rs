//! Percent-encodes the characters that HTTP/1 clients leave bare in a request's target, such as those
//! of `?q={"a":1}`, and that hyper would refuse. Browsers encode the same ones.
//!
//! It follows the framing only to find the request lines; hyper alone judges the messages. At anything
//! unusual it leaves the rest of the connection as it is, so that no body is ever changed.

/// How much of a line is kept. More than any framing header that is understood here.
const MAX_LINE: usize = 64;

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Part {
    #[default]
    Path,
    Query,
    Headers,
    /// The bytes that are left of a body, or of a chunk with its line end.
    Content(u64),
    ChunkSize,
    Trailers,
    Opaque,
}

/// The position in a client's stream of requests.
#[derive(Default)]
pub(crate) struct RequestLines {
    part: Part,
    line: Vec<u8>,
    length: u64,
    is_chunked: bool,
}

impl RequestLines {
    /// For a connection that does not speak HTTP/1.
    pub fn none() -> RequestLines {
        RequestLines { part: Part::Opaque, ..RequestLines::default() }
    }

    /// Takes the next bytes of the stream. Returns what replaces them, if they need a change.
    pub fn encode(&mut self, bytes: &[u8]) -> Option<Vec<u8>> {
        let (mut encoded, mut copied, mut at) = (Vec::new(), 0, 0);
        while at < bytes.len() && self.part != Part::Opaque {
            let rest = &bytes[at..];
            if let Part::Content(left) = self.part {
                let skipped = left.min(rest.len() as u64);
                self.part = self.content(left - skipped);
                at += skipped as usize;
                continue;
            }
            let end = memchr::memchr(b'\n', rest);
            let text = &rest[..end.unwrap_or(rest.len())];
            for (index, byte) in (at..).zip(text) {
                match (self.part, byte) {
                    (Part::Path, b'?') => self.part = Part::Query,
                    (Part::Path, b'<' | b'>' | b'`') | (Part::Query, b'<' | b'>' | b'"') => {
                        encoded.extend(&bytes[copied..index]);
                        encoded.extend(format!("%{byte:02X}").bytes());
                        copied = index + 1;
                    }
                    (Part::Path | Part::Query, _) => {}
                    _ => break,
                }
            }
            self.line.extend(&text[..text.len().min(MAX_LINE - self.line.len())]);
            at += text.len() + 1;
            if end.is_some() {
                self.part = self.after_line().unwrap_or(Part::Opaque);
                self.line.clear();
            }
        }
        (copied > 0).then(|| [&encoded, &bytes[copied..]].concat())
    }

    fn content(&self, left: u64) -> Part {
        match left {
            1.. => Part::Content(left),
            0 if self.is_chunked => Part::ChunkSize,
            0 => Part::Path,
        }
    }

    /// `None` if it is not certain what follows.
    fn after_line(&mut self) -> Option<Part> {
        let is_empty = matches!(&self.line[..], b"" | b"\r");
        Some(match self.part {
            Part::Path | Part::Trailers if is_empty => Part::Path,
            Part::Path | Part::Query => {
                (self.length, self.is_chunked) = (0, false);
                Part::Headers
            }
            Part::Headers if is_empty && self.is_chunked => Part::ChunkSize,
            Part::Headers if is_empty => self.content(self.length),
            Part::Headers => {
                if let Some(value) = self.header(b"content-length:") {
                    self.length = self.number(value, 10)?;
                }
                self.is_chunked |= self.header(b"transfer-encoding:").is_some();
                self.header(b"upgrade:").is_none().then_some(Part::Headers)?
            }
            Part::ChunkSize => match self.number(&self.line, 16)? {
                0 => Part::Trailers,
                size => Part::Content(size.checked_add(2)?),
            },
            Part::Trailers | Part::Content(_) | Part::Opaque => self.part,
        })
    }

    fn header(&self, name: &[u8]) -> Option<&[u8]> {
        let (start, value) = self.line.split_at_checked(name.len())?;
        start.eq_ignore_ascii_case(name).then_some(value)
    }

    fn number(&self, text: &[u8], radix: u32) -> Option<u64> {
        let text = str::from_utf8(text.trim_ascii()).ok().filter(|_| self.line.len() < MAX_LINE)?;
        u64::from_str_radix(text, radix).ok()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BARE: &str = "GET /\"<`?\"<>` HTTP/1.1\r\nA: ?\"<\r\n\r\n";
    const ENCODED: &str = "GET /\"%3C%60?%22%3C%3E` HTTP/1.1\r\nA: ?\"<\r\n\r\n";

    #[test]
    fn only_targets_change_however_the_stream_is_split() {
        let (size, zeros) = (BARE.len(), "0".repeat(MAX_LINE));
        let chunked = "Transfer-Encoding: chunked\r\n";
        for (between, is_followed) in [
            ("\r\n\r\n".to_owned(), true),
            (format!("content-LENGTH: {size}\n\n{BARE}"), true),
            (format!("{chunked}\r\n{size:x}\r\n{BARE}\r\n0\r\nA: <\r\n\r\n"), true),
            (format!("{chunked}Content-Length: 1\r\n\r\n{size:x}\r\n{BARE}\r\n0\r\n\r\n"), true),
            (format!("{chunked}\r\n{size:x};a=b\r\n{BARE}\r\n0\r\n\r\n"), false),
            (format!("Content-Length: {zeros}{size}\r\n\r\n{BARE}"), false),
            ("Upgrade: websocket\r\n\r\n".to_owned(), false),
        ] {
            let stream = |first, last| format!("{first}PUT / HTTP/1.1\r\n{between}{last}");
            let sent = stream(BARE, BARE);
            let expected = stream(ENCODED, if is_followed { ENCODED } else { BARE });
            for size in 1..=sent.len() {
                let mut lines = RequestLines::default();
                let pieces = sent.as_bytes().chunks(size);
                let read = pieces.flat_map(|it| lines.encode(it).unwrap_or_else(|| it.to_vec()));
                assert_eq!(read.map(char::from).collect::<String>(), expected, "by {size}");
            }
        }
    }
}
