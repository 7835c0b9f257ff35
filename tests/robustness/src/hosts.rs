//! The hosts of one run: their disks, and the commands that the operator types on them.

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use cluster_lab::bucket::S3;
use cluster_lab::{CommandOutput, Lab, binary};
use nix::sched::{CloneFlags, setns};
use serde_json::Value;

use crate::faults::Fault;

pub(crate) type Host = &'static str;

/// Three hosts form the cluster, and the others replace them after a disaster.
pub(crate) const ALL: [Host; 6] = ["h1", "h2", "h3", "h4", "h5", "h6"];
/// The size of each disk, which is a sparse file.
const DISK_BYTES: u64 = 8 << 30;

pub(crate) struct Hosts {
    pub(crate) lab: Lab,
    /// The hosts of the cluster that clients and the operator use.
    pub(crate) members: Vec<Host>,
    /// The members that should be managers.
    pub(crate) managers: Vec<Host>,
    /// The hosts that have power.
    powered: Vec<Host>,
    /// The current fault, and the host that it affects.
    pub(crate) fault: Option<(Fault, Host)>,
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
            fault: None,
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

    /// Boots the members, and forms a cluster that has the image `web`.
    pub(crate) fn form(&mut self) {
        let (members, managers) = (self.members.clone(), self.managers.clone());
        members.iter().for_each(|host| self.power_on(host));
        self.lab.form(&managers, &members[managers.len()..]);
        self.lab.import(managers[0]);
        assert!(self.run(managers[0], "cluster update --node-timeout 6s"), "the node timeout cannot be set");
    }

    /// Returns a manager that the operator can use.
    pub(crate) fn manager(&self) -> Host {
        self.managers.iter().find(|host| self.is_powered(host) && !self.is_faulty(host)).unwrap_or(&self.managers[0])
    }

    pub(crate) fn member(&self, name: &str) -> Option<Host> {
        self.members.iter().copied().find(|host| *host == name)
    }

    pub(crate) fn nodes(&self) -> Vec<Value> {
        self.list(self.manager(), "node ls").unwrap_or_default()
    }

    pub(crate) fn leader(&self) -> Option<Host> {
        self.member(&text(self.nodes().iter().find(|node| node["ManagerStatus"] == "Leader")?, "Hostname"))
    }

    /// Returns whether all members without a fault are listed as ready.
    pub(crate) fn are_ready(&self) -> bool {
        let nodes = self.nodes();
        let is_ready = |host: &Host| nodes.iter().any(|node| node["Hostname"] == *host && node["Status"] == "Ready");
        self.members.iter().all(|host| is_ready(host) || self.is_faulty(host))
    }

    /// Ends all drains, and returns whether there was one.
    pub(crate) fn activate_nodes(&mut self) -> bool {
        let drained = Vec::from_iter(self.nodes().into_iter().filter(|node| node["Availability"] != "Active"));
        for node in &drained {
            self.run(self.manager(), &format!("cluster node update --availability active {}", text(node, "ID")));
        }
        !drained.is_empty()
    }

    /// Returns the file with the ID of a host's first process.
    pub(crate) fn pid_file(&self, host: Host) -> PathBuf {
        self.lab.directory().join(host).join("pid")
    }

    fn is_powered(&self, host: Host) -> bool {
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
        self.note(host, line, &output);
        self.killed.extend((output.code == 124).then(|| line.to_owned()));
        output.code == 0
    }

    /// Adds a command line to the transcript, with its warnings and its last lines.
    pub(crate) fn note(&mut self, host: Host, line: &str, output: &CommandOutput) {
        let lines: Vec<&str> = output.err.lines().collect();
        let is_notable = |(index, line): &(usize, &&str)| line.starts_with("warning") || index + 2 >= lines.len();
        self.transcript.push(format!("{host}$ {line}    # exit code {}", output.code));
        self.transcript.extend(lines.iter().enumerate().filter(is_notable).map(|(_, line)| format!("    {line}")));
    }
}

impl Drop for Hosts {
    fn drop(&mut self) {
        for host in ALL {
            let _ = Command::new("umount").arg("--lazy").arg(self.lab.disk(host)).status();
        }
    }
}

/// Moves the calling thread into the network namespace of a host.
pub(crate) fn enter_network(pid_file: &Path) -> Option<()> {
    let pid = fs::read_to_string(pid_file).ok()?;
    setns(File::open(format!("/proc/{}/ns/net", pid.trim())).ok()?, CloneFlags::CLONE_NEWNET).ok()
}

pub(crate) fn text(object: &Value, key: &str) -> String {
    object[key].as_str().unwrap_or_default().to_owned()
}

#[expect(clippy::disallowed_methods, reason = "this program has no async runtime")]
pub(crate) fn pause(duration: Duration) {
    std::thread::sleep(duration);
}

fn must(command: &mut Command) {
    assert!(command.status().is_ok_and(|status| status.success()), "{command:?} failed");
}
