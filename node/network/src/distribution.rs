//! Suggests the commands that install a missing requirement on this host's Linux distribution.

/// How to install each requirement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Fixes {
    pub(crate) nftables: &'static str,
    /// The command that installs a kernel with all its modules.
    pub(crate) kernel: &'static str,
}

const UNKNOWN: Fixes = Fixes {
    nftables: "install the package nftables",
    kernel: "install the distribution's standard kernel with all its modules, and reboot",
};

/// Returns the installation commands for this host.
pub(crate) fn fixes() -> Fixes {
    let os_release = ["/etc/os-release", "/usr/lib/os-release"].into_iter().find_map(|path| std::fs::read_to_string(path).ok());
    fixes_for(&os_release.unwrap_or_default())
}

/// Returns the installation commands for the distribution in an os-release file. It tries `ID`
/// first, and then the parent distributions in `ID_LIKE`, which lists the closest first.
fn fixes_for(os_release: &str) -> Fixes {
    let values = ["ID=", "ID_LIKE="].into_iter().filter_map(|key| os_release.lines().find_map(|line| line.strip_prefix(key)));
    values.flat_map(|value| value.trim_matches(['"', '\'']).split_whitespace()).find_map(known).unwrap_or(UNKNOWN)
}

fn known(id: &str) -> Option<Fixes> {
    let (nftables, kernel) = match id {
        "debian" => ("apt-get install nftables", "apt-get install linux-image-$(dpkg --print-architecture) && reboot"),
        "ubuntu" => ("apt-get install nftables", "apt-get install linux-image-generic && reboot"),
        "fedora" | "rhel" => ("dnf install nftables", "dnf install kernel kernel-modules-extra && reboot"),
        "suse" => ("zypper install nftables", "zypper install kernel-default && reboot"),
        "arch" => ("pacman -S nftables", "pacman -S linux && reboot"),
        _ => return None,
    };
    Some(Fixes { nftables, kernel })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_derived_distribution_gets_the_commands_of_its_closest_known_parent() {
        assert!(fixes_for("VERSION_ID=\"12\"\nID=debian").kernel.contains("linux-image-$("));
        assert!(fixes_for("ID_LIKE=debian\nID=ubuntu").kernel.contains("linux-image-generic"));
        assert_eq!(fixes_for("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"").nftables, "dnf install nftables");
        assert_eq!([fixes_for("ID=nixos"), fixes_for("")], [UNKNOWN; 2]);
    }
}
