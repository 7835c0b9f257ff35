//! Route certificates from a real ACME server. One order covers all hosts, even if failures
//! interrupt it.

use std::collections::BTreeSet;

use cluster_lab::Lab;
use cluster_lab::world::WORLD;

const QUARTER: u32 = 90 * 86_400;

/// Waits until the output of `cluster why` contains `words`.
fn until_why(lab: &Lab, name: &str, words: &str) {
    lab.until(&format!("`why {name}` prints: {words}"), || lab.try_run("m1", &["why", name]).out.contains(words).then_some(()));
}

fn serial(lab: &Lab, host: &str, name: &str) -> String {
    lab.shell(WORLD, &format!("openssl s_client -connect {}:443 -servername {name} | openssl x509 -noout -serial", lab.ip(host))).out
}

#[test]
fn a_new_leader_continues_the_order_and_a_new_host_serves_the_challenge() {
    const MANAGERS: [&str; 3] = ["m1", "m2", "m3"];
    const ALL: [&str; 5] = ["m1", "m2", "m3", "w1", "w2"];
    let mut lab = Lab::with_world(&MANAGERS, &["w1"], &["w2"]);
    lab.start("w2");
    lab.start_acme_server("m1", QUARTER, &[]);
    lab.set_dns_record("shop.test", &ALL[..4]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--route", "http://plain.test", "site"]);
    lab.until_served(&ALL[..4], "http://plain.test");
    // The order waits for a host whose router does not apply the new view.
    lab.shell("w1", &format!("kill -STOP {}", lab.routers("w1")[0]));
    lab.run_ok("m1", &["service", "update", "--detach", "--route-add", "https://shop.test", "web"]);
    lab.until("the order is in the log", || lab.list("m1", &["certificate", "ls"]).iter().any(|it| it["Ordered"] == true).then_some(()));
    let leader = lab.leader(&MANAGERS);
    lab.kill_daemon(&leader, "KILL");
    assert_eq!(lab.orders(), [1, 0]);
    lab.start(&leader);
    lab.join(&lab.leader(&MANAGERS), "worker", &["w2"]);
    lab.until_served(&["w2"], "http://plain.test");
    lab.set_dns_record("shop.test", &["w2", "w1", "m3", "m2", "m1"]);
    lab.shell("w1", &format!("kill -CONT {}", lab.routers("w1")[0]));
    lab.until_served(&ALL, "https://shop.test");
    assert_eq!((lab.orders(), BTreeSet::from(ALL.map(|host| serial(&lab, host, "shop.test"))).len()), ([1, 1], 1));

    // Routes keep working without any manager, even after a daemon and a router restart.
    MANAGERS.iter().for_each(|manager| lab.kill_daemon(manager, "KILL"));
    lab.kill_daemon("w1", "KILL");
    lab.start("w1");
    lab.shell("w2", &format!("kill -KILL {}", lab.routers("w2")[0]));
    for host in ALL {
        assert_eq!(lab.fetch(host, "--location http://shop.test").out, format!("0 bytes from {}", lab.ip(WORLD)), "{host}");
    }
}

#[test]
fn each_name_uses_a_working_challenge_and_a_wrong_name_is_not_ordered() {
    let lab = Lab::with_world(&["m1"], &["w1"], &[]);
    let add = |route| lab.run_ok("m1", &["service", "update", "--route-add", route, "web"]);
    lab.set_dns_record("away.test", &["m1", WORLD]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--route", "https://typo.test", "--route", "https://away.test", "site"]);
    until_why(&lab, "typo.test", "Let's Encrypt does not issue certificates for names like typo.test");

    let nobody = format!("https://{}:1/dir", lab.ip(WORLD));
    assert!(lab.run_ok("m1", &["certificate", "issuer", "set", &nobody]).err.contains("cannot currently reach the ACME server"));
    until_why(&lab, "web", "typo.test has no DNS address record");
    until_why(&lab, "web", &format!("away.test resolves to {}, which is not a host of this cluster", lab.ip(WORLD)));
    lab.set_dns_record("shop.test", &["w1"]);
    add("https://shop.test");
    add("https://*.wild.test");
    until_why(&lab, "web", "the ACME server did not respond");

    // The fallback issuer is used. It cannot connect to port 80, so the first order fails.
    lab.shell(WORLD, "nft 'add table ip t; add chain ip t c { type filter hook output priority 0; }; add rule ip t c tcp dport 80 reject'");
    lab.start_acme_server("m1", QUARTER, &["--fallback", "--dns-hook", &lab.world_path("dns-hook")]);
    lab.until_served(&["m1", "w1"], "https://any.wild.test");
    lab.until_served(&["m1", "w1"], "https://shop.test");
    assert_eq!(lab.orders(), [3, 2]);
    assert!(lab.fetch("w1", "https://typo.test").err.contains("unrecognized name"));

    let [chain, key] = ["own.pem", "own.key"].map(|file| lab.world_path(file));
    lab.shell(
        WORLD,
        &format!("openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=own -addext subjectAltName=DNS:typo.test -keyout {key} -out {chain}"),
    );
    assert!(lab.try_run("m1", &["certificate", "import", &chain, &lab.world_path("server.key")]).err.contains("the key does not match"));
    lab.run_ok("m1", &["certificate", "import", &chain, &key]);
    lab.until_served(&["m1", "w1"], &format!("--cacert {chain} https://typo.test"));
    let line = std::fs::read_to_string(&key).unwrap().lines().nth(20).unwrap().to_owned();
    for host in ["m1", "w1"] {
        assert_eq!(
            lab.shell(host, &format!("grep -rlsF -D skip -- '{line}' /var/lib/cluster /run")).out,
            "",
            "a key is stored in plaintext on {host}"
        );
    }

    // A route that is added again reuses its certificate.
    let before = serial(&lab, "w1", "shop.test");
    lab.run_ok("m1", &["service", "update", "--route-rm", "https://shop.test", "web"]);
    lab.until("the key has left the host", || serial(&lab, "w1", "shop.test").is_empty().then_some(()));
    add("https://shop.test");
    lab.until("it is back", || (serial(&lab, "w1", "shop.test") == before).then_some(()));

    // Restart the ACME server with a new root certificate and without the cluster's account.
    lab.until("the ACME server has exited", || (lab.shell(WORLD, "kill $(pgrep -x pebble)").code != 0).then_some(()));
    lab.shell(WORLD, "nft delete table ip t");
    lab.start_acme_server("m1", QUARTER, &[]);
    lab.run_ok("m1", &["certificate", "renew", "shop.test"]);
    lab.until_served(&["w1"], "https://shop.test");
}

#[test]
fn an_acme_server_that_requires_eab_and_then_hangs_gets_one_order_per_name() {
    let lab = Lab::with_world(&["m1"], &[], &[]);
    let key = lab.world_path("eab.key");
    std::fs::write(&key, "c2hhcmVkIHdpdGggdGhlIGF1dGhvcml0eSwgZm9yIHRlc3Rz\n").unwrap();
    ["shop.test", "late.test"].iter().for_each(|name| lab.set_dns_record(name, &["m1"]));
    lab.start_acme_server("m1", QUARTER, &[]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--route", "https://shop.test", "site"]);
    until_why(&lab, "web", "externalAccountBinding");
    let (directory, root) = (format!("https://{}:14000/dir", lab.ip(WORLD)), lab.world_path("server.pem"));
    lab.run_ok("m1", &["certificate", "issuer", "set", &directory, "--ca-file", &root, "--eab-id", "lab", "--eab-key-file", &key]);
    lab.until_served(&["m1"], "https://shop.test");

    lab.shell(WORLD, "kill -STOP $(pgrep -x pebble)");
    lab.run_ok("m1", &["service", "update", "--route-add", "https://late.test", "web"]);
    until_why(&lab, "web", "the ACME server did not respond");
    lab.shell(WORLD, "kill -CONT $(pgrep -x pebble)");
    lab.until_served(&["m1"], "https://late.test");
    assert_eq!(lab.orders(), [2, 2]);
}

/// As Cloudflare does, the proxy redirects plain HTTP to HTTPS. The name also has an address that
/// the leader has no route to.
#[test]
fn a_name_behind_a_redirecting_proxy_with_an_unreachable_address_is_ordered() {
    let lab = Lab::with_world(&["m1"], &[], &["proxy", "far"]);
    let at = lab.directory().join("proxy").display().to_string();
    let servers = format!(
        "server {{ listen 80; return 301 https://$host$request_uri; }} server {{ listen 443 ssl; ssl_certificate {at}/tls.pem; \
         ssl_certificate_key {at}/tls.pem; location / {{ proxy_pass http://{}; proxy_set_header Host $host; }} }}",
        lab.ip("m1")
    );
    std::fs::write(format!("{at}/nginx.conf"), format!("user root; pid /run/nginx.pid; events {{}} http {{ access_log off; {servers} }}"))
        .unwrap();
    let certificate =
        format!("openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=proxy -keyout {at}/tls.pem -out {at}/crt");
    let started = lab.shell(
        "proxy",
        &format!("{certificate} && cat {at}/crt >>{at}/tls.pem && nginx -e {at}/errors -c {at}/nginx.conf >/dev/null 2>&1"),
    );
    assert_eq!(started.code, 0, "{started:?}");
    lab.shell("m1", &format!("ip route add unreachable {}", lab.ip("far")));
    lab.set_dns_record("shop.test", &["proxy", "far"]);
    lab.start_acme_server("m1", QUARTER, &[]);
    lab.run_ok("m1", &["service", "create", "--name", "web", "--route", "https://shop.test", "site"]);
    lab.until("the ACME server has an order", || (lab.orders()[0] > 0).then_some(()));
}
