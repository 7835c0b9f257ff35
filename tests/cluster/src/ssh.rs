//! Runs Debian's sshd on lab hosts, and provides an ssh client that is configured with their key.

use std::fs;
use std::os::unix::fs::{PermissionsExt as _, symlink};

use crate::Lab;
use crate::lab::{CommandOutput, binary, run};

impl Lab {
    /// Boots hosts that run sshd, have private system directories, and do not have `cluster`
    /// installed. An extra host, `admin`, can connect to them.
    #[must_use]
    pub fn bare(hosts: &[&str]) -> Self {
        let lab = Self::boot(&[&["admin"], hosts].concat());
        for host in hosts {
            let folder = format!("{}/{host}/own", lab.directory().display());
            let own = |of: &str| {
                let options = format!("lowerdir=/{of},upperdir={folder}/{of}/new,workdir={folder}/{of}/work");
                format!("mkdir -p {folder}/{of}/new {folder}/{of}/work && mount -t overlay overlay -o {options} /{of}")
            };
            let made = lab.shell(host, &format!("{} && {} && mount -t tmpfs tmpfs /var/log", own("usr"), own("etc")));
            assert_eq!(made.code, 0, "{made:?}");
        }
        lab.serve_ssh(hosts);
        lab
    }

    /// Starts sshd on the hosts. Sessions find `cluster` in their `PATH` even if it is not
    /// installed.
    pub fn serve_ssh(&self, hosts: &[&str]) {
        let folder = self.directory().join("ssh");
        let at = folder.display();
        if !folder.exists() {
            fs::create_dir(&folder).expect("a directory");
            run(std::process::Command::new("ssh-keygen").args(["-qt", "ed25519", "-N", "", "-f"]).arg(folder.join("key")));
            symlink(binary(), folder.join("cluster")).expect("a link");
            let quiet = "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR";
            fs::write(folder.join("ssh"), format!("#!/bin/sh\nexec /usr/bin/ssh -i {at}/key {quiet} \"$@\"\n")).expect("a script");
            fs::set_permissions(folder.join("ssh"), fs::Permissions::from_mode(0o755)).expect("an executable script");
        }
        let options =
            format!("-o AuthorizedKeysFile={at}/key.pub -o StrictModes=no -o UsePAM=no -o SetEnv=PATH=/usr/sbin:/usr/bin:/bin:{at}");
        for host in hosts {
            let serves =
                self.shell(host, &format!("mkdir -p /run/sshd && $(command -v sshd || echo /usr/sbin/sshd) -h {at}/key {options}"));
            assert_eq!(serves.code, 0, "{serves:?}");
        }
    }

    /// Runs `cluster` on a host, with an `ssh` that can log in to the other hosts.
    #[must_use]
    pub fn run_with_ssh(&self, host: &str, words: &str) -> CommandOutput {
        self.shell(host, &format!("PATH={}:$PATH {} {words}", self.directory().join("ssh").display(), binary().display()))
    }
}
