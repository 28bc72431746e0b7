//! Repairs input that other YAML parsers accept but the underlying parser rejects.
//!
//! libyaml, and with it the docker CLI, lets quoted strings and `[…]`, `{…}` continue at any
//! indent, and `#` follow a quote directly. Neither changes what the text means, so spaces are
//! inserted and the text is read again. Offsets are mapped back to the original.

use crate::source::to_u32;

/// Bytes that may be put in: quoted strings of many hundred badly indented lines are not repaired.
const MAX_BYTES: usize = 256 * 1024;

/// Wider than any indent that the parser could require (see `DEEPEST`).
const PAD: usize = 220;

/// The text with spaces inserted.
pub(super) struct RepairedText {
    pub text: String,
    /// The sorted offsets of the inserted spaces.
    inserted: Vec<Inserted>,
    bytes: usize,
}

/// Blanks that were put in: at which byte of the repaired text, how many, and how many before them.
#[derive(Clone, Copy)]
struct Inserted {
    at: usize,
    count: usize,
    before: usize,
}

impl RepairedText {
    pub(super) fn new(text: &str) -> RepairedText {
        RepairedText { text: text.to_owned(), inserted: Vec::new(), bytes: 0 }
    }

    /// Tries to repair the parser error at byte `at`. Returns false if it cannot.
    pub(super) fn repair(&mut self, complaint: &str, at: usize) -> bool {
        match complaint {
            "comments must be separated from other tokens by whitespace" => {
                self.insert(&[at], 1);
                true
            }
            "invalid indentation in quoted scalar" | "tab cannot be used as indentation" => {
                self.pad_quoted(at)
            }
            "invalid indentation" | "invalid indentation in flow construct" => self.pad_flow(at),
            _ => false,
        }
    }

    /// Maps byte `at` of the repaired text to its offset in the original.
    pub(super) fn original(&self, at: u32) -> u32 {
        let at = at as usize;
        let shift = match self.inserted.partition_point(|one| one.at < at) {
            0 => 0,
            next => {
                let last = self.inserted[next - 1];
                last.before + last.count.min(at - last.at)
            }
        };
        to_u32(at - shift)
    }

    /// Indents the continuation lines of the quoted string at or around `at`.
    fn pad_quoted(&mut self, at: usize) -> bool {
        let bytes = self.text.as_bytes();
        let mut start = at;
        if !matches!(bytes.get(start), Some(b'"' | b'\'')) {
            let Some(found) = self.text[..at].rfind(['"', '\'']) else { return false };
            start = found;
        }
        let quote = bytes[start];
        let mut breaks = Vec::new();
        let mut i = start + 1;
        while i < bytes.len() {
            match bytes[i] {
                b'\\' if quote == b'"' => i += 1,
                b'\'' if quote == b'\'' && bytes.get(i + 1) == Some(&b'\'') => i += 1,
                b if b == quote => break,
                b'\n' => breaks.push(i + 1),
                _ => {}
            }
            if breaks.len() * PAD > MAX_BYTES {
                return false;
            }
            // An escaped line break still counts as one.
            if bytes.get(i) == Some(&b'\n') && breaks.last() != Some(&(i + 1)) {
                breaks.push(i + 1);
            }
            i += 1;
        }
        self.pad_lines(&breaks)
    }

    /// Widens the indent of the line of `at`, or of the next one, inside brackets.
    fn pad_flow(&mut self, at: usize) -> bool {
        let line = self.text[..at].rfind('\n').map_or(0, |n| n + 1);
        if self.text[line..at].trim().is_empty() && self.pad_lines(&[line]) {
            return true;
        }
        self.text[at..].find('\n').is_some_and(|next| self.pad_lines(&[at + next + 1]))
    }

    /// Puts [`PAD`] blanks at the start of each of these lines, which are in order; tabs that they begin
    /// with become blanks. False when all of them had it done already.
    fn pad_lines(&mut self, lines: &[usize]) -> bool {
        let mut places = Vec::new();
        for &line in lines {
            let rest = &self.text[line..];
            let blanks = rest.len() - rest.trim_start_matches([' ', '\t']).len();
            if blanks >= PAD || self.bytes + places.len() * PAD > MAX_BYTES {
                continue;
            }
            if rest[..blanks].contains('\t') {
                self.text.replace_range(line..line + blanks, &" ".repeat(blanks));
            }
            places.push(line);
        }
        self.insert(&places, PAD);
        !places.is_empty()
    }

    /// Inserts spaces at these sorted offsets in one pass, to copy the text only once.
    fn insert(&mut self, places: &[usize], count: usize) {
        self.bytes += count * places.len();
        let mut text = String::with_capacity(self.text.len() + count * places.len());
        let mut all: Vec<Inserted> = Vec::with_capacity(self.inserted.len() + places.len());
        let mut old = self.inserted.iter().peekable();
        let mut taken = 0;
        for (done, &place) in places.iter().enumerate() {
            while let Some(one) = old.next_if(|one| one.at < place) {
                all.push(Inserted { at: one.at + done * count, ..*one });
            }
            text.push_str(&self.text[taken..place]);
            taken = place;
            all.push(Inserted { at: place + done * count, count, before: 0 });
            text.extend(std::iter::repeat_n(' ', count));
        }
        text.push_str(&self.text[taken..]);
        all.extend(old.map(|one| Inserted { at: one.at + places.len() * count, ..*one }));
        let mut before = 0;
        for one in &mut all {
            one.before = before;
            before += one.count;
        }
        (self.text, self.inserted) = (text, all);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_counted_back_over_everything_that_was_put_in() {
        let given = "ab\ncd\nef\ngh";
        let mut repaired = RepairedText::new(given);
        for (places, count) in [(&[3, 6][..], 4), (&[1, 8], 2), (&[0], 1), (&[5], 3)] {
            repaired.insert(places, count);
            let letters = repaired.text.char_indices().filter(|(_, c)| *c != ' ');
            for ((at, letter), expected) in letters.zip(given.chars()) {
                assert_eq!(letter, expected);
                let place = repaired.original(to_u32(at)) as usize;
                assert_eq!(given[place..].chars().next(), Some(letter), "{:?}", repaired.text);
            }
        }
        assert_eq!(repaired.text.len(), given.len() + 16);
    }
}
