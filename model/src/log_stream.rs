//! Splits an engine's container log stream into complete lines.
//!
//! An engine splits long lines into several messages and timestamps each on request; they are
//! rejoined here under the first timestamp. Without a terminal the bytes are framed:
//! `[stream, 0, 0, 0, length as u32 big-endian]` and the payload; with one they are plain.

/// One line, with its line end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// 1 for stdout, 2 for stderr.
    pub stream: u8,
    /// RFC 3339 with nine decimals, so that string order is chronological.
    pub time: String,
    pub text: Vec<u8>,
}

/// The length at which engines split a line.
const PART: usize = 16 << 10;
/// No timestamp is longer.
const MAX_TIME: usize = 40;
/// Longer frames are invalid.
const MAX_FRAME: usize = 16 << 20;

/// Longer lines are split, so that memory stays bounded.
const MAX_LINE: usize = 1 << 20;

/// An incremental log parser.
pub struct Splitter {
    framed: bool,
    bytes: Vec<u8>,
    /// The incomplete lines of stdout and stderr.
    open: [Option<LogLine>; 2],
}

/// The bytes are not a log.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("the engine's log has a frame of {length} bytes of stream {stream}")]
pub struct InvalidLog {
    stream: u8,
    length: usize,
}

impl Splitter {
    /// For a container without a terminal.
    pub fn framed() -> Splitter {
        Splitter { framed: true, bytes: Vec::new(), open: [None, None] }
    }

    /// For a container with a terminal: everything is stdout.
    pub fn plain() -> Splitter {
        Splitter { framed: false, bytes: Vec::new(), open: [None, None] }
    }

    /// Consumes bytes and returns the lines that they complete.
    pub fn push(&mut self, bytes: &[u8]) -> Result<Vec<LogLine>, InvalidLog> {
        self.bytes.extend_from_slice(bytes);
        let mut lines = Vec::new();
        if self.framed {
            self.take_frames(&mut lines)?;
        } else {
            self.take_plain(&mut lines);
        }
        Ok(lines)
    }

    /// Returns the incomplete lines at the end of the log.
    pub fn finish(mut self) -> Vec<LogLine> {
        let mut lines = Vec::new();
        if !self.framed && !self.bytes.is_empty() {
            let rest = std::mem::take(&mut self.bytes);
            self.message(1, &rest, &mut lines);
        }
        for mut line in self.open.into_iter().flatten() {
            line.text.push(b'\n');
            lines.push(line);
        }
        lines
    }

    fn take_frames(&mut self, lines: &mut Vec<LogLine>) -> Result<(), InvalidLog> {
        let bytes = std::mem::take(&mut self.bytes);
        let mut rest = bytes.as_slice();
        while let Some((header, body)) = rest.split_first_chunk::<8>() {
            let [stream, _, _, _, a, b, c, d] = *header;
            let length = usize::try_from(u32::from_be_bytes([a, b, c, d])).unwrap_or(usize::MAX);
            if stream > 3 || length > MAX_FRAME {
                return Err(InvalidLog { stream, length });
            }
            let Some((payload, next)) = body.split_at_checked(length) else { break };
            self.message(stream, payload, lines);
            rest = next;
        }
        self.bytes = rest.to_vec();
        Ok(())
    }

    fn take_plain(&mut self, lines: &mut Vec<LogLine>) {
        let bytes = std::mem::take(&mut self.bytes);
        let mut rest = bytes.as_slice();
        loop {
            // Nothing but its length marks the end of a part of a line.
            let time = rest.iter().take(MAX_TIME).position(|b| *b == b' ').map_or(0, |at| at + 1);
            let end = rest.iter().take(time + PART).position(|b| *b == b'\n');
            let Some((message, next)) = rest.split_at_checked(end.map_or(time + PART, |at| at + 1))
            else {
                break;
            };
            self.message(1, message, lines);
            rest = next;
        }
        self.bytes = rest.to_vec();
    }

    /// Handles one message: a timestamp and a line or part of one.
    fn message(&mut self, stream: u8, message: &[u8], lines: &mut Vec<LogLine>) {
        // Stream 3 carries the engine's own messages.
        let stream = if stream == 1 { 1 } else { 2 };
        let cut = message.iter().take(MAX_TIME).position(|b| *b == b' ');
        let (time, text) = match cut {
            Some(at) if is_time(&message[..at]) => (&message[..at], &message[at + 1..]),
            _ => (&[][..], message),
        };
        let open = &mut self.open[usize::from(stream == 2)];
        let line = open.get_or_insert_with(|| LogLine {
            stream,
            time: String::from_utf8_lossy(time).into_owned(),
            text: Vec::new(),
        });
        line.text.extend_from_slice(text);
        if line.text.len() >= MAX_LINE && !line.text.ends_with(b"\n") {
            line.text.push(b'\n');
        }
        if line.text.ends_with(b"\n") {
            lines.extend(open.take());
        }
    }
}

/// Whether it looks like `2026-11-21T09:53:03.916284200Z`.
fn is_time(text: &[u8]) -> bool {
    text.len() >= 20 && text.get(4) == Some(&b'-') && text.get(10) == Some(&b'T')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(stream: u8, payload: &str) -> Vec<u8> {
        let length = u32::try_from(payload.len()).expect("a short payload").to_be_bytes();
        [&[stream, 0, 0, 0], &length[..], payload.as_bytes()].concat()
    }

    fn line(stream: u8, time: &str, text: &str) -> LogLine {
        LogLine { stream, time: time.to_owned(), text: text.as_bytes().to_vec() }
    }

    const T1: &str = "2026-11-21T09:53:03.916284200Z";
    const T2: &str = "2026-11-21T09:53:04.000000000Z";

    #[test]
    fn frames_cut_anywhere_give_the_same_lines() {
        let bytes = [
            frame(1, &format!("{T1} out 1\n")),
            frame(2, &format!("{T1} err 1\n")),
            frame(1, &format!("{T2} \n")),
        ]
        .concat();
        let expected = vec![line(1, T1, "out 1\n"), line(2, T1, "err 1\n"), line(1, T2, "\n")];
        for cut in 0..bytes.len() {
            let mut splitter = Splitter::framed();
            let mut lines = splitter.push(&bytes[..cut]).expect("a log");
            lines.extend(splitter.push(&bytes[cut..]).expect("a log"));
            assert_eq!(lines, expected, "cut at {cut}");
            assert_eq!(splitter.finish(), Vec::new());
        }
    }

    #[test]
    fn a_terminal_that_never_ends_its_line_is_not_buffered_without_limit() {
        let lines = Splitter::plain().push(&vec![b'\r'; MAX_LINE + 1]).expect("a log");
        assert_eq!(lines.len(), 1);
    }

    #[test]
    fn the_parts_of_a_long_line_are_put_together() {
        let mut splitter = Splitter::framed();
        let bytes = [
            frame(1, &format!("{T1} first ")),
            frame(2, &format!("{T1} between\n")),
            frame(1, &format!("{T2} second\n")),
            frame(1, &format!("{T2} no end")),
        ]
        .concat();
        let lines = splitter.push(&bytes).expect("a log");
        assert_eq!(lines, vec![line(2, T1, "between\n"), line(1, T1, "first second\n")]);
        assert_eq!(splitter.finish(), vec![line(1, T2, "no end\n")]);
    }

    #[test]
    fn a_terminals_log_is_plain() {
        let mut splitter = Splitter::plain();
        let lines = splitter.push(format!("{T1} a\r\n{T2} b").as_bytes()).expect("a log");
        assert_eq!(lines, vec![line(1, T1, "a\r\n")]);
        assert_eq!(splitter.finish(), vec![line(1, T2, "b\n")]);
    }

    #[test]
    fn malformed_log_stream_is_refused() {
        assert!(Splitter::framed().push(b"HTTP/1.1 200 OK\r\n").is_err());
    }

    #[test]
    fn long_line_of_a_terminal_has_no_timestamps_inside() {
        let (time, part) = ("2030-01-02T03:04:05.000000006Z", "x".repeat(PART));
        let lines = Splitter::plain().push(format!("{time} {part}{time} end\n").as_bytes());
        assert!(lines.expect("a log")[0].text == format!("{part}end\n").as_bytes());
    }
}
