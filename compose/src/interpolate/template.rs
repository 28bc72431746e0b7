//! The interpolation syntax: `$X`, `${X:-default}`, `$$`.

/// Returns the value of a variable, when it is set.
pub type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// Nested defaults deeper than this are refused.
const MAX_DEPTH: usize = 16;

/// Characters that follow a dollar sign in a shell, as in `$(date)` and `$?`, or the end of a
/// pattern, as in `(a|b)$'`.
const KEPT: &str = "(?#@*!-'\")|/\\]";

/// The maximum number of errors reported for one value.
const MAX_ERRORS: usize = 20;

/// The longest text a value may grow to, in bytes.
const MAX_VALUE_BYTES: usize = 1024 * 1024;

/// The result of expanding a template.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Substituted {
    pub text: String,
    /// Variables that were used without a default and are not set, and at which byte.
    pub unset: Vec<(String, usize)>,
    /// Dollar signs of a shell, such as that of `$(date)`, which were kept: at which bytes.
    pub kept: Vec<usize>,
}

/// An error, and the byte of the template at which it is.
pub type Located = (usize, TemplateError);

/// Why a template cannot be filled in.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    #[error("`$` begins no variable")]
    Lone,
    #[error("`${{` is never closed")]
    Open,
    #[error("`{0}` is not the name of a variable")]
    Name(String),
    #[error("`{0}` is not a way to use a variable")]
    Operator(String),
    #[error("the variable `{name}` is required: {message}")]
    Required { name: String, message: String },
    #[error("defaults are nested more than {MAX_DEPTH} deep")]
    Deep,
    #[error("the value grows beyond {MAX_VALUE_BYTES} bytes")]
    Long,
}

impl TemplateError {
    /// The accepted syntax, or a suggested fix.
    #[must_use]
    pub fn help(&self) -> Option<String> {
        let help = match self {
            Self::Lone => "write `$$` for a dollar sign",
            Self::Open => "close it with `}`",
            Self::Name(_) => "letters, digits and `_`, not a digit first; `$$` for a dollar sign",
            Self::Operator(_) => {
                "one of ${X} ${X:-default} ${X-default} ${X:?message} ${X?message} \
                 ${X:+instead} ${X+instead}"
            }
            Self::Required { name, .. } => &format!("set {name} in the environment or in `.env`"),
            Self::Deep | Self::Long => return None,
        };
        Some(help.to_owned())
    }
}

/// Fills in the variables of `template`.
///
/// Defaults, messages and replacements may use variables themselves.
///
/// # Errors
/// Everything that is wrong with it, in the order of the text.
pub fn substitute(template: &str, lookup: Lookup<'_>) -> Result<Substituted, Vec<Located>> {
    substitute_at(template, lookup, 0)
}

fn substitute_at(
    template: &str,
    lookup: Lookup<'_>,
    depth: usize,
) -> Result<Substituted, Vec<Located>> {
    let mut expansion = Expansion { lookup, out: Substituted::default(), errors: Vec::new() };
    if let Err(error) = expansion.expand(template, 0, depth) {
        expansion.errors.push(error);
    }
    if expansion.errors.is_empty() { Ok(expansion.out) } else { Err(expansion.errors) }
}

struct Expansion<'a> {
    lookup: Lookup<'a>,
    out: Substituted,
    /// The recoverable ones. A returned error ends the expansion.
    errors: Vec<Located>,
}

impl Expansion<'_> {
    fn expand(&mut self, template: &str, base: usize, depth: usize) -> Result<(), Located> {
        if depth > MAX_DEPTH {
            return Err((base, TemplateError::Deep));
        }
        let mut rest = 0;
        while let Some(dollar) = template[rest..].find('$').map(|n| rest + n) {
            self.out.text.push_str(&template[rest..dollar]);
            let at = base + dollar;
            let after = &template[dollar + 1..];
            if after.starts_with('$') {
                self.out.text.push('$');
                rest = dollar + 2;
            } else if let Some(body) = after.strip_prefix('{') {
                let close = closing(body).ok_or((at, TemplateError::Open))?;
                self.braced(&body[..close], at, depth)?;
                rest = dollar + 2 + close + 1;
            } else {
                let len = name_len(after);
                match after.chars().next() {
                    _ if len > 0 => self.braced(&after[..len], at, depth)?,
                    // These are not variables; `docker compose` keeps them too.
                    Some(c) if KEPT.contains(c) || c.is_ascii_digit() => {
                        self.out.text.push('$');
                        self.out.kept.push(at);
                    }
                    _ => self.errors.push((at, TemplateError::Lone)),
                }
                rest = dollar + 1 + len;
            }
            if self.out.text.len() > MAX_VALUE_BYTES || self.errors.len() > MAX_ERRORS {
                return Err((at, TemplateError::Long));
            }
        }
        self.out.text.push_str(&template[rest..]);
        Ok(())
    }

    /// Handles the text between `${` and `}`, or a bare name; `at` is the offset of the `$`.
    fn braced(&mut self, body: &str, at: usize, depth: usize) -> Result<(), Located> {
        let (name, rest) = body.split_at(name_len(body));
        if name.is_empty() {
            self.errors.push((at, TemplateError::Name(body.to_owned())));
            return Ok(());
        }
        let strict = rest.starts_with(':');
        let length = rest.chars().take(if strict { 2 } else { 1 }).map(char::len_utf8).sum();
        let (operator, argument) = rest.split_at(length);
        match (operator, (self.lookup)(name).filter(|value| !strict || !value.is_empty())) {
            ("" | ":-" | "-" | ":?" | "?", Some(value)) => self.out.text.push_str(&value),
            ("", None) => self.out.unset.push((name.to_owned(), at)),
            (":-" | "-", None) | (":+" | "+", Some(_)) => {
                self.expand(argument, at + 2 + name.len() + length, depth + 1)?;
            }
            (":+" | "+", None) => {}
            (":?" | "?", None) => {
                // A message that is not a template itself is shown verbatim.
                let filled = substitute_at(argument, self.lookup, depth + 1);
                let message = filled.map_or_else(|_| argument.to_owned(), |it| it.text);
                let message = if message.is_empty() { "it is not set".to_owned() } else { message };
                self.errors.push((at, TemplateError::Required { name: name.to_owned(), message }));
            }
            _ if rest.starts_with(|c: char| c.is_alphanumeric() || c == ' ' || c == '.') => {
                self.errors.push((at, TemplateError::Name(body.to_owned())));
            }
            _ => self.errors.push((at, TemplateError::Operator(operator.to_owned()))),
        }
        Ok(())
    }
}

fn name_len(text: &str) -> usize {
    let bytes = text.as_bytes();
    if !bytes.first().is_some_and(|b| b.is_ascii_alphabetic() || *b == b'_') {
        return 0;
    }
    bytes.iter().take_while(|b| b.is_ascii_alphanumeric() || **b == b'_').count()
}

/// The place of the `}` that closes: braces inside are counted, so that `${X:-{{.Node.ID}}}` is one
/// template; where they do not match, only those of inner variables are.
fn closing(body: &str) -> Option<usize> {
    matching(body, |_| true).or_else(|| matching(body, |before| before == Some(b'$')))
}

fn matching(body: &str, opens: fn(Option<u8>) -> bool) -> Option<usize> {
    let bytes = body.as_bytes();
    let mut depth = 0_usize;
    let mut at = 0;
    while at < bytes.len() {
        match bytes[at] {
            b'$' if bytes.get(at + 1) == Some(&b'$') => at += 1,
            b'{' if opens(at.checked_sub(1).map(|n| bytes[n])) => depth += 1,
            b'}' if depth == 0 => return Some(at),
            b'}' => depth -= 1,
            _ => {}
        }
        at += 1;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn fill(template: &str, v: Option<&str>) -> Result<String, Located> {
        let lookup = |name: &str| match name {
            "V" => v.map(str::to_owned),
            "W" => Some("w".to_owned()),
            _ => None,
        };
        substitute(template, &lookup).map(|s| s.text).map_err(|mut errors| errors.remove(0))
    }

    #[test]
    fn every_form_gives_what_a_shell_gives() {
        for (template, unset, empty, set) in [
            ("$V", "", "", "val"),
            ("a${V}b", "ab", "ab", "avalb"),
            ("${V-d}", "d", "", "val"),
            ("${V:-d}", "d", "d", "val"),
            ("${V+d}", "", "d", "d"),
            ("${V:+d}", "", "", "d"),
            ("${V:-${W}}", "w", "w", "val"),
            ("${V:-${X:-y}z}", "yz", "yz", "val"),
            ("${V:-$W}", "w", "w", "val"),
            ("${V:-a:b}", "a:b", "a:b", "val"),
            ("${V:-$$}", "$", "$", "val"),
            ("$$V", "$V", "$V", "$V"),
            ("$$$V", "$", "$", "$val"),
            ("$${V}", "${V}", "${V}", "${V}"),
            ("${V:-{{.Node.ID}}}", "{{.Node.ID}}", "{{.Node.ID}}", "val"),
            ("${V:-a{b}", "a{b", "a{b", "val"),
        ] {
            let expected = [unset, empty, set];
            for (value, expected) in [None, Some(""), Some("val")].into_iter().zip(expected) {
                assert_eq!(fill(template, value).as_deref(), Ok(expected), "{template} {value:?}");
            }
        }
    }

    #[test]
    fn invalid_template_is_refused_with_position() {
        assert_eq!(fill("a$", None), Err((1, TemplateError::Lone)));
        assert_eq!(fill("ab${V", None), Err((2, TemplateError::Open)));
        assert!(matches!(fill("${1}", None), Err((0, TemplateError::Name(_)))));
        assert!(matches!(fill("${V%x}", None), Err((0, TemplateError::Operator(_)))));
        assert!(matches!(fill("$ 1", None), Err((0, TemplateError::Lone))));
        let all = substitute("a$ ${V:?v} ${1} ${W:?w} ${", &|_| None).expect_err("wrong");
        let places: Vec<usize> = all.iter().map(|(at, _)| *at).collect();
        assert_eq!(places, [1, 3, 11, 16, 24]);
    }

    #[test]
    fn the_dollar_signs_of_a_shell_are_kept_and_told_of() {
        let done = substitute("$(date) $? $@ $1", &|_| None).expect("kept");
        assert_eq!(done.text, "$(date) $? $@ $1");
        assert_eq!(done.kept, [0, 8, 11, 14]);
    }

    #[test]
    fn a_missing_required_variable_is_reported_with_its_message() {
        let (at, error) = fill("x${V:?set ${W}}", None).expect_err("required");
        assert_eq!(error.to_string(), "the variable `V` is required: set w");
        assert_eq!(at, 1);
        assert_eq!(fill("${V?e}", Some("")).as_deref(), Ok(""));
        assert!(fill("${V:?e}", Some("")).is_err());
    }

    #[test]
    fn nested_messages_do_not_overflow_the_stack() {
        let template = "${A:?".repeat(20_000) + &"}".repeat(20_000);
        assert_eq!(
            super::substitute(&template, &|_| None).map(drop).map_err(|it| it.len()),
            Err(1)
        );
    }
}
