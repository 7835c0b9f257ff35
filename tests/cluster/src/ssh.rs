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
            let directory = format!("{}/{host}/own", lab.directory().display());
            let own = |of: &str| {
                let options = format!("lowerdir=/{of},upperdir={directory}/{of}/new,workdir={directory}/{of}/work");
                format!("mkdir -p {directory}/{of}/new {directory}/{of}/work && mount -t overlay overlay -o {options} /{of}")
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
        let directory = self.directory().join("ssh");
        let at = directory.display();
        if !directory.exists() {
            fs::create_dir(&directory).expect("a directory");
            run(std::process::Command::new("ssh-keygen").args(["-qt", "ed25519", "-N", "", "-f"]).arg(directory.join("key")));
            symlink(binary(), directory.join("cluster")).expect("a link");
            let quiet = "-o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR";
            fs::write(directory.join("ssh"), format!("#!/bin/sh\nexec /usr/bin/ssh -i {at}/key {quiet} \"$@\"\n")).expect("a script");
            fs::set_permissions(directory.join("ssh"), fs::Permissions::from_mode(0o755)).expect("an executable script");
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
