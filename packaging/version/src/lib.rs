//! The version and commit that a program is built from.
//!
//! This is a macro, to be used only in a `main.rs`, so that a new commit recompiles only that file.
//! A build script would also recompile the package's library and everything that depends on it.

use std::path::{Path, PathBuf};
use std::process::Command;

use proc_macro::TokenStream;

/// A constant string such as `0.2.0+1a2b3c4`, or `0.2.0` if git cannot name the commit.
#[proc_macro]
pub fn version(_: TokenStream) -> TokenStream {
    let mut version = env!("CARGO_PKG_VERSION").to_owned();
    let mut inputs = String::new();
    if let Some((commit, files)) = head() {
        version = format!("{version}+{commit}");
        // Cargo watches included files. Unused constants are not linked.
        inputs
            .extend(files.iter().map(|file| format!("const _: &[u8] = include_bytes!({file:?});")));
    }
    format!("{{ {inputs} {version:?} }}").parse().expect("a block")
}

/// The checked-out commit, and the files that change with it.
fn head() -> Option<(String, Vec<PathBuf>)> {
    let package = PathBuf::from(std::env::var_os("CARGO_MANIFEST_DIR")?);
    let root = package.ancestors().find(|folder| folder.join("Cargo.lock").is_file())?;
    let commit = rev_parse(root, &["--verify", "HEAD"])?.get(..7)?.to_owned();
    let branch = rev_parse(root, &["--symbolic-full-name", "HEAD"])?;
    // A packed branch has no file, but the reflog still grows.
    let files = ["HEAD", "logs/HEAD", &branch, "reftable/tables.list"]
        .into_iter()
        .filter_map(|name| Some(root.join(rev_parse(root, &["--git-path", name])?)))
        .filter(|file| file.is_file())
        .collect();
    Some((commit, files))
}

fn rev_parse(root: &Path, arguments: &[&str]) -> Option<String> {
    let mut git = Command::new("git");
    // Sources that were unpacked inside another repository must not get its commit.
    git.current_dir(root).env("GIT_CEILING_DIRECTORIES", root.parent().unwrap_or(root));
    let output = git.arg("rev-parse").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
