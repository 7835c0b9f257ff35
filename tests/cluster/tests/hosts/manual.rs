//! Runs the examples of the README, the tutorial and the guides as they are written, on fresh hosts.
//!
//! All `sh` blocks of a page run in order in one shell, which stops at the first failure. A block
//! after `<!-- not run: REASON -->` is skipped, and a block after `<!-- file: NAME -->` is written
//! to that file. The addresses `10.0.0.N` are replaced with those of the lab's hosts.

#![expect(clippy::expect_used, reason = "a failed setup step fails the test")]

use std::fs;
use std::path::Path;

use cluster_lab::{CommandOutput, Lab};

const HOSTS: [&str; 3] = ["h1", "h2", "h3"];

/// Serves the image archive `$1` as `nginx:1.27`, `nginx:1.28` and, with a `pg_isready` that always succeeds, as
/// `postgres:17`, from a registry on port 5000.
const SERVE_MIRROR: &str = r#"
mkdir /run/mirror && cd /run/mirror
echo '{version: 0.1, storage: {filesystem: {rootdirectory: /run/mirror/data}}, http: {addr: ":5000"}}' >registry.yml
docker-registry serve registry.yml >registry.log 2>&1 </dev/null &
tar -xf "$1"
original=$(jq -r '.[0].Config' manifest.json) repository=http://127.0.0.1:5000/v2/library/nginx
digest() { echo "sha256:$(sha256sum <"$1" | cut -d' ' -f1)"; }
descriptor() { printf '{"mediaType":"application/vnd.oci.image.%s","digest":"%s","size":%s}' "$2" "$(digest "$1")" "$(stat -c %s "$1")"; }
upload() {
    location=$(curl -fsS --retry 20 --retry-connrefused --retry-delay 1 -X POST -w '%header{location}' "$repository/blobs/uploads/")
    curl -fsS -X PUT -H 'Content-Type: application/octet-stream' --data-binary "@$1" "$location&digest=$(digest "$1")"
}
upload layer.tar
for tag in 1.27 1.28; do
    jq ".config.Env += [\"NGINX_VERSION=$tag\"]" "$original" >config
    upload config
    curl -fsS -X PUT -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' "$repository/manifests/$tag" \
        --data "{\"schemaVersion\":2,\"config\":$(descriptor config config.v1+json),\"layers\":[$(descriptor layer.tar layer.v1.tar)]}"
done
repository=http://127.0.0.1:5000/v2/library/postgres
printf '#!/bin/sh\n' | install -D /dev/stdin tools/bin/pg_isready
tar -C tools -cf tools.tar bin
jq ".rootfs.diff_ids += [\"$(digest tools.tar)\"]" "$original" >config
for file in layer.tar tools.tar config; do upload "$file"; done
layers="$(descriptor layer.tar layer.v1.tar),$(descriptor tools.tar layer.v1.tar)"
curl -fsS -X PUT -H 'Content-Type: application/vnd.oci.image.manifest.v1+json' "$repository/manifests/17" \
    --data "{\"schemaVersion\":2,\"config\":$(descriptor config config.v1+json),\"layers\":[$layers]}"
"#;

/// What the reader of the guides already has: an application, and the archive of its database's volume.
const APPLICATION: &str = r#"
```sh
printf 'FROM nginx:1.27\nCOPY migrate /migrate\n' >Dockerfile
printf '#!/bin/sh\necho "$DATABASE_URL" | grep -q "^postgres://postgres:[a-z0-9-][a-z0-9-]*@db/"\n' >migrate
chmod +x migrate
mkdir ../old-volume && echo 'order 1' >../old-volume/orders && tar -C ../old-volume -cf shop_data.tar .
```
"#;

/// Stores the variables of the production guide in a new cluster. Of the managers that the CI guide names, only
/// the first is running.
const SMALL_CLUSTER: &str = "
```sh
cluster init root@10.0.0.1
export CLUSTER_HOST=ssh://root@10.0.0.1
cluster env import --plain SITE_URL .env
rm .env
```
";

/// Converts the examples of a Markdown page to one shell script.
fn script(page: &str) -> String {
    let (mut script, mut previous, mut lines) = (String::new(), "", page.lines());
    while let Some(line) = lines.next() {
        if let Some(language) = line.trim_start().strip_prefix("```") {
            let block: String = lines.by_ref().take_while(|line| line.trim() != "```").flat_map(|line| [line, "\n"]).collect();
            let marker = previous.trim().strip_prefix("<!-- ").and_then(|rest| rest.strip_suffix(" -->")).unwrap_or_default();
            if let Some(name) = marker.strip_prefix("file: ") {
                script += &format!("cat >'{name}' <<'END_OF_FILE'\n{block}END_OF_FILE\n");
            } else if language == "sh" && !marker.starts_with("not run: ") {
                script += &block;
            }
        }
        previous = line;
    }
    script
}

fn read_page(path: &str) -> String {
    fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)).expect("the page exists")
}

/// Runs a script in an empty directory on the user's machine, and asserts that it succeeds.
fn run_script(lab: &Lab, name: &str, script: &str) -> CommandOutput {
    let directory = lab.directory().join(name);
    fs::create_dir(&directory).and_then(|()| fs::write(directory.with_extension("sh"), script)).expect("the script is written");
    let (directory, tools, image) = (directory.display(), lab.directory().join("ssh"), lab.image().display());
    let ran = lab.shell("admin", &format!("cd {directory} && PATH={}:$PATH timeout 600 sh -eux {directory}.sh {image}", tools.display()));
    assert!(ran.code == 0, "{name} exited with code {}:\n{}\n{}", ran.code, ran.out, ran.err);
    ran
}

/// Runs the examples of a page on hosts that have only an ssh server.
fn run_examples(page: &str) -> (Lab, CommandOutput) {
    let lab = Lab::bare(&HOSTS);
    run_script(&lab, "mirror", SERVE_MIRROR);
    // Docker Hub is mirrored. The name server refuses all queries, so no external name resolves.
    let admin = lab.ip("admin");
    let configure = format!(
        "mkdir -p /etc/cluster && echo 'registry-mirrors = [\"http://{admin}:5000\"]' >/etc/cluster/config.toml && \
         rm -f /etc/resolv.conf && echo 'nameserver {admin}' >/etc/resolv.conf"
    );
    let mut examples = script(page);
    for (number, host) in (1..).zip(HOSTS) {
        let configured = lab.shell(host, &configure);
        assert_eq!(configured.code, 0, "{configured:?}");
        examples = examples.replace(&format!("10.0.0.{number}"), &lab.ip(host));
    }
    let ran = run_script(&lab, "examples", &examples);
    (lab, ran)
}

#[test]
fn the_readme_examples_work() {
    let (lab, ran) = run_examples(&read_page("README.md"));
    assert_eq!((lab.list("h1", &["node", "ls"]).len(), lab.running("h1", "shop-web").len()), (3, 5), "{ran:?}");
}

#[test]
fn the_getting_started_examples_work() {
    let page = read_page("docs/getting-started.md");
    let (lab, ran) = run_examples(&page);
    assert!(ran.out.contains("second-password"), "the container did not get the new secret: {ran:?}");

    let prose = page.replace('\n', " ");
    let promised = |phrase: &str| prose.split_once(phrase).and_then(|(_, rest)| rest.split(['`', '.']).next()).expect("the page states it");
    assert!(ran.err.contains(&format!("error[{}]", promised("reports error `"))), "{ran:?}");
    assert!(ran.out.contains(&format!("exit code {}\n", promised("exits with code "))), "{ran:?}");
    assert_eq!(lab.run_ok("h1", &["service", "ls", "-q"]).out, "", "the last example removes all services");
}

#[test]
fn the_production_guide_works() {
    let (lab, ran) = run_examples(&[APPLICATION, &read_page("docs/production.md")].concat());
    let stored = lab.run_ok("h1", &["exec", "shop-db", "sh", "-c", "cat /var/lib/postgresql/data/orders; echo $POSTGRES_PASSWORD"]);
    assert_eq!(stored.out, "order 1\nthe-current-password\n", "{ran:?}");
    assert_eq!(lab.running("h1", "shop-web").len(), 2, "{ran:?}");
    assert!(!lab.list("h1", &["volume", "backups", "shop_data"]).is_empty(), "{ran:?}");
}

#[test]
fn the_ci_guide_works() {
    let production = read_page("docs/production.md");
    let (files, _) = production.split_once("## Create the cluster").expect("the guide begins with its files");
    let (lab, ran) = run_examples(&[APPLICATION, files, SMALL_CLUSTER, &read_page("docs/ci.md")].concat());
    assert!(ran.out.contains("https://shop-pr-42.preview.example.com"), "the preview has no URL: {ran:?}");

    let stacks = Vec::from_iter(lab.list("h1", &["stack", "ls"]).into_iter().map(|stack| stack["Name"].clone()));
    assert_eq!(stacks, ["shop", "shop-staging"], "the preview is gone");
    let image = |stack: &str| lab.list("h1", &["history", "-p", stack])[0]["Images"][format!("{stack}-web")].clone();
    assert!(image("shop").is_string(), "{ran:?}");
    assert_eq!(image("shop"), image("shop-staging"));
}

#[test]
fn markers_skip_a_block_or_write_it_to_a_file() {
    let page = "```sh\none\n```\n<!-- not run: slow -->\n```sh\ntwo\n```\n```text\nthree\n```\n<!-- file: a -->\n```yaml\nb: $c\n```\n";
    assert_eq!(script(page), "one\ncat >'a' <<'END_OF_FILE'\nb: $c\nEND_OF_FILE\n");
}
