//! The application of `tests/adopt/write-shop` in Docker, beside a cluster on the same hosts. Host `c1` is its client.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use cluster_lab::Lab;
use cluster_lab::lab::root;

pub(super) struct Shop {
    pub(super) lab: Lab,
    is_swarm: bool,
}

/// A line of the client's log.
#[derive(Debug)]
pub(super) struct Order {
    id: String,
    pub(super) is_stored: bool,
    pub(super) is_refused: bool,
    pub(super) seconds: f64,
    _line: String,
}

impl Shop {
    /// The site runs on the manager `m1`, and the database on the worker `w1`. Each has only its own image.
    pub(super) fn swarm() -> Self {
        let shop = Self::boot(true);
        let address = shop.lab.ip("m1");
        let token = shop.run("m1", &format!("docker swarm init --advertise-addr {address} >/dev/null; docker swarm join-token -q worker"));
        shop.run("w1", &format!("docker swarm join --token {token} {address}:2377; docker build -qt shop-db db"));
        shop.run("m1", "docker node update --label-add disk=large w1; docker build -qt shop-web web");
        shop.run("m1", "ENDPOINT_MODE=dnsrr PORT_MODE=host docker stack deploy --resolve-image never -c stack.yaml shop");
        shop.form()
    }

    pub(super) fn project() -> Self {
        let shop = Self::boot(false);
        shop.run("m1", "docker build -qt shop-db db; docker build -qt shop-web web; docker compose up -d");
        shop.form()
    }

    fn boot(is_swarm: bool) -> Self {
        let shop = Self { lab: Lab::boot(if is_swarm { &["m1", "w1", "c1"] } else { &["m1", "c1"] }), is_swarm };
        let written = shop.lab.shell("c1", &format!("{}/tests/adopt/write-shop {}/shop", root().display(), shop.lab.directory().display()));
        assert_eq!(written.code, 0, "{written:?}");
        shop.hosts().iter().for_each(|host| shop.start_docker(host));
        shop
    }

    fn form(mut self) -> Self {
        self.await_site();
        self.hosts().iter().for_each(|host| self.lab.start(host));
        self.lab.form(&["m1"], &self.hosts()[1..]);
        self
    }

    pub(super) fn hosts(&self) -> &'static [&'static str] {
        if self.is_swarm { &["m1", "w1"] } else { &["m1"] }
    }

    /// A dockerd that was killed leaves its PID file behind.
    pub(super) fn start_docker(&self, host: &str) {
        let log = self.lab.directory().join(format!("dockerd-{host}.log"));
        let start =
            "rm -f /run/docker.pid; chmod 700 /var/lib/cluster; dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker";
        self.lab.shell(host, &format!("{start} >>{} 2>&1 </dev/null &", log.display()));
        self.lab.until("Docker responds", || (self.lab.shell(host, "docker info").code == 0).then_some(()));
    }

    /// Runs a script in the application's directory, and returns its output.
    pub(super) fn run(&self, host: &str, script: &str) -> String {
        let output = self.lab.shell(host, &format!("set -e; cd {}/shop; {script}", self.lab.directory().display()));
        assert_eq!(output.code, 0, "{script}: {output:?}");
        output.out.trim().to_owned()
    }

    pub(super) fn adopt(&self, flags: &[&str]) {
        self.lab.run_ok("m1", &[&["adopt", "shop"], flags].concat());
    }

    fn get(&self, query: &str) -> String {
        self.lab.shell("c1", &format!("curl -s -m 5 'http://{}:8080/cgi-bin/orders{query}'", self.lab.ip("m1"))).out
    }

    fn await_site(&self) {
        self.lab.until("the site stores an order", || (self.get("?probe") == "stored\n").then_some(()));
    }

    /// Returns the seconds that Docker needs to stop the application and to start it again.
    pub(super) fn measure_restart(&self) -> f64 {
        let started = Instant::now();
        self.run("m1", if self.is_swarm { "docker service scale -d shop_db=0 shop_web=0" } else { "docker compose stop" });
        self.lab.until("it has stopped", || self.hosts().iter().all(|host| self.run(host, "docker ps -q").is_empty()).then_some(()));
        self.run("m1", if self.is_swarm { "docker service scale -d shop_db=1 shop_web=1" } else { "docker compose start" });
        self.await_site();
        started.elapsed().as_secs_f64()
    }

    fn log(&self) -> PathBuf {
        self.lab.directory().join("orders.log")
    }

    /// The client ends with its host.
    pub(super) fn start_client(&self) {
        let (log, address) = (self.log().display().to_string(), self.lab.ip("m1"));
        self.run("c1", &format!("touch {log}; {}/tests/adopt/client {address}:8080 {log} >/dev/null 2>&1 </dev/null &", root().display()));
    }

    fn orders(&self) -> Vec<Order> {
        let parse = |line: &str| {
            let [id, code, seconds, response] = Vec::from_iter(line.splitn(4, ' '))[..] else { return None };
            let (is_stored, is_refused) = (code == "0" && response == "stored", code == "7");
            Some(Order { id: id.to_owned(), is_stored, is_refused, seconds: seconds.parse().ok()?, _line: line.to_owned() })
        };
        fs::read_to_string(self.log()).unwrap_or_default().lines().filter_map(parse).collect()
    }

    /// Waits until some further orders have been stored.
    pub(super) fn await_orders(&self) {
        let before = self.orders().len();
        self.lab.until("orders are stored", || (self.orders()[before..].iter().filter(|order| order.is_stored).count() >= 9).then_some(()));
    }

    /// Asserts that both volumes have every acknowledged order. Returns all orders.
    pub(super) fn check_orders(&self) -> Vec<Order> {
        let orders = self.orders();
        let listed = self.lab.until("the orders are listed", || Some(self.get("")).filter(|listed| !listed.is_empty()));
        let listed = BTreeSet::from_iter(listed.lines());
        let lost = Vec::from_iter(orders.iter().filter(|order| order.is_stored && !listed.contains(order.id.as_str())));
        assert!(lost.is_empty() && !orders.is_empty(), "{} of {} orders are lost: {lost:?}", lost.len(), orders.len());
        orders
    }
}
