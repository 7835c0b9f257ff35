//! Containers beside the real ufw, firewalld, iptables, nftables and Docker: every traffic path
//! works, nothing else is opened, and the firewalls are as before once the node has left.

use cluster_lab::Lab;

/// Gives a host its own copy of the firewalls' configuration, because all hosts share the machine's
/// `/etc`.
pub(crate) const PRIVATE_CONFIGURATION: &str = "for path in /etc/ufw /etc/default /etc/firewalld; do
    cp -a $path /run/etc-${path##*/}; mount --bind /run/etc-${path##*/} $path
done; mount -t tmpfs tmpfs /var/log";
const DOCKER: &str = "dockerd --data-root /var/lib/cluster/docker --exec-root /run/dockerd >/run/dockerd.log 2>&1 </dev/null &";
const CURL: &str = "curl --silent --fail --noproxy '*' --max-time 2";
/// A port of `w1` that no firewall of these tests opens.
const CLOSED_PORT: u16 = 9999;

/// Runs a script that must succeed, and returns its output.
pub(crate) fn sh(lab: &Lab, host: &str, script: &str) -> String {
    let result = lab.shell(host, &format!("set -e; {script}"));
    assert_eq!(result.code, 0, "{script}\n{}{}", result.out, result.err);
    result.out
}

/// Starts a web server on a host.
pub(crate) fn serve(lab: &Lab, host: &str, port: u16) {
    sh(lab, host, &format!("mkdir -p /run/www; echo {host} >/run/www/index.html; busybox httpd -p {port} -h /run/www >/dev/null 2>&1"));
}

pub(crate) fn responds(lab: &Lab, client: &str, arguments: &str) -> bool {
    lab.shell(client, &format!("{CURL} {arguments}/cgi-bin/index.cgi")).out.starts_with("container ")
}

pub(crate) fn reaches(lab: &Lab, service: &str, address: &str) -> bool {
    lab.try_run("m1", &["exec", service, "timeout", "2", "wget", "-qO-", &format!("http://{address}")]).code == 0
}

/// Returns whether a container can resolve the name of a service and reach it.
pub(crate) fn reaches_by_name(lab: &Lab, service: &str, name: &str) -> bool {
    let response = lab.try_run("m1", &["exec", service, "timeout", "2", "nslookup", "-type=a", name]).out;
    let address = response.split_once("Name:").and_then(|(_, rest)| rest.split_once("Address:")?.1.split_whitespace().next());
    address.is_some_and(|address| reaches(lab, service, &format!("{address}/cgi-bin/index.cgi")))
}

/// Creates the service `on-HOST` with one task there, a published port, and the route `HOST.test`.
pub(crate) fn create_service(lab: &Lab, host: &str, port: u16) {
    let flags = format!("--name on-{host} --constraint node.hostname=={host} --publish {port}:80 --route http://{host}.test");
    lab.run_ok("m1", &["service", "create"].into_iter().chain(flags.split(' ')).chain(["web"]).collect::<Vec<_>>());
}

/// Boots a manager, a host `w1` that will have the firewall, and their default gateway `world`.
fn hosts() -> Lab {
    let mut lab = Lab::boot(&["m1", "w1", "world"]);
    for host in ["m1", "w1"] {
        sh(&lab, host, &format!("ip route add default via {}; echo 0 >/proc/sys/net/ipv4/ip_forward", lab.ip("world")));
        sh(&lab, host, PRIVATE_CONFIGURATION);
        lab.start(host);
    }
    serve(&lab, "world", 8000);
    serve(&lab, "w1", CLOSED_PORT);
    lab
}

fn form(lab: &Lab) {
    lab.form(&["m1"], &["w1"]);
    for (host, port) in [("m1", 8081), ("w1", 8080)] {
        lab.import(host);
        create_service(lab, host, port);
    }
}

/// Runs the commands that `doctor` prints to open the cluster's ports. Each must use `program`.
fn open_ports(lab: &Lab, program: &str) {
    let commands = lab.until("doctor sees the firewall", || {
        let report = lab.try_run("w1", &["doctor", "--format", "json"]).json().pop()?;
        let check = report["Checks"].as_array()?.iter().find(|check| check["Name"] == "firewall" && check["Result"] == "ok")?;
        let commands: Vec<String> = check["Fixes"].as_array()?.iter().filter_map(|fix| Some(fix.as_str()?.to_owned())).collect();
        (!commands.is_empty()).then_some(commands)
    });
    assert!(commands.iter().all(|command| command.starts_with(program)), "{commands:?}");
    sh(lab, "w1", &commands.join("\n"));
}

fn all_paths_work(lab: &Lab, when: &str) {
    let until = |path: &str, works: &dyn Fn() -> bool| lab.until(&format!("{path} works {when}"), || works().then_some(()));
    for (entry, target, port) in [("w1", "w1", 8080), ("m1", "w1", 8080), ("w1", "m1", 8081)] {
        let (address, path) = (lab.ip(entry), format!("to {target} through {entry}"));
        until(&format!("the port {path}"), &|| responds(lab, "world", &format!("http://{address}:{port}")));
        until(&format!("the route {path}"), &|| responds(lab, "world", &format!("-H 'Host: {target}.test' http://{address}")));
    }
    until("DNS and the overlay from w1", &|| reaches_by_name(lab, "on-w1", "on-m1"));
    until("the overlay to w1", &|| reaches_by_name(lab, "on-m1", "on-w1"));
    until("outbound traffic", &|| reaches(lab, "on-w1", &format!("{}:8000", lab.ip("world"))));
    let report = lab.run_ok("m1", &["doctor", "w1"]).out;
    for check in ["dns", "published port", "outbound", "overlay"] {
        assert!(report.contains(&format!("ok    {check} ")), "{when}: {report}");
    }
}

fn host_stays_closed(lab: &Lab) {
    let address = format!("{}:{CLOSED_PORT}", lab.ip("w1"));
    assert_eq!(sh(lab, "w1", &format!("{CURL} http://{address}")), "w1\n");
    assert!(!reaches(lab, "on-w1", &address), "a container reaches a closed port of its host");
}

/// Starts Docker on `w1` with a container that publishes port 8090, and returns the container's
/// address.
fn start_docker(lab: &Lab) -> String {
    lab.shell("w1", DOCKER);
    lab.until("Docker has the image", || (lab.shell("w1", &format!("docker load -i {}", lab.image().display())).code == 0).then_some(()));
    sh(lab, "w1", "docker run -d --name theirs -p 8090:80 web >/dev/null; docker exec -d theirs httpd -p 81 -h /www");
    sh(lab, "w1", "docker inspect -f '{{.NetworkSettings.IPAddress}}' theirs").trim().to_owned()
}

fn docker_works(lab: &Lab) {
    lab.until("Docker's published port works", || responds(lab, "world", &format!("http://{}:8090", lab.ip("w1"))).then_some(()));
    sh(lab, "w1", &format!("docker exec theirs timeout 5 wget -qO- http://{}:8000", lab.ip("world")));
}

fn docker_stays_closed(lab: &Lab, container: &str) {
    assert!(responds(lab, "w1", &format!("http://{container}:81")));
    assert!(!reaches(lab, "on-w1", &format!("{container}:81/cgi-bin/index.cgi")), "an unpublished port of Docker's container is open");
}

fn leave(lab: &Lab) {
    let tag = sh(lab, "w1", "cat /var/lib/cluster/tag");
    lab.run_ok("w1", &["leave"]);
    let traces = "nft list ruleset; iptables-legacy-save; ls /sys/class/net | grep '^cl[vp]'; ls -R /etc/firewalld";
    lab.until("no rule of the cluster is left", || (!lab.shell("w1", traces).out.contains(&tag)).then_some(()));
}

#[test]
fn networking_works_with_preexisting_ufw_and_docker() {
    let lab = hosts();
    let container = start_docker(&lab);
    sh(&lab, "w1", "ufw allow 80,4740,4750/tcp; ufw allow 4789/udp; ufw --force enable; sysctl -qw net.ipv4.conf.all.rp_filter=1");
    let settings = "iptables -S; cd /proc/sys/net/ipv4/conf; grep . all/rp_filter eth0/rp_filter default/rp_filter all/send_redirects";
    let before = sh(&lab, "w1", settings);
    assert!(before.contains("-P FORWARD DROP"), "{before}");
    form(&lab);
    all_paths_work(&lab, "at first");
    docker_works(&lab);
    docker_stays_closed(&lab, &container);
    host_stays_closed(&lab);
    assert_eq!(sh(&lab, "w1", "cat /proc/sys/net/ipv4/conf/all/rp_filter"), "1\n");

    // The operator's own rules come before ours.
    let (world, rule) = (lab.ip("world"), format!("route reject to {} port 8000 proto tcp", lab.ip("world")));
    sh(&lab, "w1", &format!("ufw {rule}"));
    assert!(!reaches(&lab, "on-w1", &format!("{world}:8000")));
    sh(&lab, "w1", &format!("ufw {}; ufw reload", rule.replace("route", "route delete")));
    open_ports(&lab, "ufw allow");
    all_paths_work(&lab, "after a reload");
    sh(
        &lab,
        "w1",
        "for port in 80 443 4740 4750; do ufw delete allow $port/tcp; done; ufw delete allow 4790/udp; ufw delete allow 4791/udp",
    );
    leave(&lab);
    assert_eq!(sh(&lab, "w1", settings), before);
    docker_works(&lab);
}

#[test]
fn networking_works_when_iptables_nftables_and_docker_are_added_later() {
    let lab = hosts();
    form(&lab);
    let iptables = |program: &str, policy: &str, last: &str| {
        let rules = "-A INPUT -i lo -j ACCEPT\n-A INPUT -m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT";
        format!("{program}-restore <<END\n*filter\n:INPUT {policy}\n:FORWARD {policy}\n:OUTPUT ACCEPT\n{rules}\n{last}\nCOMMIT\nEND")
    };
    let nftables = "nft -f - <<END\nflush ruleset\ntable inet filter {
        chain input { type filter hook input priority 0; policy drop; iif lo accept; ct state established,related accept; }
        chain forward { type filter hook forward priority 0; counter reject; }
        chain output { type filter hook output priority 0; policy drop; oifname { lo, eth0 } accept; }\n}\nEND";
    for (program, load, unload) in [
        ("iptables-legacy", iptables("iptables-legacy", "DROP", ""), iptables("iptables-legacy", "ACCEPT", "")),
        (
            "iptables-nft",
            iptables("iptables-nft", "ACCEPT", "-A INPUT -j REJECT\n-A FORWARD -j REJECT"),
            "nft delete table ip filter".into(),
        ),
        ("nft", nftables.to_owned(), "nft delete table inet filter".to_owned()),
    ] {
        sh(&lab, "w1", &load);
        open_ports(&lab, program);
        all_paths_work(&lab, &format!("with {program}"));
        host_stays_closed(&lab);
        sh(&lab, "w1", &unload);
    }

    // Docker finds forwarding enabled and therefore sets no policy. It must not lose forwarding
    // when the node leaves.
    start_docker(&lab);
    docker_works(&lab);
    sh(&lab, "w1", "nft add table inet late; nft 'add chain inet late input { type filter hook input priority 0; }'");
    sh(&lab, "w1", "nft add rule inet late input iifname { lo, eth0, docker0 } accept; nft add rule inet late input drop");
    lab.until("the drift check adds our rules", || sh(&lab, "w1", "nft list table inet late").contains("jump cluster-").then_some(()));
    leave(&lab);
    docker_works(&lab);
    assert!(sh(&lab, "w1", "iptables -S FORWARD").contains("-P FORWARD DROP"));
}

#[test]
fn networking_works_when_firewalld_starts_later_and_reloads() {
    let lab = hosts();
    form(&lab);
    sh(&lab, "w1", "mkdir -p /run/dbus; dbus-daemon --system --fork >/dev/null; firewalld --nofork --nopid >/dev/null 2>&1 </dev/null &");
    lab.until("firewalld runs", || (lab.shell("w1", "firewall-cmd --state").code == 0).then_some(()));
    open_ports(&lab, "firewall-cmd");
    all_paths_work(&lab, "at first");
    host_stays_closed(&lab);
    sh(&lab, "w1", "firewall-cmd --reload");
    all_paths_work(&lab, "after a reload");
    let own_route = format!("{}/cgi-bin/index.cgi", lab.ip("w1"));
    let request = ["exec", "on-w1", "timeout", "2", "wget", "-qO-", "--header", "Host: m1.test", &format!("http://{own_route}")];
    lab.until("a container reaches the ports that the default zone opens", || (lab.try_run("m1", &request).code == 0).then_some(()));

    let container = start_docker(&lab);
    docker_works(&lab);
    lab.until("the drift check has seen Docker", || sh(&lab, "w1", "iptables -S FORWARD").contains("CLUSTER-").then_some(()));
    docker_stays_closed(&lab, &container);
    leave(&lab);
}

#[test]
fn init_rejects_an_overlay_port_in_use_by_swarm() {
    let mut lab = Lab::boot(&["m1"]);
    lab.start("m1");
    sh(&lab, "m1", "ip link add swarm type vxlan id 4096 dstport 4789; ip link set swarm up");
    let refused = lab.try_run("m1", &["init"]);
    assert!(refused.code != 0 && refused.err.contains("4789/udp is in use") && refused.err.contains("--data-port"), "{refused:?}");
    lab.run_ok("m1", &["init", "--data-port", "4790"]);
    lab.until("the overlay is up", || lab.try_run("m1", &["doctor"]).out.contains("ok    network").then_some(()));
    assert!(!sh(&lab, "m1", "nft list ruleset").contains("4789"));
}
