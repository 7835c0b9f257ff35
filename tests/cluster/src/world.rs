//! What is around a cluster that serves routes, on the host `world`: names, an authority, and visitors (`deploy/authority`, `src/bin/visitors.rs`).

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Child, Command};

use serde_json::Value;

use crate::lab::{Answer, Lab, built, root, run};

/// The host.
pub const WORLD: &str = "world";

impl Lab {
    /// A cluster with the image `site`, and the world beside it with its name server.
    #[must_use]
    pub fn in_the_world(managers: &[&str], workers: &[&str], bystanders: &[&str]) -> Self {
        let mut lab = Self::boot(&[managers, workers, bystanders, &[WORLD]].concat());
        lab.authority("up", &[]);
        managers.iter().chain(workers).for_each(|host| lab.start_with(host, &["--metrics-addr", "127.0.0.1:9323"]));
        lab.form(managers, workers);
        run(Command::new(root().join("deploy/images/site")).arg(built("site")).arg(lab.of_world("site.tar")));
        lab.must(managers[0], &["image", "import", &lab.of_world("site.tar")]);
        lab
    }

    /// Lets a name lead to hosts.
    pub fn name(&self, name: &str, hosts: &[&str]) {
        self.authority("name", &[&[name], hosts].concat());
    }

    /// Starts an authority whose certificates live so many seconds, and has the cluster ask it.
    pub fn certify(&self, manager: &str, seconds: u32, flags: &[&str]) {
        let which = std::env::var("CLUSTER_LAB_AUTHORITY").unwrap_or_else(|_| "pebble".to_owned());
        let directory = self.authority(&which, &[&seconds.to_string()]);
        self.must(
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
                    &self.of_world("server.pem"),
                ],
                flags,
            ]
            .concat(),
        );
    }

    /// How many orders the authority has taken, and how many certificates it has issued.
    #[must_use]
    pub fn orders(&self) -> [usize; 2] {
        let log = std::fs::read_to_string(self.of_world("authority.log")).expect("its log");
        // In the words of either.
        [["Added order", "/neworders HTTP"], ["Issued certificate", "/finalize HTTP"]]
            .map(|words| words.iter().map(|it| log.matches(it).count()).sum())
    }

    /// What curl makes of an address, asked at one host. It believes the authority alone.
    #[must_use]
    pub fn fetch(&self, host: &str, words: &str) -> Answer {
        let (root, at) = (self.of_world("root.pem"), self.ip(host));
        self.shell(WORLD, &format!("curl --silent --show-error --noproxy '*' --max-time 50 --cacert {root} --connect-to ::{at}: {words}"))
    }

    /// Waits until each of the hosts answers for an address.
    pub fn until_served(&self, hosts: &[&str], url: &str) {
        for host in hosts {
            self.until(&format!("{host} serves {url}"), || self.fetch(host, url).out.contains("bytes from").then_some(()));
        }
    }

    /// The process ids of a host's routers.
    #[must_use]
    pub fn routers(&self, host: &str) -> Vec<String> {
        self.shell(host, "pgrep -f '^cluster serve-routes'").out.lines().map(ToOwned::to_owned).collect()
    }

    /// The path of a file of the world's.
    #[must_use]
    pub fn of_world(&self, file: &str) -> String {
        self.folder().join(WORLD).join(file).display().to_string()
    }

    fn authority(&self, verb: &str, words: &[&str]) -> String {
        run(Command::new(root().join("deploy/authority")).arg(verb).arg(self.folder()).args(words))
    }
}

/// Clients of every kind, until this is dropped.
pub struct Visitors(Child);

impl Visitors {
    /// They come through each of the hosts, and rest so long after each request.
    #[must_use]
    pub fn begin(lab: &Lab, name: &str, pause_ms: u32, hosts: &[&str]) -> Self {
        let mut words = vec![name.to_owned(), lab.of_world("root.pem"), pause_ms.to_string()];
        words.extend(hosts.iter().map(|host| lab.ip(host)));
        Self(lab.spawn_program(WORLD, &built("visitors").display().to_string(), &words.iter().map(String::as_str).collect::<Vec<_>>()))
    }

    /// So far: `answered` by kind, and each that was `lost`.
    pub fn counts(&mut self) -> Value {
        writeln!(self.0.stdin.as_ref().expect("its input")).expect("it listens");
        let line = BufReader::new(self.0.stdout.as_mut().expect("its output")).lines().next();
        serde_json::from_str(&line.expect("an answer").expect("a text")).expect("JSON")
    }
}

impl Drop for Visitors {
    /// Waiting ends its input.
    fn drop(&mut self) {
        let _ = self.0.wait();
    }
}
