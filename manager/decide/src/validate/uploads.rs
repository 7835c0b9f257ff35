//! Validates the descriptions of uploaded local files.

use cluster_types::{ContainerSpec, ImageRef};

use super::Problems;
use super::syntax::Quoted;

pub(super) fn check(problems: &mut Problems, container: &ContainerSpec) {
    for (target, upload) in container.uploads() {
        problems.within(&format!("uploads[{}]", Quoted(target)), |problems| {
            if let Some(Err(error)) = (!upload.image.is_empty()).then(|| upload.image.parse::<ImageRef>()) {
                problems.add("image", error.to_string());
            }
            if upload.baseline_chunks as usize > container.values.iter().filter(|value| value.target == *target).count() {
                problems.add("baseline_chunks", "exceeds the number of configs at this target");
            }
        });
    }
}
