//! Checks the links of the manual, and that its table of contents has every page.

use std::collections::BTreeSet;
use std::fs;
use std::path::{Path, PathBuf};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace").to_path_buf()
}

fn pages(folder: &Path, is_deep: bool) -> Vec<PathBuf> {
    let entries = fs::read_dir(folder).expect("a folder").flatten().map(|it| it.path());
    let found =
        entries.flat_map(|it| if is_deep && it.is_dir() { pages(&it, true) } else { vec![it] });
    found.filter(|it| it.extension().is_some_and(|it| it == "md")).collect()
}

/// The lines outside of code blocks.
fn prose(page: &Path) -> Vec<String> {
    let (text, mut is_code) = (fs::read_to_string(page).expect("a page"), false);
    let lines = text.lines().filter(|line| {
        is_code ^= line.starts_with("```");
        !is_code
    });
    lines.map(str::to_owned).collect()
}

/// The file and the anchor of each link within the project.
fn links(page: &Path) -> Vec<(PathBuf, String)> {
    let text = prose(page).join("\n");
    let targets = text.split("](").skip(1).filter_map(|it| it.split(')').next());
    let own = targets.filter(|it| !it.contains(':')).map(|target| {
        let (file, anchor) = target.split_once('#').unwrap_or((target, ""));
        let file = if file.is_empty() { page.to_owned() } else { page.with_file_name(file) };
        (file, anchor.to_owned())
    });
    own.collect()
}

/// As GitHub and mdBook derive them from the headings.
fn anchors(page: &Path) -> BTreeSet<String> {
    let headings = prose(page).into_iter().filter(|it| it.starts_with('#'));
    let slugs = headings.map(|heading| {
        let words = heading.trim_start_matches('#').trim().to_lowercase().replace(' ', "-");
        words.replace(|it: char| !it.is_alphanumeric() && !"-_".contains(it), "")
    });
    slugs.collect()
}

#[test]
fn every_link_leads_to_a_file_and_its_heading() {
    let all = [pages(&root().join("docs"), true), pages(&root(), false)].concat();
    let all =
        Vec::from_iter(all.iter().flat_map(|it| links(it).into_iter().map(move |to| (it, to))));
    assert!(all.len() > 500, "only {} links were found", all.len());
    let is_broken = |file: &Path, anchor: &String| {
        !file.exists() || !anchor.is_empty() && !anchors(file).contains(anchor)
    };
    let broken = Vec::from_iter(all.iter().filter(|(_, (file, anchor))| is_broken(file, anchor)));
    assert!(broken.is_empty(), "{broken:#?}");
}

#[test]
fn table_of_contents_has_every_page() {
    let docs = root().join("docs");
    let listed = BTreeSet::from_iter(links(&docs.join("SUMMARY.md")).into_iter().map(|it| it.0));
    let folders = ["guides", "concepts", "reference", "internals"];
    let all = folders.iter().flat_map(|it| pages(&docs.join(it), true));
    let missing = Vec::from_iter(all.filter(|it| !listed.contains(it)));
    assert!(missing.is_empty(), "docs/SUMMARY.md lacks {missing:#?}");
}
