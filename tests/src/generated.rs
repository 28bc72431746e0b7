//! Documentation generated from the code: tests compare it, and rewrite it on request.
//!
//! Also included by tests of other crates, which know the flags of their own program.

use std::path::Path;

/// Holds the part `name` of `docs/PAGE` against the code's `text`. With `SWARMCTL_WRITE_DOCS` it is
/// written instead; `command` does that.
///
/// # Panics
/// When the page is old, or has no such part.
pub fn keep(page: &str, name: &str, text: &str, command: &str) {
    // Tests run in their crate's folder, some of which are nested deeper.
    let here = std::env::current_dir().expect("a folder");
    let docs = here.ancestors().map(|above| above.join("docs").join(page));
    let path = docs.into_iter().find(|path| path.exists()).unwrap_or_else(|| panic!("docs/{page}"));
    let (begin, end) = (format!("<!-- {name}: begin -->\n"), format!("<!-- {name}: end -->\n"));
    let old = read(&path);
    let (head, rest) = old.split_once(&begin).unwrap_or_else(|| panic!("{page} has no {begin}"));
    let (part, tail) = rest.split_once(&end).unwrap_or_else(|| panic!("{page} has no {end}"));
    if part != text && std::env::var_os("SWARMCTL_WRITE_DOCS").is_some() {
        std::fs::write(&path, format!("{head}{begin}{text}{end}{tail}")).expect("it is written");
        return;
    }
    assert_eq!(part, text, "docs/{page} is old: SWARMCTL_WRITE_DOCS=1 {command}");
}

fn read(path: &Path) -> String {
    std::fs::read_to_string(path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}
