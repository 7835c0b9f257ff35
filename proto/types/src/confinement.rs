//! What a container asks of AppArmor and SELinux, and how its mounts are shared with the host.

use serde::{Deserialize, Serialize};

use crate::route::words;

/// The AppArmor profile of containers that name none.
pub const DEFAULT_PROFILE: &str = "cluster-default";
/// The name that turns AppArmor off for a container.
pub const UNCONFINED: &str = "unconfined";
/// The SELinux types that users choose in order to turn the confinement off.
const UNCONFINED_TYPES: [&str; 3] = ["container_runtime_t", "spc_t", "unconfined_t"];
const MAX_NAME_BYTES: usize = 255;

/// A container's options for AppArmor and SELinux. By default, it gets what its host has.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct ConfinementOptions {
    /// The AppArmor profile, or [`UNCONFINED`]. It is empty for the default profile.
    pub profile: String,
    /// Whether the container gets no SELinux label.
    pub is_label_disabled: bool,
    /// The SELinux user. This and the following parts of the label are empty by default.
    pub user: String,
    /// The SELinux role.
    pub role: String,
    /// The SELinux type of the processes.
    pub process_type: String,
    /// The SELinux type of the container's files.
    pub file_type: String,
    /// The SELinux level, such as `s0:c1,c2`.
    pub level: String,
}

impl ConfinementOptions {
    /// Returns whether no option is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Applies `apparmor=NAME`. Docker's default profile stands for ours.
    pub fn set_profile(&mut self, name: &str) {
        self.profile = if ["docker-default", DEFAULT_PROFILE].contains(&name) { String::new() } else { name.to_owned() };
    }

    /// Applies `label=OPTION`, and returns whether the option exists. An empty value restores a part's default.
    pub fn set_label(&mut self, option: &str) -> bool {
        let (part, value) = match option.split_once(':') {
            None if ["disable", "enable"].contains(&option) => {
                self.is_label_disabled = option == "disable";
                return true;
            }
            Some(("user", value)) => (&mut self.user, value),
            Some(("role", value)) => (&mut self.role, value),
            Some(("type", value)) => (&mut self.process_type, value),
            Some(("filetype", value)) => (&mut self.file_type, value),
            Some(("level", value)) => (&mut self.level, value),
            _ => return false,
        };
        value.clone_into(part);
        true
    }

    fn label_parts(&self) -> impl Iterator<Item = (&'static str, &str)> {
        let parts = [
            ("user", &self.user),
            ("role", &self.role),
            ("type", &self.process_type),
            ("filetype", &self.file_type),
            ("level", &self.level),
        ];
        parts.into_iter().filter(|(_, value)| !value.is_empty()).map(|(name, value)| (name, value.as_str()))
    }

    /// Returns the options in the form of `--security-opt`.
    pub fn texts(&self) -> impl Iterator<Item = String> {
        let profile = (!self.profile.is_empty()).then(|| format!("apparmor={}", self.profile));
        let disable = self.is_label_disabled.then(|| "label=disable".to_owned());
        profile.into_iter().chain(disable).chain(self.label_parts().map(|(name, value)| format!("label={name}:{value}")))
    }

    /// Returns whether the options name a part of the SELinux label.
    #[must_use]
    pub fn names_label(&self) -> bool {
        self.label_parts().next().is_some()
    }

    /// Returns whether the container must not run without AppArmor.
    #[must_use]
    pub fn requires_apparmor(&self) -> bool {
        !["", UNCONFINED].contains(&self.profile.as_str())
    }

    /// Returns whether the options turn SELinux off for the container.
    #[must_use]
    pub fn is_without_label(&self) -> bool {
        self.is_label_disabled || UNCONFINED_TYPES.contains(&self.process_type.as_str())
    }

    /// Returns whether the container must not run without SELinux.
    #[must_use]
    pub fn requires_selinux(&self) -> bool {
        !self.is_without_label() && [&self.process_type, &self.level].iter().any(|part| !part.is_empty())
    }

    /// Returns whether the container must not run on a host that ignores these options.
    #[must_use]
    pub fn is_required(&self) -> bool {
        self.requires_apparmor() || self.requires_selinux()
    }

    /// Checks the names, which become parts of commands to the kernel.
    ///
    /// # Errors
    /// Names the first invalid option.
    pub fn check(&self) -> Result<(), String> {
        for (name, value) in self.label_parts().chain([("apparmor", self.profile.as_str())]) {
            let signs = match name {
                "apparmor" => "_.-/+@",
                "level" => "_.-:,",
                _ => "_.-",
            };
            if value.len() > MAX_NAME_BYTES || !value.chars().all(|c| c.is_ascii_alphanumeric() || signs.contains(c)) {
                return Err(format!(
                    "the security option {name} may have at most {MAX_NAME_BYTES} letters, digits and characters of {signs}"
                ));
            }
        }
        Ok(())
    }
}

/// How a mount is shared with the host and with other containers.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct MountSharing {
    /// Which later mounts below the source of a bind mount are seen on the other side.
    pub propagation: Propagation,
    /// The SELinux label that the files get.
    pub relabel: Option<Relabel>,
}

/// The propagation of a bind mount. As in Docker, each mode includes the submounts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Propagation {
    /// Later mounts are seen on neither side.
    #[default]
    Private,
    /// The container sees the host's later mounts.
    Slave,
    /// Another name for [`Self::Slave`].
    Rslave,
    /// Each side sees the other's later mounts.
    Shared,
    /// Another name for [`Self::Shared`].
    Rshared,
}

/// The SELinux label for the files of a mount.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Relabel {
    /// All containers may use them.
    Shared,
    /// Only the containers that mount them with this option may use them.
    Private,
}

words!(Propagation, "propagation": Private = "rprivate", Slave = "slave", Rslave = "rslave", Shared = "shared", Rshared = "rshared");
words!(Relabel, "SELinux option": Shared = "z", Private = "Z");

impl Propagation {
    /// Returns whether the container's mounts reach the host.
    #[must_use]
    pub fn is_shared(self) -> bool {
        matches!(self, Self::Shared | Self::Rshared)
    }
}

impl MountSharing {
    /// Returns whether no option is set.
    #[must_use]
    pub fn is_default(&self) -> bool {
        *self == Self::default()
    }

    /// Applies one of Docker's mount modes, such as `rslave` or `z`, and returns whether it is about sharing.
    pub fn set(&mut self, mode: &str) -> bool {
        match (if mode == "private" { Ok(Propagation::Private) } else { mode.parse() }, mode.parse()) {
            (Ok(propagation), _) => self.propagation = propagation,
            (_, Ok(relabel)) => self.relabel = Some(relabel),
            _ => return false,
        }
        true
    }

    /// Returns the modes that differ from the default.
    pub fn modes(self) -> impl Iterator<Item = &'static str> {
        (self.propagation != Propagation::Private).then(|| self.propagation.word()).into_iter().chain(self.relabel.map(Relabel::word))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{ContainerSpec, SecurityOption};

    fn options(texts: &[&str]) -> ConfinementOptions {
        let mut container = ContainerSpec::default();
        texts.iter().for_each(|text| SecurityOption::parse(text).unwrap().apply(&mut container));
        container.isolation.confinement
    }

    #[test]
    fn only_options_that_restrict_a_container_are_required() {
        for (texts, is_required) in [
            (&["apparmor=unconfined", "label=disable"][..], false),
            (&["apparmor=docker-default", "label=user:system_u"], false),
            (&["label=type:spc_t", "label=level:s0"], false),
            (&["label=type:web_t", "label=disable"], false),
            (&["apparmor=web"], true),
            (&["label=type:web_t"], true),
            (&["label:level:s0:c1,c2"], true),
        ] {
            assert_eq!(options(texts).is_required(), is_required, "{texts:?}");
        }
    }

    #[test]
    fn options_round_trip_and_can_be_reset() {
        let texts =
            ["apparmor=a", "label=disable", "label=user:u", "label=role:r", "label=type:t", "label=filetype:f", "label=level:s0:c1"];
        assert_eq!(options(&texts).texts().collect::<Vec<_>>(), texts);
        assert!(
            options(&["apparmor=a", "label=disable", "label=type:t", "apparmor=docker-default", "label=enable", "label=type:"])
                .is_default()
        );
    }

    #[test]
    fn a_name_cannot_add_mount_options_or_profiles() {
        assert_eq!(options(&["apparmor=/usr/sbin/nginx", "label=level:s0:c1,c2"]).check(), Ok(()));
        for wrong in ["apparmor=a//&b", "apparmor=a b", "label=type:a:s0", "label=level:s0\",upperdir=/", "label=user:a\n"] {
            assert!(options(&[wrong]).check().is_err(), "{wrong}");
        }
    }
}
