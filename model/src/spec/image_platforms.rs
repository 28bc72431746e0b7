//! Keeps the platforms in a task's placement with the image that they were read from.

use super::{Mount, Platform, TaskSpec};

impl TaskSpec {
    /// Limits placement to the image's platforms, unless they are unknown or the user chose one.
    /// A task with data gets none: below level 3, excluding its node would start it empty elsewhere.
    pub fn set_image_platforms(&mut self, platforms: &[Platform]) {
        if !self.mounts().any(Mount::is_writable_data) {
            self.set_platforms(platforms);
        }
    }

    /// Forgets the platforms of an image that has been replaced.
    pub fn clear_image_platforms(&mut self) {
        if !self.has_chosen_platform()
            && let Some(placement) = &mut self.placement
        {
            placement.platforms.clear();
        }
    }

    fn set_platforms(&mut self, platforms: &[Platform]) {
        if !platforms.is_empty() && !self.has_chosen_platform() {
            self.placement.get_or_insert_default().platforms = platforms.to_vec();
        }
    }

    /// Takes the platforms of `deployed` if it has the same image, and returns whether it has.
    /// Having none is kept too: any change of the spec would run a job again.
    pub fn keep_image_platforms(&mut self, deployed: &TaskSpec) -> bool {
        let both = self.container_spec.as_ref().zip(deployed.container_spec.as_ref());
        let is_same = both.is_some_and(|(new, old)| new.image == old.image)
            && !deployed.has_chosen_platform();
        if is_same && let Some(placement) = &deployed.placement {
            self.set_platforms(&placement.platforms);
        }
        is_same
    }

    fn has_chosen_platform(&self) -> bool {
        let engine = self.container_spec.as_ref().and_then(|it| it.engine.as_ref());
        engine.is_some_and(|it| !it.platform.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn task(image: &str, chosen: &str, architectures: &[&str]) -> TaskSpec {
        let platforms: Vec<_> =
            architectures.iter().map(|it| json!({"Architecture": it})).collect();
        let container = json!({"Image": image, "Engine": {"Platform": chosen}});
        let spec = json!({"ContainerSpec": container, "Placement": {"Platforms": platforms}});
        serde_json::from_value(spec).expect("a spec")
    }

    #[test]
    fn unchanged_image_keeps_its_spec() {
        for deployed in [task("a", "", &[]), task("a", "", &["arm64"])] {
            let mut new = task("a", "", &[]);
            assert!(new.keep_image_platforms(&deployed));
            assert_eq!(new, deployed);
            assert!(!task("b", "", &[]).keep_image_platforms(&deployed));
        }
    }

    #[test]
    fn task_with_data_gets_no_platforms() {
        let mount = json!({"Type": "volume", "Source": "data", "Target": "/data"});
        let mut db: TaskSpec =
            serde_json::from_value(json!({"ContainerSpec": {"Mounts": [mount]}})).expect("a spec");
        db.set_image_platforms(&[Platform::default()]);
        assert_eq!(db.placement, None);
    }

    #[test]
    fn chosen_platform_is_neither_replaced_nor_inherited() {
        let chosen = task("a", "linux/amd64", &["amd64"]);
        let mut new = chosen.clone();
        new.set_image_platforms(&[Platform::default()]);
        assert_eq!(new, chosen);
        assert!(!task("a", "", &[]).keep_image_platforms(&chosen));
    }
}
