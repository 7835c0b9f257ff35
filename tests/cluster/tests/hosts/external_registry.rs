//! External registries that require credentials. After one login, their images run on all hosts,
//! and each blob is downloaded only once.

use std::collections::BTreeMap;

use cluster_lab::{CommandOutput, Lab, binary};

/// Starts a registry on port 5000, without TLS and with the password `geheim`. It stores its data
/// in `/run/registry` and logs each request.
const REGISTRY: &str = r#"
mkdir -p /run/registry
echo 'shop:$2b$04$./RiZZDs5D.5Z/uojXis5OLnUfPfcfRlKek9XxLgVwey74tpz2eCG' >/run/users
cat >/run/registry.yml <<EOF
version: 0.1
storage: {filesystem: {rootdirectory: /run/registry}}
http: {addr: ":5000"}
auth: {htpasswd: {realm: shop, path: /run/users}}
EOF
docker-registry serve /run/registry.yml >/run/registry.log 2>&1 </dev/null & echo $! >/run/registry.pid
"#;

/// Returns how often the registry sent each blob.
fn blob_download_counts(lab: &Lab) -> BTreeMap<String, usize> {
    let log = lab.shell("x1", r#"grep -o '"GET /v2/[^ ]*/blobs/[^ ]* HTTP[^"]*" 200' /run/registry.log"#).out;
    log.lines().fold(BTreeMap::new(), |mut sent, line| {
        *sent.entry(line.split(' ').nth(1).unwrap_or_default().to_owned()).or_default() += 1;
        sent
    })
}

/// Starts a registry on `x1`, which is not in the cluster, pushes an image of `bytes` bytes, and
/// returns the image's name.
fn start_registry_with_image(lab: &Lab, registry: &str, bytes: u32) -> String {
    start_custom_registry_with_image(lab, REGISTRY, registry, bytes)
}

/// Like [`start_registry_with_image`], with the registry that `script` starts.
fn start_custom_registry_with_image(lab: &Lab, script: &str, registry: &str, bytes: u32) -> String {
    lab.import("x1");
    lab.shell("x1", script);
    let (program, image) = (binary().display().to_string(), format!("{registry}/shop/web:1"));
    let build = format!("printf 'FROM web\nRUN head -c {bytes} /dev/urandom >/www/big' | {program} image build -q -t {image} -");
    let push = format!("CLUSTER_REGISTRY_PASSWORD=geheim {program} image push --user shop {image}");
    lab.until("the registry has the image", || (lab.shell("x1", &format!("{build} && {push}")).code == 0).then_some(()));
    image
}

fn login(lab: &Lab, registry: &str, password: &str) -> CommandOutput {
    let program = binary().display().to_string();
    lab.shell("m1", &format!("printf {password} | {program} login --username shop --password-stdin {registry}"))
}

#[test]
fn one_login_and_one_download_serve_all_hosts() {
    let hosts = ["m1", "m2", "w1", "w2", "x1"];
    let mut lab = Lab::boot(&hosts);
    let registry = format!("{}:5000", lab.ip("x1"));
    hosts.into_iter().for_each(|host| lab.start_with(host, &["--insecure-registry", &registry]));
    lab.form(&["m1", "m2"], &["w1"]);

    let image = start_registry_with_image(&lab, &registry, 3_000_000);
    let login = |password: &str| login(&lab, &registry, password);
    let refused = lab.try_run("m1", &["image", "pull", &image]);
    assert!(refused.code != 0 && refused.err.contains(&format!("cluster login {registry}")), "{refused:?}");
    let refused = login("wrong");
    assert!(refused.code != 0 && refused.err.contains("failed to log in"), "{refused:?}");
    let known = login("geheim");
    assert_eq!(known.code, 0, "{known:?}");
    let logins = lab.list("m2", &["registry", "ls"]);
    assert_eq!((logins.len(), logins[0]["User"].as_str()), (1, Some("shop")));

    lab.run_ok("m1", &["service", "create", "--name", "shop", "--mode", "global", &image]);
    lab.until_running("m1", "shop", 3);
    let sent = blob_download_counts(&lab);
    assert!(sent.len() >= 2 && sent.values().all(|times| *times == 1), "{sent:?}");

    // A host that joins after the registry is gone gets the image from the other nodes.
    lab.shell("x1", "kill $(cat /run/registry.pid)");
    lab.join("m1", "worker", &["w2"]);
    lab.until_running("m1", "shop", 4);
    lab.run_ok("m1", &["logout", &registry]);
    assert_eq!(lab.list("m1", &["registry", "ls"]).len(), 0);
}

/// The download takes two seconds. Meanwhile the leader is killed, and another manager's disk is
/// too full for the image.
#[test]
fn an_external_image_is_pulled_despite_a_lost_leader_and_a_full_disk() {
    let (managers, hosts) = (["m1", "m2", "m3"], ["m1", "m2", "m3", "w1", "w2", "x1"]);
    let mut lab = Lab::boot(&hosts);
    let registry = format!("{}:5000", lab.ip("x1"));
    lab.shell("m2", "mount -t tmpfs -o size=64m tmpfs /var/lib/cluster");
    hosts.into_iter().for_each(|host| lab.start_with(host, &["--insecure-registry", &registry]));
    lab.form(&managers, &["w1", "w2"]);
    let image = start_registry_with_image(&lab, &registry, 25_000_000);
    let known = login(&lab, &registry, "geheim");
    assert_eq!(known.code, 0, "{known:?}");
    lab.shell("m2", "head -c 45000000 /dev/zero >/var/lib/cluster/ballast");
    lab.shell("x1", "tc qdisc add dev eth0 root tbf rate 100mbit burst 64k latency 100ms");

    let words = ["service", "create", "--detach", "--name", "shop", "--constraint", "node.role==worker", "--replicas", "2", &image];
    lab.run_ok("m1", &words);
    let leader = lab.leader(&managers);
    let received = || lab.shell("x1", "awk '/eth0/ { print $10 }' /proc/net/dev").out.trim().parse::<u64>().unwrap_or_default();
    let before = received();
    lab.until("the registry sends", || (received() > before + 2_000_000).then_some(()));
    lab.kill_daemon(&leader, "KILL");
    let left = managers.into_iter().find(|manager| **manager != *leader).unwrap_or("m3");
    lab.until_running(left, "shop", 2);
}

/// A registry behind nginx at port 5000, which logs each request. While `/run/limited` exists it
/// responds as Docker Hub does at its limit.
const COUNTING_REGISTRY: &str = r#"
mkdir -p /run/registry
printf 'version: 0.1\nstorage: {filesystem: {rootdirectory: /run/registry}}\nhttp: {addr: "127.0.0.1:5001"}\n' >/run/registry.yml
docker-registry serve /run/registry.yml >/dev/null 2>&1 </dev/null &
cat >/run/nginx.conf <<'EOF'
user root; pid /run/nginx.pid; error_log /run/nginx.err; events {}
http {
    log_format short '$request_method $uri'; access_log /run/requests short;
    client_max_body_size 0; client_body_temp_path /run/body; proxy_temp_path /run/proxy;
    server {
        listen 5000;
        if (-f /run/limited) { return 429 '{"errors":[{"code":"TOOMANYREQUESTS","message":"You have reached your pull rate limit"}]}'; }
        location / { proxy_pass http://127.0.0.1:5001; proxy_set_header Host $http_host; }
    }
}
EOF
nginx -e /run/nginx.err -c /run/nginx.conf </dev/null >/dev/null 2>&1
"#;

/// Stores an index as `shop/web:$1`. It has a variant of the manifest of `shop/web:1` for each
/// further argument, which is an architecture, and an attestation for each of these.
const INDEX: &str = r#"
set -e
tag=$1; shift; cd "$(mktemp -d -p /run)"
at=http://127.0.0.1:5001/v2/shop/web/manifests; image=application/vnd.oci.image.manifest.v1+json; index=application/vnd.oci.image.index.v1+json
curl -fsS -H "Accept: $image" "$at/1" >original
for arch in "$@"; do for platform in "linux/$arch" unknown/unknown; do
    sed "s|^{|{\"annotations\":{\"note\":\"$tag $arch $platform\"},|" original >variant
    digest=sha256:$(sha256sum <variant | cut -d' ' -f1)
    curl -fsS -X PUT -H "Content-Type: $image" --data-binary @variant "$at/$digest"
    printf '{"mediaType":"%s","digest":"%s","size":%s,"platform":{"os":"%s","architecture":"%s"}}\n' \
        "$image" "$digest" "$(stat -c %s variant)" "${platform%/*}" "${platform#*/}" >>entries
done; done
jq -s --arg type "$index" '{schemaVersion: 2, mediaType: $type, manifests: .}' entries >index
curl -fsS -X PUT -H "Content-Type: $index" --data-binary @index "$at/$tag"
"#;

#[test]
fn a_deploy_minimizes_manifest_requests_and_fails_when_the_registry_refuses() {
    let hosts = ["m1", "m2", "m3", "w1", "x1"];
    let mut lab = Lab::boot(&hosts);
    let registry = format!("{}:5000", lab.ip("x1"));
    hosts.into_iter().for_each(|host| lab.start_with(host, &["--insecure-registry", &registry]));
    lab.form(&["m1", "m2", "m3"], &["w1"]);
    start_custom_registry_with_image(&lab, COUNTING_REGISTRY, &registry, 1_000);
    for index in ["all s390x ppc64le riscv64 386 arm mips64le arm64 amd64", "foreign s390x"] {
        let stored = lab.shell("x1", &format!("set -- {index}\n{INDEX}"));
        assert_eq!(stored.code, 0, "{stored:?}");
    }
    // The HEAD and GET requests for manifests since the last call.
    let requests = || {
        let log = lab.shell("x1", "grep /manifests/ /run/requests; : >/run/requests").out;
        ["HEAD ", "GET "].map(|method| log.lines().filter(|line| line.starts_with(method)).count())
    };
    let file = lab.directory().join("compose.yaml");
    let service = |name| format!("  {name}: {{image: '{registry}/shop/web:all'}}\n");
    assert!(std::fs::write(&file, format!("name: shop\nservices:\n{}", ["a", "b", "c", "d", "e"].map(service).concat())).is_ok());
    // A follower must wait while the leader retries its requests to the registry.
    let follower = if lab.leader(&hosts[..3]) == "m2" { "m3" } else { "m2" };
    let run = |words: &[&str]| lab.try_run(follower, &[words, &["-f", &file.display().to_string()]].concat());
    requests();

    let deployed = run(&["deploy", "-y"]);
    assert_eq!(deployed.code, 0, "{deployed:?}");
    assert_eq!(requests(), [2, 2], "a HEAD each for the plan and the deploy; a GET each for the index and the one platform in use");
    let again = run(&["deploy", "-y"]);
    let [heads, gets] = requests();
    assert!(again.code == 0 && (1..=2).contains(&heads) && gets == 0, "{heads} HEAD, {gets} GET: {again:?}");

    lab.run_ok("m1", &["service", "create", "--detach", "--name", "foreign", &format!("{registry}/shop/web:foreign")]);
    lab.until("the image's platform is named", || {
        let why = lab.try_run("m1", &["why", "foreign"]);
        (why.out + &why.err).contains("linux/s390x, for which the image is built").then_some(())
    });

    lab.shell("x1", "touch /run/limited");
    for words in [&["deploy", "-y"][..], &["plan"]] {
        let refused = run(words);
        assert!(refused.code != 0 && refused.err.contains("429 Too Many Requests: You have reached your pull rate limit"), "{refused:?}");
    }
    assert_eq!(run(&["deploy", "-y", "--resolve-image", "changed"]).code, 0);
    lab.shell("x1", "kill $(cat /run/nginx.pid); while [ -e /run/nginx.pid ]; do sleep 0.1; done");
    let offline = run(&["plan"]);
    assert!(offline.code == 0 && offline.err.contains("cannot be reached"), "{offline:?}");
}

/// The helper prints whatever password is in a file, like one for a registry whose passwords
/// expire.
#[test]
fn a_credential_helper_provides_the_current_password() {
    let mut lab = Lab::boot(&["m1", "x1"]);
    let registry = format!("{}:5000", lab.ip("x1"));
    ["m1", "x1"].into_iter().for_each(|host| lab.start_with(host, &["--insecure-registry", &registry]));
    lab.form(&["m1"], &[]);
    let image = start_registry_with_image(&lab, &registry, 1_000);
    let login = |helper: &str| lab.try_run("m1", &["login", "--credential-helper", helper, &registry]);
    for (helper, cause) in [("shop", "install it in the daemon's PATH"), ("../sh", "is not the name of a credential helper")] {
        let refused = login(helper);
        assert!(refused.code != 0 && refused.err.contains(cause), "{refused:?}");
    }
    let script = format!(
        r#"set -e; mount -t tmpfs tmpfs /usr/local/sbin; cat >/usr/local/sbin/docker-credential-shop <<'EOF'
#!/bin/sh
[ "$1 $(cat)" = "get {registry}" ] && password=$(cat /run/password) && printf '{{"Username":"shop","Secret":"%s"}}' "$password"
EOF
chmod +x /usr/local/sbin/docker-credential-shop; echo geheim >/run/password"#
    );
    assert_eq!(lab.shell("m1", &script).code, 0);
    let accepted = login("shop");
    assert_eq!(accepted.code, 0, "{accepted:?}");
    assert_eq!(lab.list("m1", &["registry", "ls"])[0]["CredentialHelper"], "shop");
    for (change, cause) in [("echo expired >/run/password", "401 Unauthorized"), ("rm /run/password", "docker-credential-shop failed")] {
        lab.shell("m1", change);
        let refused = lab.try_run("m1", &["image", "pull", &image]);
        assert!(refused.code != 0 && refused.err.contains(cause), "{refused:?}");
    }
    lab.shell("m1", "echo geheim >/run/password");
    lab.run_ok("m1", &["service", "create", "--name", "shop", &image]);
}
