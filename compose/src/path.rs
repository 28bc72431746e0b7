//! Paths: of keys in a document, and of files in a project.

use std::fmt;

/// The path of a key, as a chain of borrowed steps; formatted only when a problem needs it.
#[derive(Clone, Copy)]
pub enum KeyPath<'a> {
    /// The document itself.
    Root,
    Key(&'a KeyPath<'a>, &'a str),
    Index(&'a KeyPath<'a>, usize),
}

impl KeyPath<'_> {
    /// The value of `key` below this.
    #[must_use]
    pub fn key<'b>(&'b self, key: &'b str) -> KeyPath<'b> {
        KeyPath::Key(self, key)
    }

    /// The list item `index`, from 0, below this.
    #[must_use]
    pub fn index(&self, index: usize) -> KeyPath<'_> {
        KeyPath::Index(self, index)
    }
}

impl fmt::Display for KeyPath<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            KeyPath::Root => Ok(()),
            KeyPath::Key(KeyPath::Root, key) => f.write_str(key),
            KeyPath::Key(parent, key) => write!(f, "{parent}.{key}"),
            KeyPath::Index(parent, index) => write!(f, "{parent}[{index}]"),
        }
    }
}

/// `path` below `base`, absolute, without `.`, `..` and double slashes. The parent of `/` is `/`.
#[must_use]
pub fn absolute(base: &str, path: &str) -> String {
    let joined = if path.starts_with('/') { path.to_owned() } else { format!("{base}/{path}") };
    let mut parts: Vec<&str> = Vec::new();
    for part in joined.split('/') {
        match part {
            "" | "." => {}
            ".." => {
                parts.pop();
            }
            _ => parts.push(part),
        }
    }
    format!("/{}", parts.join("/"))
}

/// The directory of a path.
#[must_use]
pub fn parent(path: &str) -> &str {
    match path.rfind('/') {
        Some(0) | None => "/",
        Some(at) => &path[..at],
    }
}

/// True for `C:\x`, `C:/x` and `\\server`: such a path is meant for a Windows node.
#[must_use]
pub fn is_windows(path: &str) -> bool {
    let has_drive = matches!(path.as_bytes(), [b'a'..=b'z' | b'A'..=b'Z', b':', b'\\' | b'/', ..]);
    has_drive || path.starts_with("\\\\")
}

/// Whether `path` is `directory` or below it.
pub(crate) fn contains(directory: &str, path: &str) -> bool {
    let rest = path.strip_prefix(directory.trim_end_matches('/'));
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a build context is a repository, an image or a service, and not a directory.
#[must_use]
pub fn is_remote_context(context: &str) -> bool {
    context.contains("://")
        || ["git@", "github.com/", "service:"].iter().any(|start| context.starts_with(start))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_paths_read_as_people_write_them() {
        let services = KeyPath::Root.key("services");
        let web = services.key("web");
        let ports = web.key("ports");
        assert_eq!(ports.index(2).to_string(), "services.web.ports[2]");
    }

    #[test]
    fn file_paths_become_absolute_and_stay_below_the_root() {
        assert_eq!(absolute("/p", "./a/../b"), "/p/b");
        assert_eq!(absolute("/p", "../../x"), "/x");
        assert_eq!(absolute("/p", "/x//y/"), "/x/y");
        assert_eq!(parent("/a/b"), "/a");
        assert_eq!(parent("/a"), "/");
    }
}
