//! Creates a container's cgroup with its limits and device rules. The container monitor calls this
//! before it starts the container's process.
//!
//! The node's parent cgroup is created with the first container and removed with the last. Several
//! monitors may find it missing or partly configured at the same time, so each checks its own new
//! cgroup and completes the parent's setup as needed.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::path::Path;

use super::{Layout, ROOT, devices, parent, scope};
use crate::record::Record;
use crate::spec::{self, Rule};

/// The cgroup v2 controllers used for a container's limits and accounting.
const V2_CONTROLLERS: [&str; 5] = ["cpu", "cpuset", "io", "memory", "pids"];

impl Layout {
    /// Creates and configures the cgroup of a container. Returns the settings that were skipped
    /// because the host lacks them.
    pub(crate) fn create(&self, record: &Record) -> io::Result<Vec<String>> {
        let (group, more) = (&record.cgroup, record.config.tuning());
        let own_scope = parent::own_scope(group);
        own_scope.map_or(Ok(()), scope::enter)?;
        // Only systemd may create the scope's own cgroup.
        if scope::contains(group) && !scope::directory().is_dir() {
            return Err(io::Error::other(format!("systemd has stopped {}", scope::CGROUP)));
        }
        self.directories(group).iter().try_for_each(fs::create_dir_all)?;
        let rules = spec::device_rules(record);
        if let Some(directory) = self.unified(group) {
            let top = own_scope.or(scope::contains(group).then_some(scope::CGROUP)).unwrap_or_default();
            enable_controllers(&directory, Path::new(&format!("{ROOT}{top}")));
            devices::attach_filter(&directory, &rules)?;
        } else {
            self.directory("cpuset", group).map_or(Ok(()), |directory| init_cpuset(&directory))?;
            let directory =
                self.directory("devices", group).ok_or_else(|| io::Error::other("this host has no devices cgroup controller"))?;
            write_device_rules(&directory, &rules)?;
        }
        self.set_initial_limits(group, &record.config.spec.limits, &more)?;
        self.tune(group, &more.cgroup)
    }

    /// Returns whether the host has a controller.
    pub(crate) fn has_controller(&self, controller: &str) -> bool {
        match self {
            Self::Unified => controllers(Path::new(ROOT)).iter().any(|name| name == controller),
            Self::Split { .. } => self.hierarchy(controller).is_some(),
        }
    }
}

fn controllers(directory: &Path) -> Vec<String> {
    fs::read_to_string(directory.join("cgroup.controllers")).unwrap_or_default().split_whitespace().map(str::to_owned).collect()
}

/// Enables the missing controllers in every ancestor of the cgroup, up to `top`. Errors are ignored
/// here; a limit that needs a missing controller fails later.
fn enable_controllers(directory: &Path, top: &Path) {
    let has = controllers(directory);
    let above: Vec<&Path> = directory.ancestors().skip(1).take_while(|above| above.starts_with(top)).collect();
    for name in controllers(top).iter().filter(|name| V2_CONTROLLERS.contains(&name.as_str()) && !has.contains(name)) {
        for above in above.iter().rev() {
            let _ = fs::write(above.join("cgroup.subtree_control"), format!("+{name}"));
        }
    }
}

/// Copies the parent's CPUs and memory nodes, without which a v1 cpuset rejects processes. Later
/// child cgroups inherit them automatically.
fn init_cpuset(directory: &Path) -> io::Result<()> {
    let Some(parent) = directory.parent() else { return Ok(()) };
    if !fs::read_to_string(directory.join("cpuset.mems"))?.trim().is_empty() {
        return Ok(());
    }
    init_cpuset(parent)?;
    for file in ["cpuset.cpus", "cpuset.mems"] {
        fs::write(directory.join(file), fs::read(parent.join(file))?)?;
    }
    fs::write(directory.join("cgroup.clone_children"), "1")
}

/// Writes the v1 device rules. A new cgroup inherits its parent's access, so nothing is written
/// unless a rule denies access.
fn write_device_rules(directory: &Path, rules: &[Rule]) -> io::Result<()> {
    if rules.iter().all(|rule| rule.allow) {
        return Ok(());
    }
    let open = |file: &str| File::options().write(true).open(directory.join(file));
    let files = [open("devices.deny")?, open("devices.allow")?];
    rules.iter().try_for_each(|rule| (&files[usize::from(rule.allow)]).write_all(rule.to_string().as_bytes()))
}
