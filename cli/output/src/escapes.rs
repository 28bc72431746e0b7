//! Removes terminal escape sequences (ECMA-48) from text that containers may have written.

use std::iter::Peekable;
use std::str::Chars;

/// The text without anything that drives a terminal. Lines and tabs stay, and JSON keeps its value.
#[must_use]
pub fn strip_escapes(text: &str) -> String {
    let mut out = String::with_capacity(text.len());
    let mut rest = text.chars().peekable();
    while let Some(c) = rest.next() {
        match c {
            '\x1b' => skip_sequence(&mut rest),
            '\r' if rest.peek() != Some(&'\n') => out.push(' '),
            // Terminals ignore the separators, and templates may use them.
            '\n' | '\r' | '\t' | '\x1c'..='\x1f' => out.push(c),
            // JSON strings hold these unescaped.
            '\x7f'..='\u{9f}' => out.push_str(&format!("\\u{:04x}", u32::from(c))),
            c if c.is_control() => {}
            c => out.push(c),
        }
    }
    out
}

/// Skips what follows ESC. A sequence that was cut off ends with its line, so it hides no others.
fn skip_sequence(rest: &mut Peekable<Chars<'_>>) {
    if rest.next_if(|c| matches!(*c, ']' | 'P' | 'X' | '^' | '_')).is_some() {
        while rest.next_if(|c| !c.is_control()).is_some() {}
        return;
    }
    let parameters = if rest.next_if_eq(&'[').is_some() { ' '..='?' } else { ' '..='/' };
    while rest.next_if(|c| parameters.contains(c)).is_some() {}
    let _ = rest.next_if(char::is_ascii_graphic);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sequences_are_removed_whole() {
        for (text, clean) in [
            ("\x1b[2J\x1b[1;31mé\x1b[0m\tb\r\n", "é\tb\r\n"),
            ("a\x1b]0;title\x07b\x1b]52;c;eA==\x1b\\c", "abc"),
            ("a\x1b]0;cut off\nb\x1b[3\nc\x1b", "a\nb\nc"),
            ("\x1bc\x1b(0a\x08\rb\x1b\x1b[m[m", "a b[m"),
        ] {
            assert_eq!(strip_escapes(text), clean, "{text:?}");
        }
    }

    #[test]
    fn json_keeps_its_value() {
        let text = "\x1b[2J\u{9b}2J\x7f\r";
        let json = strip_escapes(&serde_json::to_string(text).expect("JSON"));
        assert!(!json.contains(char::is_control), "{json:?}");
        assert_eq!(serde_json::from_str::<String>(&json).expect("JSON"), text);
    }
}
