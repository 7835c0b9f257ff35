//! Differential tests against Debian's docker.io. Both daemons get the same `docker` commands, and
//! the same API requests recorded from other clients.

use cluster_lab::{CommandOutput, Lab};

use crate::docker::{UNTIL, script, standalone_lab};

/// The timeout of one script line.
const LINE_TIMEOUT_SECONDS: u32 = 120;

/// Returns a command's output and exit code, with IDs replaced by a placeholder.
fn normalize_output(CommandOutput { code, out, err }: CommandOutput) -> String {
    let said = format!("{out}{err}exit {code}");
    let ids: Vec<&str> = said.split(|letter: char| !letter.is_ascii_alphanumeric()).filter(|word| [25, 64].contains(&word.len())).collect();
    ids.iter().fold(said.clone(), |said, id| said.replace(id, "ID"))
}

/// Runs each line of a script against both daemons, and fails with a list of the differences.
fn compare(lines: &str) -> Lab {
    let lab = standalone_lab(&["m1", "d1"]);
    lab.shell("d1", "dockerd --data-root /var/lib/cluster/docker --exec-root /run/docker >/run/dockerd.log 2>&1 </dev/null &");
    lab.until("docker has the image", || (lab.shell("d1", &format!("docker load -i {}", lab.image().display())).code == 0).then_some(()));
    let (mut differences, file) = (Vec::new(), lab.directory().join("line"));
    let run = format!("timeout {LINE_TIMEOUT_SECONDS} sh {}", file.display());
    for line in lines.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let (line, meant) = line.split_once(" => ").map_or((line, None), |(line, meant)| (line, Some(meant.replace("\\n", "\n"))));
        assert!(std::fs::write(&file, format!("{UNTIL}\n{}{line}", include_str!("docker/words.sh"))).is_ok());
        let (ours, theirs) = std::thread::scope(|scope| {
            let theirs = scope.spawn(|| normalize_output(lab.shell("d1", &run)));
            (normalize_output(script(&lab, "m1", &run)), theirs.join().unwrap_or_default())
        });
        // A line that is broken, or that hangs on both daemons, proves nothing.
        let is_void = ["/line: ", "jq: ", "exit 124"].iter().any(|word| ours.contains(word));
        if is_void || ours != *meant.as_ref().unwrap_or(&theirs) {
            differences.push(format!("$ {line}\n--- ours\n{ours}\n--- docker's\n{theirs}"));
        }
    }
    assert!(differences.is_empty(), "{}\n{}", differences.join("\n\n"), lab.logs());
    lab
}

#[test]
fn container_commands_match_docker() {
    let lab = compare(include_str!("docker/containers.txt"));
    let left = "cd /var/lib/cluster; find runtime/containers plain/containers volumes -mindepth 1 | grep .";
    lab.until("no container data is left", || (lab.shell("m1", left).code != 0).then_some(()));
}

#[test]
fn image_and_service_commands_match_docker() {
    compare(include_str!("docker/cluster.txt"));
}

#[test]
fn recorded_requests_match_docker() {
    compare(include_str!("docker/requests.txt"));
}

#[test]
fn generated_services_match_docker() {
    let lab = standalone_lab(&["m1", "d1"]);
    let (socket, count) = (lab.directory().join("docker.sock"), std::env::var("CLUSTER_SPECS").unwrap_or("500".to_owned()));
    let start = format!("dockerd -H unix://{} --data-root /var/lib/cluster/docker --exec-root /run/docker", socket.display());
    lab.shell("d1", &format!("{start} >/run/dockerd.log 2>&1 </dev/null &"));
    let docker = format!("docker -H unix://{}", socket.display());
    lab.until("docker has the image", || (lab.shell("d1", &format!("{docker} load -i {}", lab.image().display())).code == 0).then_some(()));
    assert_eq!(lab.shell("d1", &format!("{docker} swarm init --advertise-addr {}", lab.ip("d1"))).code, 0);
    lab.form(&["m1"], &[]);
    let program = cluster_lab::lab::root().join("tests/docker/specs/compare.py");
    let compared = lab.shell("m1", &format!("python3 -B {} /run/cluster/docker.sock {} {count}", program.display(), socket.display()));
    assert_eq!(compared.code, 0, "{}{}", compared.out, compared.err);
}
