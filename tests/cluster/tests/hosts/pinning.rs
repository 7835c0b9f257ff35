//! Digest pinning. On every host, a service runs the image that its tag pointed to when the service
//! was last created or updated.

use cluster_lab::Lab;

/// Starts a registry on port 5000, without TLS. It stores its data in `/run/registry`.
const REGISTRY: &str = "mkdir -p /run/registry && printf 'version: 0.1\nstorage: {filesystem: {rootdirectory: /run/registry}}\nhttp: {addr: \":5000\"}\n' \
     >/run/registry.yml && { docker-registry serve /run/registry.yml >/dev/null 2>&1 </dev/null & echo $! >/run/registry.pid; }";

/// Pushes the image archive `$1` as `web:1`, with `RELEASE=$2` in its environment.
const PUSH: &str = r#"
set -e
at=http://127.0.0.1:5000/v2/web
cd "$(mktemp -d)"
tar -xf "$1"
sed "s/\"PORT=80\"/\"PORT=80\",\"RELEASE=$2\"/" "$(ls ./*.json | grep -v manifest)" >config
digest() { echo "sha256:$(sha256sum <"$1" | cut -d' ' -f1)"; }
point() { printf '{"mediaType":"application/vnd.oci.image.%s","digest":"%s","size":%s}' "$2" "$(digest "$1")" "$(stat -c %s "$1")"; }
for blob in config layer.tar; do
    place=$(curl -fsSi --retry 20 --retry-connrefused --retry-delay 1 -X POST "$at/blobs/uploads/" | tr -d '\r' | sed -n 's/^[Ll]ocation: //p')
    curl -fsS -X PUT -H 'Content-Type: application/octet-stream' --data-binary "@$blob" "$place&digest=$(digest "$blob")"
done
printf '{"schemaVersion":2,"mediaType":"application/vnd.oci.image.manifest.v1+json","config":%s,"layers":[%s]}' \
    "$(point config config.v1+json)" "$(point layer.tar layer.v1.tar)" >manifest
curl -fsS -X PUT -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' --data-binary @manifest "$at/manifests/1"
"#;

/// Returns the release of each container running on the hosts, concatenated.
fn releases(lab: &Lab, hosts: &[&str]) -> String {
    let script = r"for pid in $(pgrep -x httpd); do tr '\0' '\n' </proc/$pid/environ | sed -n 's/^RELEASE=//p'; done";
    hosts.iter().map(|host| lab.shell(host, script).out.replace('\n', "")).collect()
}

#[test]
fn a_service_is_pinned_to_one_image_digest_until_it_is_updated() {
    let hosts = ["m1", "w1", "w2"];
    let mut lab = Lab::boot(&hosts);
    let registry = format!("{}:5000", lab.ip("m1"));
    for host in hosts {
        lab.start_with(host, &["--insecure-registry", &registry]);
    }
    lab.form(&["m1"], &["w1", "w2"]);
    lab.shell("m1", REGISTRY);
    let push = |release: &str| {
        let pushed = lab.shell("m1", &format!("set -- '{}' {release}\n{PUSH}", lab.image().display()));
        assert_eq!(pushed.code, 0, "{}{}", pushed.out, pushed.err);
    };
    let image = format!("{registry}/web:1");
    let until = |what: &str, wanted: &str| lab.until(what, || (releases(&lab, &hosts) == wanted).then_some(()));

    push("1");
    lab.run_ok("m1", &["service", "create", "--name", "shop", "--replicas", "2", &image]);
    until("two of the first release", "11");
    assert_eq!(lab.list("m1", &["service", "ls"])[0]["Image"], image.as_str(), "the image is shown by its tag");
    push("2");
    lab.run_ok("m1", &["service", "scale", "shop=3"]);
    until("a new replica runs the same release", "111");
    lab.run_ok("m1", &["service", "update", "--image", &image, "shop"]);
    until("the same tag with other content is an update", "222");
    lab.run_ok("m1", &["service", "rollback", "shop"]);
    until("a rollback restores the first release", "111");

    lab.shell("m1", "kill $(cat /run/registry.pid)");
    let update = lab.run_ok("m1", &["service", "update", "--image", &image, "shop"]);
    assert!(update.err.contains("warning: could not resolve image"), "{}", update.err);
    assert_eq!(releases(&lab, &hosts), "111", "the service is unchanged if the tag cannot be resolved");
    let pruned = lab.run_ok("w1", &["image", "prune", "--all", "--force"]);
    assert!(pruned.out.contains("deleted: sha256:") && pruned.out.contains("Total reclaimed space: "), "{}", pruned.out);
    assert_eq!(lab.list("w1", &["image", "ls"]).len(), 1, "an image in use is not pruned");
}
