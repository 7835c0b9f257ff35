//! Boots the lab's hosts, controls their daemons, and runs commands on them.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use serde_json::Value;
use tempfile::TempDir;

/// Long enough for any step on a busy machine. A step that takes longer is considered hung.
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);

/// Steps that take longer are printed.
const SLOW_STEP_THRESHOLD: Duration = Duration::from_secs(2);

/// The result of a command.
#[derive(Debug, Clone)]
pub struct CommandOutput {
    /// The exit code, or 128 plus the signal number if the command was killed.
    pub code: i32,
    /// The standard output.
    pub out: String,
    /// The standard error.
    pub err: String,
}

impl CommandOutput {
    /// Parses the standard output as one JSON value per line.
    #[must_use]
    pub fn json(&self) -> Vec<Value> {
        self.out.lines().map(|line| serde_json::from_str(line).unwrap_or_else(|_| panic!("not JSON: {line}"))).collect()
    }
}

/// Several hosts on this machine.
pub struct Lab {
    dir: TempDir,
    hosts: Vec<String>,
    daemons: Vec<(String, Child)>,
    image: PathBuf,
}

impl Lab {
    /// Boots hosts with these names and builds the image `web`, an HTTP server that exits
    /// immediately on its stop signal.
    #[must_use]
    pub fn boot(hosts: &[&str]) -> Self {
        let dir = tempfile::Builder::new().prefix("cluster-lab-").tempdir_in("/tmp").expect("a directory");
        let image = dir.path().join("web.tar");
        let lab = Self { image, hosts: hosts.iter().map(ToString::to_string).collect(), daemons: Vec::new(), dir };
        // `tests/run` builds the image once for all tests.
        match std::env::var_os("CLUSTER_LAB_IMAGE") {
            Some(built) => drop(fs::copy(built, &lab.image).expect("a copy of the image")),
            None => drop(run(Command::new(root().join("deploy/images/web")).arg(&lab.image))),
        }
        run(lab.script("up").args(hosts));
        lab
    }

    /// Boots hosts and forms a cluster. Returns when all nodes are ready and have the image `web`.
    #[must_use]
    pub fn cluster(managers: &[&str], workers: &[&str]) -> Self {
        Self::cluster_with_extra_hosts(managers, workers, &[])
    }

    /// Like [`Lab::cluster`], with extra hosts on the same switch that run no daemon.
    #[must_use]
    pub fn cluster_with_extra_hosts(managers: &[&str], workers: &[&str], bystanders: &[&str]) -> Self {
        let all: Vec<&str> = managers.iter().chain(workers).copied().collect();
        let mut lab = Self::boot(&[&all, bystanders].concat());
        for host in &all {
            lab.start(host);
        }
        lab.form(managers, workers);
        for host in &all {
            lab.import(host);
        }
        lab
    }

    /// Forms a cluster from hosts whose daemons are running.
    pub fn form(&self, managers: &[&str], workers: &[&str]) {
        self.form_with(&[], managers, workers);
    }

    /// Like [`Lab::form`], with extra flags for `init`.
    pub fn form_with(&self, flags: &[&str], managers: &[&str], workers: &[&str]) {
        let first = managers[0];
        self.run_ok(first, &[&["init", "--name", "lab"], flags].concat());
        for (role, hosts) in [("manager", &managers[1..]), ("worker", workers)] {
            self.join(first, role, hosts);
        }
        let wanted = managers.len() + workers.len();
        self.until("all nodes are ready", || {
            let ready = self.list(first, &["node", "ls"]).into_iter().filter(|node| node["Status"] == "Ready").count();
            (ready == wanted).then_some(())
        });
    }

    /// Joins hosts whose daemons are running to the cluster of `manager`.
    pub fn join(&self, manager: &str, role: &str, hosts: &[&str]) {
        let (token, address) = (self.run_ok(manager, &["join-token", role, "-q"]).out.trim().to_owned(), self.address(manager));
        for host in hosts {
            self.run_ok(host, &["join", "--token", &token, &address]);
        }
    }

    /// Imports the image `web` on a host.
    pub fn import(&self, host: &str) {
        let image = self.image.display().to_string();
        self.run_ok(host, &["image", "import", &image]);
    }

    /// Returns the path of the archive of the image `web`.
    #[must_use]
    pub fn image(&self) -> &Path {
        &self.image
    }

    /// Builds the image `echo` (see `src/bin/echo.rs`) and imports it on the hosts.
    pub fn import_echo(&self, hosts: &[&str]) {
        let archive = self.dir.path().join("echo.tar");
        run(Command::new(root().join("deploy/images/echo")).arg(built_binary("echo")).arg(&archive));
        for host in hosts {
            self.run_ok(host, &["image", "import", &archive.display().to_string()]);
        }
    }

    /// Starts the daemon of a host and waits until it responds. [`Lab::logs`] shows its log.
    pub fn start(&mut self, host: &str) {
        self.start_with(host, &[]);
    }

    /// Starts a daemon that is expected to fail, and returns the end of its log.
    pub fn daemon_fails(&mut self, host: &str) -> String {
        self.launch(host, &[]);
        let daemon = &mut self.daemons.last_mut().expect("it was just added").1;
        let ended = daemon.wait().expect("the daemon's exit status");
        self.reap(host);
        assert!(!ended.success(), "the daemon of {host} exited successfully, but should have failed");
        self.log_tail(host)
    }

    /// Starts the daemon of a host with extra flags.
    pub fn start_with(&mut self, host: &str, flags: &[&str]) {
        self.launch(host, flags);
        self.until(&format!("the daemon of {host} responds"), || (self.try_run(host, &["status"]).code == 0).then_some(()));
    }

    /// Starts the daemon of a locked manager, and waits until it reports that it is locked.
    pub fn start_locked(&mut self, host: &str) {
        self.launch(host, &[]);
        self.until(&format!("the daemon of {host} is locked"), || self.try_run(host, &["status"]).err.contains("is locked").then_some(()));
    }

    fn launch(&mut self, host: &str, flags: &[&str]) {
        let log = fs::OpenOptions::new().create(true).append(true).open(self.log_path(host)).expect("a log file");
        let errors = log.try_clone().expect("a log file");
        let (mut command, clock) = (self.script("exec"), self.clock_setup(host));
        let shell = format!("echo $$ >/run/daemon.pid; {clock} exec '{}' daemon {}", binary().display(), flags.join(" "));
        command.arg(host).args(["sh", "-c", &shell]).stdin(Stdio::null()).stdout(log).stderr(errors);
        let child = command.spawn().expect("the daemon starts");
        self.daemons.push((host.to_owned(), child));
    }

    /// Sends a signal to the daemon of a host and waits for it to exit. Its containers keep
    /// running.
    pub fn kill_daemon(&mut self, host: &str, signal: &str) {
        self.shell(host, &format!("kill -{signal} $(cat /run/daemon.pid)"));
        self.reap(host);
    }

    /// Suspends the daemon of a host, as if it got no CPU time, while `meanwhile` runs.
    pub fn while_stalled(&mut self, host: &str, meanwhile: impl FnOnce(&mut Self)) {
        self.shell(host, "kill -STOP $(cat /run/daemon.pid)");
        meanwhile(self);
        // nsenter stops with its child, and continues the child when it is continued itself.
        // It may not have stopped yet.
        for (_, launcher) in self.daemons.iter().filter(|(owner, _)| owner == host) {
            self.until("the daemon continues", || {
                run(Command::new("kill").args(["-CONT", &launcher.id().to_string()]));
                (self.shell(host, "grep -q '^State:.T' /proc/$(cat /run/daemon.pid)/status").code != 0).then_some(())
            });
        }
    }

    /// Waits for a daemon that the test itself killed to exit.
    pub fn wait_for_daemon_exit(&mut self, host: &str) {
        self.reap(host);
    }

    /// Cuts the power of a host.
    pub fn power_off(&mut self, host: &str) {
        self.cut_power(host);
        self.reap(host);
    }

    /// Like [`Lab::power_off`], but usable while the lab is shared. Call [`Lab::wait_for_daemon_exit`]
    /// afterwards.
    pub fn cut_power(&self, host: &str) {
        run(self.script("kill").arg(host));
    }

    /// Boots a host again, with its old disk, and starts its daemon.
    pub fn power_on(&mut self, host: &str) {
        self.power_on_with(host, &[]);
    }

    /// Like [`Lab::power_on`], with extra flags for the daemon.
    pub fn power_on_with(&mut self, host: &str, flags: &[&str]) {
        run(self.script("boot").arg(host));
        self.start_with(host, flags);
    }

    /// Replaces the disk of a powered-off host with an empty one.
    pub fn replace_disk(&self, host: &str) {
        fs::remove_dir_all(self.disk(host)).and_then(|()| fs::create_dir(self.disk(host))).expect("an empty disk");
    }

    /// Disconnects a host from the network.
    pub fn unplug(&self, host: &str) {
        run(self.script("unplug").arg(host));
    }

    /// Reconnects a host to the network.
    pub fn plug(&self, host: &str) {
        run(self.script("plug").arg(host));
    }

    /// Limits the packet size on a host's link without changing the MTU of its interface.
    pub fn set_link_mtu(&self, host: &str, bytes: u32) {
        run(self.script("mtu").arg(host).arg(bytes.to_string()));
    }

    /// Runs `cluster` with these arguments on a host.
    #[must_use]
    pub fn try_run(&self, host: &str, words: &[&str]) -> CommandOutput {
        capture_output(self.script("exec").arg(host).arg(binary()).args(words))
    }

    /// Runs `cluster` with these arguments on a host, and asserts that it succeeds.
    #[expect(clippy::must_use_candidate, reason = "many callers only need the command to succeed")]
    pub fn run_ok(&self, host: &str, words: &[&str]) -> CommandOutput {
        let answer = self.try_run(host, words);
        assert!(
            answer.code == 0,
            "`cluster {}` on {host} exited with {}: {}{}\n{}",
            words.join(" "),
            answer.code,
            answer.out,
            answer.err,
            self.logs()
        );
        answer
    }

    /// Runs `cluster` with `--format json` on a host and returns the objects, or none if it fails.
    #[must_use]
    pub fn list(&self, host: &str, words: &[&str]) -> Vec<Value> {
        let answer = self.try_run(host, &[words, &["--format", "json"]].concat());
        if answer.code == 0 { answer.json() } else { Vec::new() }
    }

    /// Runs a shell command on a host.
    #[expect(clippy::must_use_candidate, reason = "many callers only need the side effect")]
    pub fn shell(&self, host: &str, command: &str) -> CommandOutput {
        capture_output(self.script("exec").arg(host).args(["sh", "-c", command]))
    }

    /// Starts `cluster` in the background on a host.
    #[must_use]
    pub fn spawn(&self, host: &str, words: &[&str]) -> Child {
        let mut command = self.script("exec");
        command.arg(host).arg(binary()).args(words).stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        command.spawn().expect("the command starts")
    }

    /// Returns the running tasks of a service, as `service ps` lists them on `host`.
    #[must_use]
    pub fn running(&self, host: &str, service: &str) -> Vec<Value> {
        let tasks = self.list(host, &["service", "ps", service, "--filter", "desired-state=running"]);
        tasks.into_iter().filter(|task| task["CurrentState"].as_str().is_some_and(|state| state.starts_with("Running"))).collect()
    }

    /// Waits until a service has exactly `wanted` running tasks.
    pub fn until_running(&self, host: &str, service: &str, wanted: usize) {
        self.until(&format!("{service} has {wanted} running tasks"), || (self.running(host, service).len() == wanted).then_some(()));
    }

    /// Waits until one of the hosts reports a leader, and returns the leader's name.
    #[must_use]
    pub fn leader(&self, hosts: &[&str]) -> String {
        self.until("there is a leader", || {
            let nodes = hosts.iter().map(|host| self.list(host, &["node", "ls"])).find(|nodes| !nodes.is_empty())?;
            let leader = nodes.into_iter().find(|node| node["ManagerStatus"] == "Leader")?;
            Some(leader["Hostname"].as_str().expect("a host name").to_owned())
        })
    }

    /// Polls `check` until it returns a value. On timeout, panics with the description `what`.
    pub fn until<T>(&self, what: &str, check: impl FnMut() -> Option<T>) -> T {
        self.until_after(Duration::ZERO, what, check)
    }

    /// Like [`Self::until`], for something that the product deliberately delays.
    pub fn until_after<T>(&self, delay: Duration, what: &str, mut check: impl FnMut() -> Option<T>) -> T {
        let start = Instant::now();
        loop {
            if let Some(found) = check() {
                report_if_slow(start, what);
                return found;
            }
            assert!(
                start.elapsed() < delay + WAIT_TIMEOUT,
                "timed out after {} s waiting until: {what}\n{}",
                start.elapsed().as_secs(),
                self.logs()
            );
            // Most checks start a process, so a long wait polls less often to leave the CPU to the daemons.
            let pause = (start.elapsed() / 10).clamp(Duration::from_millis(20), Duration::from_millis(250).max(delay / 100));
            #[expect(clippy::disallowed_methods, reason = "no async runtime here")]
            std::thread::sleep(pause);
        }
    }

    /// Returns the `host:port` address of the manager on a host.
    #[must_use]
    pub fn address(&self, host: &str) -> String {
        format!("{}:4740", self.ip(host))
    }

    /// Returns the IP address of a host.
    #[must_use]
    pub fn ip(&self, host: &str) -> String {
        run(self.script("address").arg(host)).trim().to_owned()
    }

    /// Starts a program in the background on a host, with pipes for its standard input and output.
    #[must_use]
    pub fn spawn_program(&self, host: &str, program: &str, words: &[&str]) -> Child {
        let mut command = self.script("exec");
        command.arg(host).arg(program).args(words).stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::inherit());
        command.spawn().expect("the program starts")
    }

    /// Returns the lab's directory, which all hosts can access.
    #[must_use]
    pub fn directory(&self) -> &Path {
        self.dir.path()
    }

    /// Returns the path on this machine of the host's `/var/lib/cluster`.
    #[must_use]
    pub fn disk(&self, host: &str) -> PathBuf {
        self.dir.path().join(host).join("disk")
    }

    /// Returns the last lines of each daemon's log.
    #[must_use]
    pub fn logs(&self) -> String {
        self.hosts.iter().map(|host| format!("--- log of {host}\n{}\n", self.log_tail(host))).collect()
    }

    /// Returns the size of the daemon's log on a host.
    #[must_use]
    pub fn log_bytes(&self, host: &str) -> u64 {
        fs::metadata(self.log_path(host)).expect("a log file").len()
    }

    fn log_tail(&self, host: &str) -> String {
        let text = fs::read_to_string(self.log_path(host)).unwrap_or_default();
        let lines: Vec<&str> = text.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }

    fn log_path(&self, host: &str) -> PathBuf {
        self.dir.path().join(format!("{host}.log"))
    }

    fn reap(&mut self, host: &str) {
        for (_, mut child) in self.daemons.extract_if(.., |(owner, _)| owner == host) {
            let _ = child.wait();
        }
    }

    fn script(&self, verb: &str) -> Command {
        let mut command = Command::new(root().join("deploy/lab"));
        command.arg(verb).arg(self.dir.path());
        command
    }
}

impl Drop for Lab {
    fn drop(&mut self) {
        let _ = self.script("down").status();
        for (_, child) in &mut self.daemons {
            // The process may be suspended.
            let _ = child.kill();
            let _ = child.wait();
        }
    }
}

/// Runs `deploy/demo` on its own hosts, with `CLUSTER_DEMO_BIN` if that is set, and returns its output.
#[must_use]
pub fn demo() -> CommandOutput {
    let binary = std::env::var_os("CLUSTER_DEMO_BIN").map_or_else(binary, Into::into);
    capture_output(Command::new(root().join("deploy/demo")).env("CLUSTER_BIN", binary))
}

/// Returns the root directory of the repository.
#[must_use]
pub fn root() -> &'static Path {
    let here = Path::new(env!("CARGO_MANIFEST_DIR"));
    here.ancestors().nth(2).expect("the project's root")
}

/// Returns the binary under test: `CLUSTER_BIN`, or the one from the same build.
#[must_use]
pub fn binary() -> PathBuf {
    if let Some(path) = std::env::var_os("CLUSTER_BIN") {
        return path.into();
    }
    let built = built_binary("cluster");
    assert!(built.exists(), "{} is missing: cargo build --bin cluster", built.display());
    built
}

/// Returns the path of a binary from the same build as the running test.
#[must_use]
pub fn built_binary(program: &str) -> PathBuf {
    let test = std::env::current_exe().expect("the test's own path");
    // A test is in `deps`, whereas a program such as `robustness` is beside the others.
    test.ancestors().skip(1).find(|directory| !directory.ends_with("deps")).expect("target/PROFILE").join(program)
}

/// Prints a slow step, to show where the tests spend their time.
fn report_if_slow(start: Instant, what: &str) {
    let took = start.elapsed();
    if took > SLOW_STEP_THRESHOLD {
        eprintln!("  {:.1} s: {what}", took.as_secs_f64());
    }
}

fn capture_output(command: &mut Command) -> CommandOutput {
    let start = Instant::now();
    let output = command.stdin(Stdio::null()).output().expect("the command runs");
    let words: Vec<_> = command.get_args().skip(2).map(|word| word.to_string_lossy()).collect();
    report_if_slow(start, &words.join(" "));
    let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
    let code = output.status.code().unwrap_or_else(|| 128 + std::os::unix::process::ExitStatusExt::signal(&output.status).unwrap_or(0));
    CommandOutput { code, out: text(output.stdout), err: text(output.stderr) }
}

/// Runs a command of the harness itself, asserts that it succeeds, and returns its output.
pub(crate) fn run(command: &mut Command) -> String {
    let answer = capture_output(command);
    assert!(answer.code == 0, "{command:?} exited with {}: {}{}", answer.code, answer.out, answer.err);
    answer.out
}
