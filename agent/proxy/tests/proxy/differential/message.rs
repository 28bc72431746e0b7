//! HTTP/1 messages as the two ends read them, without the library that the proxy uses.

use std::collections::BTreeMap;
use std::io::{self, BufRead, Read as _};

/// Each proxy has its own way with these.
const OWN_HEADERS: [&str; 7] = [
    "connection",
    "content-length",
    "date",
    "server",
    "transfer-encoding",
    "x-real-ip",
    "x-request-id",
];

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Message {
    /// Method and target, or the status.
    pub start: String,
    /// By their names as they were spelt; repeated ones in their order.
    pub headers: BTreeMap<String, Vec<String>>,
    pub body: Vec<u8>,
}

fn line(stream: &mut impl BufRead) -> io::Result<String> {
    let mut bytes = Vec::new();
    if stream.read_until(b'\n', &mut bytes)? == 0 {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.trim_ascii_end().escape_ascii().to_string())
}

impl Message {
    pub fn request(stream: &mut impl BufRead) -> io::Result<Message> {
        let start = line(stream)?.trim_end_matches(" HTTP/1.1").to_owned();
        let mut message = Message::head(start, stream)?;
        message.read_body(stream, false)?;
        Ok(message)
    }

    /// Skips `100 Continue`.
    pub fn response(stream: &mut impl BufRead, is_head: bool) -> io::Result<Message> {
        let status = line(stream)?.split(' ').nth(1).unwrap_or("").to_owned();
        let mut message = Message::head(status, stream)?;
        match &*message.start {
            "100" => return Message::response(stream, is_head),
            "204" | "304" => {}
            _ if is_head => {}
            _ => message.read_body(stream, true)?,
        }
        Ok(message)
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers
            .iter()
            .find(|(it, _)| it.eq_ignore_ascii_case(name))?
            .1
            .first()
            .map(String::as_str)
    }

    /// Without what concerns one connection or one proxy.
    pub fn end_to_end(mut self) -> Message {
        self.headers.retain(|name, _| {
            let name = name.to_lowercase();
            !OWN_HEADERS.contains(&&*name) && !name.starts_with("x-forwarded-")
        });
        self
    }

    fn head(start: String, stream: &mut impl BufRead) -> io::Result<Message> {
        let mut message = Message { start, ..Message::default() };
        while let Some((name, value)) = line(stream)?.split_once(':') {
            // White space around a value is not part of it, and `line` has escaped the tab.
            let value = value.trim().trim_start_matches("\\t").to_owned();
            message.headers.entry(name.to_owned()).or_default().push(value);
        }
        Ok(message)
    }

    fn read_body(
        &mut self,
        stream: &mut impl BufRead,
        may_end_with_stream: bool,
    ) -> io::Result<()> {
        let number = |text: &str, radix| u64::from_str_radix(text, radix).map_err(io::Error::other);
        if self.header("transfer-encoding").is_some() {
            while let size @ 1.. = number(&line(stream)?, 16)? {
                stream.take(size).read_to_end(&mut self.body)?;
                line(stream)?;
            }
            while !line(stream)?.is_empty() {}
        } else if let Some(length) = self.header("content-length") {
            stream.take(number(length, 10)?).read_to_end(&mut self.body)?;
        } else if may_end_with_stream {
            stream.read_to_end(&mut self.body)?;
        }
        Ok(())
    }
}
