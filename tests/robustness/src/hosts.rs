//! The hosts of one run: their disks, and the commands that the operator types on them.

use std::fs::{self, File};
use std::path::PathBuf;
use std::process::Command;

use cluster_lab::bucket::S3;
use cluster_lab::{CommandOutput, Lab, binary};
use serde_json::Value;

use crate::data::client::Entry;
use crate::data::database::{self, PORT};
use crate::data::model::Records;

pub(crate) type Host = &'static str;

/// Three hosts form the cluster, and the others replace them after a disaster.
pub(crate) const ALL: [Host; 6] = ["h1", "h2", "h3", "h4", "h5", "h6"];
/// The size of each disk, which is a sparse file.
const DISK_BYTES: u64 = 8 << 30;
/// The directory of the volumes, and its name while the disk that has it is missing.
pub(crate) const VOLUME_DIRECTORIES: [&str; 2] = ["volumes", "unmounted-volumes"];

pub(crate) struct Hosts {
    pub(crate) lab: Lab,
    /// The hosts of the cluster that clients and the operator use.
    pub(crate) members: Vec<Host>,
    /// The members that should be managers.
    pub(crate) managers: Vec<Host>,
    /// The hosts that have power.
    powered: Vec<Host>,
    /// The commands and their results, for the report of a failure.
    pub(crate) transcript: Vec<String>,
    /// The command lines that did not end by themselves.
    pub(crate) killed: Vec<String>,
}

impl Hosts {
    /// Returns hosts that have no power, and a disk of their own each.
    pub(crate) fn new(managers: usize) -> Self {
        let lab = Lab::boot(&[&ALL[..], &[S3]].concat());
        let mut hosts = Self {
            lab,
            members: ALL[..3].into(),
            managers: ALL[..managers].into(),
            powered: ALL.into(),
            transcript: Vec::new(),
            killed: Vec::new(),
        };
        for host in ALL {
            hosts.power_off(host);
            let image = hosts.lab.disk(host).with_extension("ext4");
            File::create(&image).and_then(|file| file.set_len(DISK_BYTES)).expect("a disk image");
            must(Command::new("mkfs.ext4").args(["-q", "-m", "0", "-O", "^has_journal"]).arg(&image));
            must(Command::new("mount").args(["-o", "loop,noinit_itable"]).arg(&image).arg(hosts.lab.disk(host)));
            must(Command::new("chmod").arg("700").arg(hosts.lab.disk(host)));
        }
        hosts
    }

    pub(crate) fn is_powered(&self, host: Host) -> bool {
        self.powered.contains(&host)
    }

    pub(crate) fn power_off(&mut self, host: Host) {
        self.lab.power_off(host);
        self.powered.retain(|other| *other != host);
    }

    pub(crate) fn power_on(&mut self, host: Host) {
        self.lab.power_on(host);
        self.powered.push(host);
    }

    /// Cuts a host's power and erases its disk.
    pub(crate) fn destroy(&mut self, host: Host) {
        self.power_off(host);
        must(Command::new("find").arg(self.lab.disk(host)).args(["-mindepth", "1", "-delete"]));
    }

    pub(crate) fn filler(&self, host: Host) -> PathBuf {
        self.lab.disk(host).join("filler")
    }

    /// Reads a volume directly from a host's disk, which also works while the host is down.
    pub(crate) fn read_volume(&self, host: &str, name: &str) -> Records {
        let read = |parent: &&str| {
            let directory = self.lab.disk(host).join(parent).join(name);
            // A host that is down renames a replaced directory only when it returns.
            // The original is read first, because the rename can happen at any moment.
            let original = name.split_once("-replaced-").map(|(original, _)| database::read_volume(&directory.with_file_name(original)));
            original.filter(|_| !directory.exists()).unwrap_or_else(|| database::read_volume(&directory))
        };
        VOLUME_DIRECTORIES.iter().flat_map(read).collect()
    }

    pub(crate) fn read_disk(&self, host: Host) -> Records {
        self.read_directory(host, VOLUME_DIRECTORIES[0])
    }

    pub(crate) fn read_directory(&self, host: Host, name: &str) -> Records {
        let volumes = fs::read_dir(self.lab.disk(host).join(name)).into_iter().flatten().flatten();
        volumes.flat_map(|volume| database::read_volume(&volume.path())).collect()
    }

    pub(crate) fn entries(&self) -> Vec<Entry> {
        let entry = |host: &Host| Entry {
            pid_file: self.lab.directory().join(host).join("pid"),
            address: format!("{}:{PORT}", self.lab.ip(host)).parse().expect("the host's address"),
        };
        self.members.iter().map(entry).collect()
    }

    /// Runs a command line in the project's directory, without noting it in the transcript.
    pub(crate) fn query(&self, host: Host, seconds: u32, line: &str) -> CommandOutput {
        let functions =
            format!("cluster() {{ timeout {seconds} '{}' \"$@\"; }}; docker() {{ timeout {seconds} docker \"$@\"; }}", binary().display());
        let variables = "CLUSTER_TIMEOUT=25s DOCKER_HOST=unix:///run/cluster/docker.sock AWS_ENDPOINT_URL=http://10.77.0.7:9000";
        let (lab, credentials) = (self.lab.directory().display(), self.lab.disk(S3).join("server/ready"));
        let credentials = if credentials.exists() { format!(". {};", credentials.display()) } else { String::new() };
        self.lab.shell(host, &format!("{functions}; {credentials} export {variables}; cd {lab}/app && {line}"))
    }

    /// Returns the JSON objects that a command prints, or `None` if it fails.
    pub(crate) fn list(&self, host: Host, words: &str) -> Option<Vec<Value>> {
        Some(self.query(host, 10, &format!("cluster {words} --format json"))).filter(|output| output.code == 0).map(|output| output.json())
    }

    /// Runs a command line and notes it in the transcript. Returns whether it succeeded.
    pub(crate) fn run(&mut self, host: Host, line: &str) -> bool {
        let output = self.query(host, 60, line);
        let lines: Vec<&str> = output.err.lines().collect();
        let is_notable = |(index, line): &(usize, &&str)| line.starts_with("warning") || index + 2 >= lines.len();
        self.transcript.push(format!("{host}$ {line}    # exit code {}", output.code));
        self.transcript.extend(lines.iter().enumerate().filter(is_notable).map(|(_, line)| format!("    {line}")));
        self.killed.extend((output.code == 124).then(|| line.to_owned()));
        output.code == 0
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in ALL {
            let _ = Command::new("umount").arg("--lazy").arg(self.lab.disk(host)).status();
        }
    }
}

fn must(command: &mut Command) {
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?} failed");
}
