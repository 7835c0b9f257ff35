//! Installs the client from a release directory on a web server, and sets up and upgrades hosts with it.

use cluster_lab::{CommandOutput, Lab, binary, containers};

pub(crate) fn client_binary() -> std::path::PathBuf {
    let client = std::env::var_os("CLUSTER_CLIENT_BIN").map_or_else(|| binary().with_file_name("cluster-client"), Into::into);
    assert!(client.exists(), "{} is missing: use tests/run, or set CLUSTER_CLIENT_BIN", client.display());
    client
}

/// Writes a release directory, serves it on the host `admin`, and returns its URL.
fn serve_release(lab: &Lab) -> String {
    let (site, full, client) = (lab.directory().join("site"), binary(), client_binary());
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/../../deploy/release-directory");
    let made = std::process::Command::new(script).args([&site, &full, &client]).output();
    assert!(made.as_ref().is_ok_and(|made| made.status.success()), "{made:?}");
    let served = lab.shell("admin", &format!("cd {} && sha256sum --check SHA256SUMS && busybox httpd -p 80", site.display()));
    for name in [".deb", ".rpm", "cluster-man-", "DEPENDENCIES.txt", "install.sh"] {
        assert!(served.code == 0 && served.out.contains(name), "{name}: {served:?}");
    }
    format!("http://{}", lab.ip("admin"))
}

/// Runs a shell command in the lab's directory on `admin`, where `cluster` is the installed client.
fn on_laptop(lab: &Lab, command: &str) -> CommandOutput {
    let variables = format!("PATH=$PWD/local/bin:$PWD/ssh:$PATH CLUSTER_HOST=ssh://root@{} no_proxy='*'", lab.ip("h1"));
    lab.shell("admin", &format!("cd {} && export {variables} && {command}", lab.directory().display()))
}

fn assert_a_full_disk_changes_nothing(lab: &Lab, url: &str) {
    assert_eq!(on_laptop(lab, "mkdir small && mount -t tmpfs -o size=1m tmpfs small").code, 0);
    for (temporary, prefix) in [("small", "local"), (".", "small/local")] {
        let refused = on_laptop(lab, &format!("TMPDIR={temporary} sh site/install.sh --prefix {prefix} {url}"));
        assert!(refused.code == 1 && refused.err.contains("free some space"), "{refused:?}");
        assert_eq!(on_laptop(lab, "find small local -mindepth 1; ls -d tmp.*").out, "");
    }
}

#[test]
fn a_client_from_a_release_sets_up_and_upgrades_hosts() {
    let lab = Lab::bare(&["h1", "h2"]);
    let url = serve_release(&lab);
    let succeed = |command: &str| {
        let output = on_laptop(&lab, command);
        assert_eq!(output.code, 0, "{command}: {output:?}\n{}", lab.logs());
        output
    };
    assert_a_full_disk_changes_nothing(&lab, &url);
    succeed(&format!("curl -fsSL {url}/install.sh | sh -s -- --prefix local {url}"));
    succeed("cluster --version | grep -F '(client only)' && grep -q replicas local/share/man/man1/cluster-service-create.1");
    succeed("grep -A1 SYNOPSIS local/share/man/man1/cluster-service-create.1 | grep -F '[OPTIONS]'");

    // An altered file and a release of another version reach no host.
    succeed("cd site && mkdir altered other && cp SHA256SUMS altered && for file in cluster-[0-9]*.tar.gz; do echo x >altered/$file; done");
    succeed("sed -E 's/cluster-[0-9.]+-/cluster-99.0.0-/' site/SHA256SUMS >site/other/SHA256SUMS");
    for (directory, error) in [("altered", "does not match its checksum"), ("other", "has version 99.0.0")] {
        let refused = on_laptop(&lab, &format!("cluster init --binary {url}/{directory} root@{}", lab.ip("h1")));
        assert!(refused.code != 0 && refused.err.contains(error), "{refused:?}");
        assert_eq!(lab.shell("h1", "ls -A /usr/bin | grep -E '^\\.?cluster($|\\.)'").out, "");
    }

    succeed(&format!("cluster init root@{}", lab.ip("h1")));
    // Bytes after the end of an ELF file change only its digest.
    succeed(&format!("echo earlier | cat {} - >earlier && cluster node add --binary earlier root@{}", binary().display(), lab.ip("h2")));
    succeed(&format!("cluster image import {} && cluster service create --name web web", lab.image().display()));
    succeed("cluster service scale web=5");
    let before = containers(&lab, "h1", "web");
    let digest = |host: &str| lab.shell(host, "cksum </proc/$(pgrep -xf '.*cluster daemon')/exe").out;
    assert_ne!(digest("h1"), digest("h2"));
    let upgraded = succeed(&format!("cluster upgrade {url}"));
    assert_eq!((upgraded.err.matches("Downloading").count(), upgraded.err.matches("already up to date").count()), (1, 1), "{upgraded:?}");
    assert_eq!(digest("h1"), digest("h2"));
    assert_eq!((before.len(), containers(&lab, "h1", "web")), (5, before));
}
