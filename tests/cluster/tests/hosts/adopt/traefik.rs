//! A Compose project behind a real Traefik, in a cluster of two nodes. Traefik stays, and is then replaced.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::shop::Shop;
use crate::firewalls::PRIVATE_CONFIGURATION;

const PROJECT: &str = r#"
services:
  proxy:
    image: traefik
    command: [--global.checknewversion=false, --providers.docker, --providers.docker.exposedbydefault=false, --entrypoints.web.address=:80, --entrypoints.tls.address=:443]
    ports: ["80:80", "443:443"]
    volumes: [/var/run/docker.sock:/var/run/docker.sock:ro, ./acme:/acme]
  site:
    image: shop-web
    scale: 2
    labels: {traefik.enable: "true", traefik.http.routers.site.rule: Host(`site.test`), traefik.http.routers.site.entrypoints: web}
  secure:
    image: shop-web
    labels: {traefik.enable: "true", traefik.http.routers.secure.rule: Host(`secure.test`), traefik.http.routers.secure.tls: "true"}
  hidden:
    image: shop-web
    labels: {traefik.http.routers.hidden.rule: Host(`hidden.test`)}
"#;

/// Writes a certificate, and a store as Traefik keeps it, which also has an unusable one.
const CERTIFICATE: &str = r#"mkdir acme; openssl req -x509 -newkey rsa:2048 -nodes -subj /CN=secure.test -addext subjectAltName=DNS:secure.test \
    -addext basicConstraints=CA:FALSE -keyout key.pem -out cert.pem 2>/dev/null
    printf '{"le": {"Certificates": [{"certificate": "eA==", "key": "eA=="}, {"certificate": "%s", "key": "%s"}]}}' "$(base64 -w0 cert.pem)" "$(base64 -w0 key.pem)" >acme/acme.json"#;

fn install_traefik() -> PathBuf {
    let prefix = Path::new(env!("CARGO_TARGET_TMPDIR")).join("traefik");
    let program = prefix.join("bin/traefik");
    let mut install = Command::new("micromamba");
    install.args(["create", "--quiet", "--yes", "--override-channels", "--channel", "conda-forge", "traefik=3", "--prefix"]).arg(&prefix);
    assert!(program.exists() || install.status().is_ok_and(|status| status.success()), "micromamba cannot install Traefik");
    program
}

#[test]
fn traefik_stays_or_is_replaced_by_routes_with_its_certificates() {
    let shop = Shop::swarm();
    let (lab, address) = (&shop.lab, shop.lab.ip("m1"));
    std::fs::write(lab.directory().join("shop/blog.yaml"), PROJECT).unwrap();
    let traefik = install_traefik();
    shop.run(
        "m1",
        &format!(
            "mkdir image; cp {} image; printf 'FROM shop-web\\nCOPY traefik /\\nEXPOSE 80\\nENTRYPOINT [\"/traefik\"]' >image/Dockerfile",
            traefik.display()
        ),
    );
    shop.run("m1", &format!("{CERTIFICATE}; docker build -qt traefik image; docker compose -p blog -f blog.yaml up -d"));
    let status = |flags: &str| lab.shell("c1", &format!("curl -s -m 20 -o /dev/null -w '%{{http_code}}' {flags}/cgi-bin/orders")).out;
    let statuses = || ["site.test", "hidden.test"].map(|host| status(&format!("-H 'Host: {host}' http://{address}")));
    lab.until("Traefik serves", || (statuses() == ["200", "404"]).then_some(()));
    lab.run_ok("m1", &["adopt", "blog"]);
    lab.until("Traefik serves in the cluster", || (statuses() == ["200", "404"]).then_some(()));
    assert_eq!(lab.list("m1", &["route", "ls"]).len(), 0);
    lab.run_ok("m1", &["adopt", "blog", "--back"]);
    // Docker's ports pass the firewall without a rule, but those of routes do not.
    shop.run("m1", &format!("{PRIVATE_CONFIGURATION}; ufw allow from {}; ufw allow 443/tcp; ufw --force enable", lab.ip("w1")));
    assert_eq!(statuses(), ["200", "404"]);
    let refused = lab.try_run("m1", &["adopt", "blog", "--replace-traefik"]);
    assert!(refused.code == 1 && refused.err.contains("ufw allow 80/tcp") && !refused.err.contains("allow 443"), "{refused:?}");
    shop.run("m1", "ufw allow 80/tcp");
    lab.run_ok("m1", &["adopt", "blog", "--replace-traefik"]);
    assert_eq!(statuses(), ["200", "404"]);
    let certificate = lab.directory().join("shop/cert.pem");
    assert_eq!(status(&format!("--cacert {} --resolve secure.test:443:{address} https://secure.test", certificate.display())), "200");
    lab.run_ok("m1", &["service", "create", "--detach", "--name", "admin", "--route", "http://admin.test,port=80", "shop-web"]);
    let refused = lab.try_run("m1", &["adopt", "blog", "--back"]);
    assert!(refused.code == 8 && refused.err.contains("Docker needs port 80, which the service admin"), "{refused:?}");
    lab.run_ok("m1", &["service", "rm", "admin"]);
    lab.run_ok("m1", &["adopt", "blog", "--back"]);
    assert_eq!(statuses(), ["200", "404"]);
}
