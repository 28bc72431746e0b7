//! Creates missing host directories that a task mounts.

use std::fs::{DirBuilder, Permissions, set_permissions, symlink_metadata};
use std::io::ErrorKind;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

/// The mode that an engine gives the directories it creates: accessible to any user.
const MODE: u32 = 0o755;

/// Creates the missing directories with their parents, and returns them. Existing paths are left
/// unchanged, even files.
///
/// # Errors
/// Names the directory that cannot be created, and why.
pub(super) fn make(wanted: &[String]) -> Result<Vec<String>, String> {
    let mut created = Vec::new();
    for path in wanted {
        let is_new = make_one(Path::new(path)).map_err(|e| {
            format!("cannot create the bind source {path}: {e}; create it on the host")
        })?;
        if is_new {
            created.push(path.clone());
        }
    }
    Ok(created)
}

/// Removes the directories if empty: no container was created, and the next task that uses them
/// must see them as new.
pub(super) fn take_back(created: &[String]) {
    for path in created {
        // A directory that has files is in use by now.
        let _ = std::fs::remove_dir(path);
    }
}

/// False when it was there.
fn make_one(path: &Path) -> std::io::Result<bool> {
    let missing: Vec<&Path> =
        path.ancestors().take_while(|path| symlink_metadata(path).is_err()).collect();
    let mut is_new = false;
    for path in missing.iter().rev() {
        match DirBuilder::new().create(path) {
            Ok(()) => {
                set_permissions(path, Permissions::from_mode(MODE))?;
                is_new = true;
            }
            // Another task has just created it.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => is_new = false,
            Err(error) => return Err(error),
        }
    }
    Ok(is_new)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn missing_directories_are_made_and_named_and_what_is_there_stays() {
        let home = tempfile::tempdir().expect("a directory");
        let path = |name: &str| home.path().join(name).display().to_string();
        std::fs::write(path("site.conf"), "x").expect("a file");
        let wanted = [path("shop/data"), path("site.conf")];
        assert_eq!(make(&wanted), Ok(vec![path("shop/data")]));
        for created in ["shop", "shop/data"] {
            let mode = std::fs::metadata(path(created)).expect("made").permissions().mode();
            assert_eq!(mode & 0o777, MODE, "{created}");
        }
        assert_eq!(make(&wanted), Ok(Vec::new()), "the second time they are there");
        take_back(&wanted);
        assert_eq!(make(&wanted), Ok(vec![path("shop/data")]));
        assert_eq!(std::fs::read_to_string(path("site.conf")).expect("a file"), "x");
        let below_a_file = make(&[path("site.conf/data")]).expect_err("no directory can be there");
        assert!(below_a_file.contains("site.conf/data"), "{below_a_file}");
    }
}
