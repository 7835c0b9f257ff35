//! The database in Docker. It is a shell script that responds to each write with all of its records, and with the
//! instance that has last opened its directory.

use std::fs;

use serde_json::{Value, json};

use crate::adoptions::plan::Setup;
use crate::data::PORT;
use crate::hosts::Hosts;

const SERVER: &str = r#"
: >>/data/rows
export INSTANCE=$(cat /proc/sys/kernel/random/uuid)
echo $INSTANCE >/data/owner
exec nc -ll -p 80 -e /bin/sh -c 'read -r record && echo "$record" >>/data/rows && echo "$INSTANCE by:$(cat /data/owner)" $(cat /data/rows) end'
"#;

pub(crate) struct Docker {
    setup: Setup,
    version: u32,
}

impl Docker {
    pub(crate) fn new(setup: Setup, hosts: &Hosts) -> Self {
        fs::create_dir_all(hosts.lab.directory().join("app/data")).expect("the project's directory");
        Self { setup, version: 0 }
    }

    pub(crate) fn run(&self, hosts: &mut Hosts, line: &str) -> bool {
        hosts.run(self.setup.host, &format!("unset DOCKER_HOST; {line}"))
    }

    pub(crate) fn install(&mut self, hosts: &mut Hosts) {
        self.start(hosts);
        let (image, address) = (hosts.lab.image().display().to_string(), hosts.lab.ip(self.setup.host));
        assert!(self.run(hosts, &format!("docker load -i {image}")));
        assert!(!self.setup.is_swarm || self.run(hosts, &format!("docker swarm init --advertise-addr {address} --data-path-port 4800")));
        assert!(self.deploy(hosts), "the database cannot be deployed to Docker");
    }

    /// Starts dockerd unless it responds. One that was killed leaves its PID file behind.
    pub(crate) fn start(&self, hosts: &Hosts) {
        let (host, log) = (self.setup.host, hosts.lab.directory().join("dockerd.log"));
        let start = "rm -f /run/docker.pid; dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker";
        hosts.lab.until("Docker responds", || {
            let script = format!("pgrep -x dockerd || {{ {start} >>{} 2>&1 </dev/null & }}; timeout 10 docker info", log.display());
            (hosts.lab.shell(host, &script).code == 0).then_some(())
        });
    }

    fn next_version(&mut self) -> Value {
        self.version += 1;
        json!({
            "image": "web", "init": true, "restart": "always", "command": ["sh", "-c", SERVER.replace('$', "$$")],
            "environment": {"VERSION": self.version.to_string()}, "volumes": [self.setup.mount],
            "ports": [{"target": 80, "published": PORT, "mode": "host"}],
        })
    }

    /// The cluster needs the absolute path of a bind mount, and its host.
    pub(crate) fn deploy_to_cluster(&mut self, hosts: &mut Hosts) -> bool {
        let (mut service, directory) = (self.next_version(), hosts.lab.directory().join("app"));
        service["volumes"] = json!([self.setup.mount.replace("./", &format!("{}/", directory.display()))]);
        service["deploy"] = json!({"placement": {"constraints": [format!("node.hostname=={}", self.setup.host)]}});
        let project = json!({"services": {"db": service}, "volumes": {"data": null}});
        fs::write(directory.join("cluster.yaml"), project.to_string()).expect("the Compose file");
        hosts.run(hosts.manager(), "cluster deploy --yes --detach -f cluster.yaml -p app")
    }

    pub(crate) fn deploy(&mut self, hosts: &mut Hosts) -> bool {
        let mut service = self.next_version();
        // Virtual addresses need IPVS, which the kernel may lack.
        service["deploy"] = if self.setup.is_swarm { json!({"endpoint_mode": "dnsrr"}) } else { json!({}) };
        let project = json!({"version": "3.8", "services": {"db": service}, "volumes": {"data": null}});
        fs::write(hosts.lab.directory().join("app/compose.yaml"), project.to_string()).expect("the Compose file");
        let stack = "docker stack deploy --resolve-image never -c compose.yaml app";
        self.run(hosts, if self.setup.is_swarm { stack } else { "docker compose up -d --pull never" })
    }

    pub(crate) fn runs_database(&self, hosts: &Hosts) -> bool {
        !hosts.lab.shell(self.setup.host, "timeout 10 docker ps -q").out.is_empty()
    }
}
