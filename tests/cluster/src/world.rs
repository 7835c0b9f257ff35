//! Simulates the internet for route tests. The host `world` runs a DNS server, an ACME server
//! (`deploy/authority`) and clients (`src/bin/visitors.rs`).

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command};

use serde_json::Value;

use crate::lab::{CommandOutput, Lab, built_binary, root, run};

/// The name of the host that simulates the internet.
pub const WORLD: &str = "world";

impl Lab {
    /// Boots a cluster with the image `site`, and the host `world` with its DNS server.
    #[must_use]
    pub fn with_world(managers: &[&str], workers: &[&str], bystanders: &[&str]) -> Self {
        let mut lab = Self::boot(&[managers, workers, bystanders, &[WORLD]].concat());
        lab.authority("up", &[]);
        managers.iter().chain(workers).for_each(|host| lab.start_with(host, &["--metrics-addr", "127.0.0.1:9323"]));
        lab.form(managers, workers);
        run(Command::new(root().join("deploy/images/site")).arg(built_binary("site")).arg(lab.world_path("site.tar")));
        lab.run_ok(managers[0], &["image", "import", &lab.world_path("site.tar")]);
        lab
    }

    /// Points a DNS name at the hosts.
    pub fn set_dns_record(&self, name: &str, hosts: &[&str]) {
        self.authority("name", &[&[name], hosts].concat());
    }

    /// Starts an ACME server that issues certificates valid for `seconds`, and sets it as the
    /// cluster's issuer.
    pub fn start_acme_server(&self, manager: &str, seconds: u32, flags: &[&str]) {
        let which = std::env::var("CLUSTER_LAB_AUTHORITY").unwrap_or_else(|_| "pebble".to_owned());
        let directory = self.authority(&which, &[&seconds.to_string()]);
        self.run_ok(
            manager,
            &[
                &[
                    "certificate",
                    "issuer",
                    "set",
                    directory.trim(),
                    "--email",
                    "ops@example.com",
                    "--ca-file",
                    &self.world_path("server.pem"),
                ],
                flags,
            ]
            .concat(),
        );
    }

    /// Returns how many orders the ACME server has received and how many certificates it has
    /// issued.
    #[must_use]
    pub fn orders(&self) -> [usize; 2] {
        let log = std::fs::read_to_string(self.world_path("authority.log")).expect("the ACME server's log");
        // Match the log lines of both supported ACME servers.
        [["Added order", "/neworders HTTP"], ["Issued certificate", "/finalize HTTP"]]
            .map(|words| words.iter().map(|it| log.matches(it).count()).sum())
    }

    /// Runs curl against one host. It trusts only the ACME server's root certificate.
    #[must_use]
    pub fn fetch(&self, host: &str, words: &str) -> CommandOutput {
        let (root, at) = (self.world_path("root.pem"), self.ip(host));
        self.shell(WORLD, &format!("curl --silent --show-error --noproxy '*' --max-time 50 --cacert {root} --connect-to ::{at}: {words}"))
    }

    /// Waits until each of the hosts serves a URL.
    pub fn until_served(&self, hosts: &[&str], url: &str) {
        for host in hosts {
            self.until(&format!("{host} serves {url}"), || self.fetch(host, url).out.contains("bytes from").then_some(()));
        }
    }

    /// Returns the process IDs of a host's routers.
    #[must_use]
    pub fn routers(&self, host: &str) -> Vec<String> {
        self.shell(host, "pgrep -f '^cluster serve-routes'").out.lines().map(ToOwned::to_owned).collect()
    }

    /// Returns the path of a file in the directory of the host `world`.
    #[must_use]
    pub fn world_path(&self, file: &str) -> String {
        self.directory().join(WORLD).join(file).display().to_string()
    }

    fn authority(&self, verb: &str, words: &[&str]) -> String {
        run(Command::new(root().join("deploy/authority")).arg(verb).arg(self.directory()).args(words))
    }
}

/// Clients of every kind, which run until this is dropped.
pub struct Visitors(Child);

impl Visitors {
    /// Starts clients that connect through each of the hosts and pause for `pause_ms` after each
    /// request.
    #[must_use]
    pub fn begin(lab: &Lab, name: &str, pause_ms: u32, hosts: &[&str]) -> Self {
        let mut words = vec![name.to_owned(), lab.world_path("root.pem"), pause_ms.to_string()];
        words.extend(hosts.iter().map(|host| lab.ip(host)));
        Self(lab.spawn_program(
            WORLD,
            &built_binary("visitors").display().to_string(),
            &words.iter().map(String::as_str).collect::<Vec<_>>(),
        ))
    }

    /// Returns the results so far: the `answered` counts by kind, and the list of `lost` requests.
    pub fn counts(&mut self) -> Value {
        writeln!(self.0.stdin.as_ref().expect("its input")).expect("the process reads its input");
        let line = BufReader::new(self.0.stdout.as_mut().expect("its output")).lines().next();
        serde_json::from_str(&line.expect("a line of output").expect("a text")).expect("JSON")
    }
}

impl Drop for Visitors {
    /// Waiting closes the process's input, which makes it exit.
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}
