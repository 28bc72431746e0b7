//! The client is built for macOS and Windows too: Unix-only and Linux-only code is behind a `cfg`.

use std::fs;
use std::path::{Path, PathBuf};

/// The client and its dependencies on every platform.
const PORTABLE: &[&str] =
    &["cli/src", "cli/output/src", "transport/src", "model/src", "compose/src"];

const GATES: &[&str] = &["#[cfg(unix)]", "#[cfg(target_os = \"linux\")]"];

/// APIs that Windows lacks.
const UNIX_ONLY: &[&str] = &[
    "nix::",
    "libc::",
    "std::os::unix",
    "std::os::fd",
    "std::os::linux",
    "signal::unix",
    "UnixStream",
    "UnixListener",
    "\"/dev/",
];

/// The lines that every system compiles, with their numbers. Relies on rustfmt: an item behind a gate
/// ends at the gate's own depth.
fn compiled_everywhere(text: &str) -> Vec<(usize, &str)> {
    let depth = |line: &str| line.len() - line.trim_start().len();
    let (mut lines, mut gate) = (Vec::new(), None);
    for (number, line) in text.lines().take_while(|line| *line != "#[cfg(test)]").enumerate() {
        let code = line.trim();
        if GATES.contains(&code) {
            gate = Some(depth(line));
        } else if let Some(gated) = gate {
            let ends = code.starts_with('}') || code.ends_with([';', ',']);
            gate = (depth(line) != gated || !ends).then_some(gated);
        } else {
            lines.push((number + 1, line));
        }
    }
    lines
}

/// Files of a module that every system compiles, the module's own first.
fn files(file: PathBuf, found: &mut Vec<(PathBuf, String)>) {
    let text = fs::read_to_string(&file).unwrap_or_else(|e| panic!("{}: {e}", file.display()));
    let is_root = file.ends_with("lib.rs") || file.ends_with("main.rs") || file.ends_with("mod.rs");
    let folder = if is_root { file.with_file_name("") } else { file.with_extension("") };
    let modules = compiled_everywhere(&text).into_iter().filter_map(|(_, line)| {
        let name = line.split_once("mod ")?.1.strip_suffix(';')?;
        let beside = [format!("{name}.rs"), format!("{name}/mod.rs")];
        beside.iter().map(|file| folder.join(file)).find(|file| file.exists())
    });
    let modules: Vec<PathBuf> = modules.collect();
    found.push((file, text));
    for module in modules {
        // Windows has its own.
        if !module.ends_with("windows.rs") {
            files(module, found);
        }
    }
}

#[test]
fn the_client_uses_nothing_that_only_unix_has_unless_it_is_gated() {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).parent().expect("the workspace");
    let mut found = Vec::new();
    for folder in PORTABLE {
        files(root.join(folder).join("lib.rs"), &mut found);
    }
    files(root.join("cli/src/main.rs"), &mut found);
    let names = |name: &str| found.iter().any(|(path, _)| path.ends_with(name));
    assert!(names("commands/exec.rs") && names("output/src/template.rs"), "files are missing");
    assert!(!names("terminal/unix.rs") && !names("doctor/mtu.rs"), "gated modules are left out");
    let mut wrong = Vec::new();
    for (path, text) in &found {
        for (number, line) in compiled_everywhere(text) {
            let code = line.split("//").next().unwrap_or("");
            // The model does no I/O: its paths are those of nodes.
            let is_opened =
                |word: &str| !word.contains('/') || !path.starts_with(root.join("model"));
            for word in UNIX_ONLY.iter().filter(|word| code.contains(**word) && is_opened(word)) {
                wrong.push(format!("{}:{number}: {word} needs #[cfg(unix)]", path.display()));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
}

#[test]
fn scan_skips_only_cfg_gated_code() {
    let text = "use a;\n#[cfg(unix)]\nuse b;\nfn c() {\n    #[cfg(target_os = \"linux\")]\n    if d {\n        \
                e();\n    }\n    f();\n}\n#[cfg(unix)]\nmod g;\nmod h;\n#[cfg(test)]\nmod tests {}\n";
    let left: Vec<&str> = compiled_everywhere(text).iter().map(|(_, line)| line.trim()).collect();
    assert_eq!(left, ["use a;", "fn c() {", "f();", "}", "mod h;"]);
}
