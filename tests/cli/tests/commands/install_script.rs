//! Tests of `deploy/install.sh`, with a release whose binaries are scripts that print their platform.

#![expect(clippy::unwrap_used, reason = "a test whose setup fails has failed")]

use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::path::Path;

use cluster_cli_tests::{CommandOutput, bash};
use tempfile::TempDir;

const MAKE_RELEASE: &str = r#"
    mkdir site tmp bin home; cd site
    for platform in x86_64 aarch64 macos-aarch64; do
      name=cluster-client-1.2.3-$platform
      mkdir -p $name/man; echo page >$name/man/cluster.1
      printf '#!/bin/sh\necho "cluster 1.2.3 for %s (client only)"\n' $platform >$name/cluster; chmod +x $name/cluster
      tar -czf $name.tar.gz $name; rm -r $name
    done
    sha256sum * >SHA256SUMS; cd ..
    for program in sh curl tar gzip awk sha256sum id mktemp mkdir dirname mv rm rmdir cat; do ln -s $(command -v $program) bin; done
    printf '#!/bin/sh\nif [ $1 = -m ]; then echo ${MACHINE:-x86_64}; else echo ${SYSTEM:-Linux}; fi\n' >bin/uname; chmod +x bin/uname"#;
const TARBALL: &str = "site/cluster-client-1.2.3-x86_64.tar.gz";

/// A release below `site` with its web server, and a machine whose programs are those in `bin`.
struct Machine {
    directory: TempDir,
    url: String,
}

impl Machine {
    fn new() -> Self {
        let (directory, listener) = (TempDir::new().unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
        let (site, url) = (directory.path().join("site"), format!("http://{}", listener.local_addr().unwrap()));
        std::thread::spawn(move || serve(&listener, &site));
        let machine = Self { directory, url };
        machine.shell(MAKE_RELEASE);
        machine
    }

    fn shell(&self, script: &str) -> String {
        let output = bash(self.directory.path(), script);
        assert_eq!(output.code, 0, "{}", output.text());
        output.stdout
    }

    /// Runs the script from standard input, as `curl | sh` does, after the shell text `setup`.
    fn install(&self, setup: &str) -> CommandOutput {
        let command = format!("PATH=$PWD/bin TMPDIR=$PWD/tmp no_proxy=127.0.0.1 sh -s -- --prefix home/local {}/", self.url);
        bash(self.directory.path(), &format!("{setup} {command} <$DEPLOY/install.sh"))
    }

    fn files(&self) -> String {
        self.shell("find home tmp | sort; find home -type f -exec sha256sum {} + | sort")
    }

    fn assert_refused(&self, setup: &str, error: &str) {
        let (before, output) = (self.files(), self.install(setup));
        assert!(output.code == 1 && output.stderr.contains(error) && output.stderr.contains("fix: "), "{}", output.text());
        assert_eq!(self.files(), before, "{}", output.text());
    }
}

fn serve(listener: &TcpListener, site: &Path) {
    for mut stream in listener.incoming().flatten() {
        let request: Vec<String> = BufReader::new(&stream).lines().map_while(Result::ok).take_while(|line| !line.is_empty()).collect();
        let file = std::fs::read(site.join(&request[0].split(' ').nth(1).unwrap()[1..]));
        let head = if file.is_ok() { "HTTP/1.0 200 OK\r\n\r\n" } else { "HTTP/1.0 404 Not Found\r\n\r\n" };
        let _ = stream.write_all(&[head.as_bytes(), &file.unwrap_or_default()].concat());
    }
}

#[test]
fn the_client_for_the_platform_is_installed_and_replaces_an_earlier_one() {
    let machine = Machine::new();
    for (setup, platform) in [("", "x86_64"), ("MACHINE=aarch64", "aarch64"), ("MACHINE=arm64 SYSTEM=Darwin", "macos-aarch64")] {
        let output = machine.install(setup);
        assert!(output.code == 0 && output.stderr.contains("does not use HTTPS"), "{}", output.text());
        assert_eq!(machine.shell("home/local/bin/cluster"), format!("cluster 1.2.3 for {platform} (client only)\n"));
    }
    assert_eq!(machine.shell("cat home/local/share/cluster/release-url"), format!("{}\n", machine.url));
    let files = machine.shell("find home tmp -type f -printf '%P\n' | sort");
    assert_eq!(files, "local/bin/cluster\nlocal/share/cluster/release-url\nlocal/share/man/man1/cluster.1\n");
}

#[test]
fn a_bad_download_leaves_the_installed_client_unchanged() {
    let machine = Machine::new();
    assert_eq!(machine.install("").code, 0);
    machine.assert_refused(&format!("truncate -s -1 {TARBALL};"), "does not match its checksum");
    machine.assert_refused(&format!("cp site/*3-aarch64.tar.gz {TARBALL};"), "does not match its checksum");
    machine.assert_refused(&format!("truncate -s 99 {TARBALL}; (cd site; sha256sum *.gz >SHA256SUMS);"), "is damaged");
    machine.assert_refused(&format!("rm {TARBALL};"), "cannot download");
    machine.assert_refused("echo '<html>Sign in</html>' >site/SHA256SUMS;", "does not list exactly one client for x86_64");
    machine.assert_refused("rm site/SHA256SUMS;", "cannot download");
}

#[test]
fn an_unsuitable_machine_is_left_unchanged() {
    let machine = Machine::new();
    machine.assert_refused("MACHINE=riscv64", "no binary for the architecture riscv64");
    machine.assert_refused("SYSTEM=FreeBSD", "no binary for FreeBSD");
    machine.assert_refused("SYSTEM=Darwin", "does not list exactly one client for macos-x86_64");
    let broken = format!("mkdir -p a/man; install /dev/null a/cluster; tar -czf {TARBALL} a; (cd site; sha256sum *.gz >SHA256SUMS);");
    machine.assert_refused(&broken, "the binary does not run on this machine");
    machine.shell("mkdir -p home/local/bin; printf '#!/bin/sh\necho cluster 1.0.0\n' >home/local/bin/cluster; chmod +x home/local/bin/*");
    machine.assert_refused("", "is not a client-only binary");
    machine.shell("rm home/local/bin/cluster; mkdir home/local/bin/cluster");
    machine.assert_refused("", "is a directory");
    machine.assert_refused("rm bin/curl;", "the program curl is missing");
}

#[test]
fn a_truncated_script_does_nothing() {
    let machine = Machine::new();
    let before = machine.files();
    let run = format!("TMPDIR=$PWD/tmp no_proxy=127.0.0.1 sh -s -- --prefix home/local {} 2>/dev/null || true", machine.url);
    let missing_bytes = "$(seq 2 20) $(seq 21 97 $(wc -c <$DEPLOY/install.sh))";
    assert_eq!(machine.shell(&format!("for missing in {missing_bytes}; do head -c -$missing $DEPLOY/install.sh | {run}; done")), "");
    assert_eq!(machine.files(), before);
}
