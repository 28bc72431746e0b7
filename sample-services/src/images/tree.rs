//! Files of a layer, and the tar archive of them, which depends on nothing but their content.

use std::collections::BTreeMap;
use std::io;

use tar::{Builder, EntryType, Header};

/// Directories, files and links by path, without a leading slash. Sorted, so a directory comes
/// before what is in it.
#[derive(Clone, Debug, Default)]
pub struct Tree {
    entries: BTreeMap<String, TreeEntry>,
}

#[derive(Clone, Debug)]
enum TreeEntry {
    Directory { mode: u32 },
    File { mode: u32, content: Vec<u8> },
    Link { target: String },
}

impl Tree {
    /// Adds a directory, and those above it; one that is there keeps its mode.
    pub fn directory(&mut self, path: &str, mode: u32) {
        self.parents(path);
        self.entries.entry(clean(path)).or_insert(TreeEntry::Directory { mode });
    }

    pub fn file(&mut self, path: &str, mode: u32, content: impl Into<Vec<u8>>) {
        self.parents(path);
        self.entries.insert(clean(path), TreeEntry::File { mode, content: content.into() });
    }

    pub fn link(&mut self, path: &str, target: &str) {
        self.parents(path);
        self.entries.insert(clean(path), TreeEntry::Link { target: target.to_owned() });
    }

    /// Whether the path exists.
    pub fn has(&self, path: &str) -> bool {
        self.entries.contains_key(&clean(path))
    }

    /// The archive. Everything in it is root's and has the time 0.
    ///
    /// # Errors
    /// When a path does not fit into a tar header.
    pub fn archive(&self) -> io::Result<Vec<u8>> {
        let mut out = Builder::new(Vec::new());
        for (path, entry) in &self.entries {
            let mut header = Header::new_ustar();
            header.set_uid(0);
            header.set_gid(0);
            match entry {
                TreeEntry::Directory { mode } => {
                    header.set_entry_type(EntryType::Directory);
                    header.set_mode(*mode);
                    header.set_size(0);
                    out.append_data(&mut header, format!("{path}/"), io::empty())?;
                }
                TreeEntry::Link { target } => {
                    header.set_entry_type(EntryType::Symlink);
                    header.set_mode(0o777);
                    header.set_size(0);
                    out.append_link(&mut header, path, target)?;
                }
                TreeEntry::File { mode, content } => {
                    header.set_mode(*mode);
                    header.set_size(content.len() as u64);
                    out.append_data(&mut header, path, content.as_slice())?;
                }
            }
        }
        out.into_inner()
    }

    fn parents(&mut self, path: &str) {
        let path = clean(path);
        for (at, _) in path.match_indices('/') {
            let above = path[..at].to_owned();
            self.entries.entry(above).or_insert(TreeEntry::Directory { mode: 0o755 });
        }
    }
}

fn clean(path: &str) -> String {
    path.trim_matches('/').to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archive_depends_on_its_content_alone() {
        let mut one = Tree::default();
        one.file("bin/program", 0o755, b"abc");
        one.link("bin/other", "program");
        one.directory("tmp", 0o1777);
        let mut two = Tree::default();
        two.directory("/tmp/", 0o1777);
        two.link("/bin/other", "program");
        two.file("/bin/program", 0o755, b"abc");
        let archive = one.archive().expect("short paths");
        assert_eq!(archive, two.archive().expect("short paths"));
        let mut read = tar::Archive::new(archive.as_slice());
        let entries = read.entries().expect("an archive").map(|entry| {
            let entry = entry.expect("whole");
            let (path, header) = (entry.path().expect("a path"), entry.header());
            (path.display().to_string(), header.mode().expect("a mode"), entry.size())
        });
        let expected = [
            ("bin/", 0o755, 0),
            ("bin/other", 0o777, 0),
            ("bin/program", 0o755, 3),
            ("tmp/", 0o1777, 0),
        ];
        assert_eq!(entries.collect::<Vec<_>>(), expected.map(|(p, m, s)| (p.to_owned(), m, s)));
    }
}
