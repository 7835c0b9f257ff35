//! Volumes with a standby. A container appends consecutive numbers to a file in the volume, and then to a ledger outside
//! the cluster, which therefore shows each acknowledged write, each loss and each second writer.

#![expect(clippy::unwrap_used, reason = "a helper that cannot read its input has failed the test")]

mod conversions;
mod disasters;
mod disk_images;
mod fencing;
mod migrations;
mod takeovers;
mod upgrade;

use std::fs;
use std::time::Duration;

use cluster_lab::{Lab, Project};
use serde_json::Value;

const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
/// The longest wait that the leases cause.
const TAKEOVER: Duration = Duration::from_secs(20);

const WRITER: &str = r#"trap exit TERM
echo "$NODE start" >>/ledger/log
number=$(cat /data/log 2>/dev/null | wc -l)
while :; do
  number=$((number + 1))
  echo $number >>/data/log && sync /data/log && echo $number >>/extra/log && echo "$NODE $number" >>/ledger/log
  usleep 50000
done"#;

struct Shop {
    lab: Lab,
    project: Project,
    /// The manager that runs the commands.
    via: String,
}

/// One container's entries in the ledger.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Run {
    node: String,
    first: u64,
    last: u64,
}

impl Shop {
    /// Returns a cluster without the stack, or `None` if the kernel cannot run the test.
    fn new(managers: &[&str], workers: &[&str]) -> Option<Self> {
        Self::on(Lab::cluster(managers, workers), managers[0])
    }

    #[expect(clippy::print_stderr, reason = "`tests/run` reports the test as skipped")]
    fn on(lab: Lab, manager: &str) -> Option<Self> {
        if lab.shell(manager, "grep -qw btrfs /proc/filesystems && test -e /dev/loop-control").code != 0 {
            eprintln!("skipped: the kernel has no btrfs or no loop devices");
            return None;
        }
        let project = Project::new(&lab, "shop");
        project.write("ledger/log", "");
        project.write("ledger/writer", WRITER);
        Some(Self { lab, project, via: manager.to_owned() })
    }

    fn write_file(&self, standby: &str, constraint: &str) {
        let ledger = self.project.path().join("ledger").display().to_string();
        let text = format!(
            "services:
  db:
    image: web
    command: [sh, /ledger/writer]
    environment: {{NODE: '{{{{.Node.Hostname}}}}'}}
    volumes: ['data:/data', 'extra:/extra', '{ledger}:/ledger']
    deploy: {{placement: {{constraints: ['{constraint}']}}}}
volumes:
  data: {{x-standby: {standby}}}
  extra:
"
        );
        self.project.write("compose.yaml", &text);
    }

    /// Deploys the stack, and returns what the command has printed.
    fn deploy(&self, standby: &str, constraint: &str) -> String {
        self.write_file(standby, constraint);
        self.run("deploy")
    }

    #[track_caller]
    fn run(&self, arguments: &str) -> String {
        let answer = self.project.run_ok(&self.lab, &self.via, arguments);
        answer.out + &answer.err
    }

    /// Returns the output of a command that must fail.
    #[track_caller]
    fn refused(&self, arguments: &str) -> String {
        let answer = self.project.try_run(&self.lab, &self.via, arguments);
        assert_ne!(answer.code, 0, "{arguments}: {answer:?}");
        answer.err
    }

    fn volumes(&self) -> Vec<Value> {
        self.lab.list(&self.via, &["volume", "ls"])
    }

    fn volume(&self) -> Value {
        self.volumes().into_iter().find(|volume| volume["Name"] == "shop_data").unwrap_or_default()
    }

    /// Waits until the standby has a state, and returns the owner and the standby.
    fn until_state(&self, state: &str) -> [String; 2] {
        let volume = self.lab.until_after(TAKEOVER, &format!("the standby is {state}"), || {
            Some(self.volume()).filter(|volume| volume["Standby"]["State"] == state)
        });
        [&volume["Node"], &volume["Standby"]["Node"]].map(|node| node.as_str().unwrap().to_owned())
    }

    fn until_status(&self, text: &str) {
        self.lab.until_after(TAKEOVER, &format!("the status has `{text}`"), || {
            let status = self.lab.try_run(&self.via, &["status"]);
            (status.out + &status.err).contains(text).then_some(())
        });
    }

    /// Returns the runs in the ledger. Fails if a container wrote after another one had started.
    fn runs(&self) -> Vec<Run> {
        let mut runs: Vec<Run> = Vec::new();
        let ledger = fs::read_to_string(self.project.path().join("ledger/log")).unwrap();
        for (node, entry) in ledger.split_inclusive('\n').filter_map(|line| line.strip_suffix('\n')?.split_once(' ')) {
            let Ok(number) = entry.parse::<u64>() else {
                runs.push(Run { node: node.to_owned(), first: 0, last: 0 });
                continue;
            };
            let run = runs.last_mut().unwrap().clone();
            assert!(run.node == node && (run.last == 0 || number == run.last + 1), "{node} wrote {number} after {runs:?}");
            *runs.last_mut().unwrap() = Run { first: if run.first == 0 { number } else { run.first }, last: number, ..run };
        }
        runs
    }

    /// Waits until the newest container runs on `node` and has written some more, and returns all runs.
    fn until_writing(&self, node: &str) -> Vec<Run> {
        let (count, before) = Some(self.runs()).map(|runs| (runs.len(), runs.last().map_or(0, |run| run.last))).unwrap();
        self.lab.until_after(TAKEOVER, &format!("the container on {node} writes"), || {
            let runs = self.runs();
            let has_written = |run: &Run| run.node == node && run.last > 10 + if runs.len() == count { before } else { run.first };
            runs.last().is_some_and(has_written).then_some(runs)
        })
    }

    /// Has the commands run on a manager other than `host`.
    fn avoid(&mut self, host: &str) {
        MANAGERS.into_iter().find(|other| *other != host).unwrap().clone_into(&mut self.via);
    }

    fn has_pool(&self, host: &str) -> bool {
        self.lab.disk(host).join("volumes/.standby/pool.img").exists()
    }

    /// Waits for the volume with the data that a former owner has set aside, and returns its name.
    fn replaced(&self) -> String {
        self.lab.until("the former owner's data is listed", || {
            let name = |volume: &Value| volume["Name"].as_str().filter(|it| it.starts_with("shop_data-replaced-")).map(str::to_owned);
            self.volumes().iter().filter(|volume| volume["Size"].is_u64()).find_map(name)
        })
    }

    /// Returns the number of writes in that volume.
    fn replaced_writes(&self, host: &str) -> u64 {
        self.lab.shell(host, &format!("wc -l </var/lib/cluster/volumes/{}/data/log", self.replaced())).out.trim().parse().unwrap()
    }
}

/// Asserts that the last container has continued with all acknowledged writes of the one before it.
#[track_caller]
fn assert_nothing_lost(runs: &[Run]) {
    let [.., before, after] = runs else { panic!("{runs:?}") };
    assert!(after.first > before.last, "{runs:?}");
}
