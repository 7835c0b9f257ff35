//! Building images from Dockerfiles, distributing them across the cluster, and running them.

use std::collections::BTreeSet;
use std::fs;

use cluster_lab::{Lab, Project, binary, containers};

const DOCKERFILE: &str = r#"
ARG BASE=web
FROM ${BASE} AS made
ARG GREETING=hello
WORKDIR /made
RUN <<EOF
echo "$GREETING from the build" >page
ln -s page link
EOF

FROM web
COPY --from=made /made/link /made/
COPY --chmod=755 run.sh notes* /srv/
ENV WHO=builder
CMD ["/srv/run.sh"]
"#;

#[test]
fn an_image_is_built_and_a_service_runs_it() {
    let lab = Lab::cluster(&["m1"], &[]);
    let directory = lab.directory().join("app");
    let write = |name: &str, text: &str| {
        assert!(fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join(name), text)).is_ok(), "{name}")
    };
    write("Dockerfile", DOCKERFILE);
    write("run.sh", "#!/bin/sh\ncat /made/link\necho \"$WHO\"; ls /srv\nexec sleep 1000\n");
    write("notes.txt", "1");
    write("notes.secret", "2");
    write(".dockerignore", "*.secret\n");
    let build = |words: &str| lab.shell("m1", &format!("cd {} && {} image build {words}", directory.display(), binary().display()));
    let built = build("-t app:1 --build-arg GREETING=moin .");
    assert!(built.code == 0 && built.out.starts_with("sha256:") && built.err.contains("[made 3/3] RUN <<EOF"), "{built:?}");

    lab.run_ok("m1", &["service", "create", "--name", "app", "app:1"]);
    lab.until("all expected lines are logged", || {
        let said = lab.run_ok("m1", &["service", "logs", "app"]).out;
        ["moin from the build", "builder", "notes.txt", "run.sh"].iter().all(|line| said.contains(line)).then_some(())
    });
    assert!(!lab.run_ok("m1", &["service", "logs", "app"]).out.contains("secret"));

    // A failed build reports the line and the step's output, and creates no image.
    write("Dockerfile", "FROM web\nRUN echo trying; exit 3\n");
    let failed = build("-t app:2 .");
    assert!(failed.code != 0 && failed.err.contains("trying") && failed.err.contains(">   2 | RUN echo trying; exit 3"), "{failed:?}");
    assert!(!lab.run_ok("m1", &["image", "ls"]).out.contains("app:2"));
}

#[test]
fn an_image_that_one_host_has_built_runs_on_all_and_outlives_that_host() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1"]);
    let directory = lab.directory().join("app");
    assert!(
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join("Dockerfile"), "FROM web\nRUN echo here >/www/page\n"))
            .is_ok()
    );
    let built = lab.shell("m3", &format!("{} image build -t app {}", binary().display(), directory.display()));
    assert_eq!(built.code, 0, "{built:?}");
    lab.power_off("m3");
    lab.run_ok("m1", &["service", "create", "--name", "app", "--mode", "global", "app"]);
    lab.until("it runs on all other hosts", || {
        let hosts: BTreeSet<String> = lab.running("m1", "app").iter().map(|task| task["Node"].to_string()).collect();
        (hosts.len() == 3).then_some(())
    });
}

#[test]
fn a_build_supports_each_progress_format_and_context_source() {
    let lab = Lab::cluster(&["m1"], &[]);
    let directory = lab.directory().join("app");
    let text = "FROM web\nCOPY . /app\nRUN ls -A /app >/list; date +%N >/now\n";
    let made = fs::create_dir_all(directory.join("sub"))
        .and_then(|()| fs::write(directory.join("Dockerfile"), text))
        .and_then(|()| fs::write(directory.join("sub/secret"), "1"))
        .and_then(|()| fs::write(directory.join(".dockerignore"), "**/secret\n.dockerignore"));
    assert!(made.is_ok(), "{made:?}");
    let ask = |command: &str| {
        lab.shell(
            "m1",
            &format!("cd {} && {}", directory.display(), command.replace("build", &format!("{} image build", binary().display()))),
        )
    };
    let must = |command: &str| {
        let answer = ask(command);
        assert_eq!(answer.code, 0, "{command}: {answer:?}");
        answer
    };
    let first = must("build .");
    assert!(first.err.contains("] RUN ls") && !first.err.contains("CACHED"), "{first:?}");
    // The same files give the same image, whether they come from a local directory, a tar archive,
    // or a directory that the daemon cannot access.
    let again = must("build .");
    assert!(again.out == first.out && again.err.matches("CACHED").count() == 2, "{again:?}");
    let unseen = "unshare -m sh -c 'cp -r . ../copy && mount -t tmpfs none /mnt && cp -r ../copy/. /mnt && build -q /mnt'";
    for command in ["build -q .", "tar c . | build -q -", "tar cz . | build -q -f Dockerfile -", unseen] {
        let answer = must(command);
        assert_eq!((answer.out.as_str(), answer.err.as_str()), (first.out.as_str(), ""), "{command}");
    }
    assert_ne!(must("build -q --no-cache .").out, first.out);
    let told = must("build --progress json --label a=b .").out;
    let told: Vec<serde_json::Value> = told.lines().filter_map(|line| serde_json::from_str(line).ok()).collect();
    assert!(
        told.first().is_some_and(|event| event["event"] == "began") && told.last().is_some_and(|last| last["image"].is_string()),
        "{told:?}"
    );

    // With `SOURCE_DATE_EPOCH`, even uncached builds are reproducible.
    let dated = "printf 'FROM web\\nRUN echo a >/a' | SOURCE_DATE_EPOCH=1000000000 build -q --no-cache -";
    assert_eq!(must(dated).out, must(dated).out);
    let hungry = ask("printf 'FROM web\\nRUN head -c 64m /dev/zero | tail -c 64m >/dev/null' | build --memory 16m -");
    assert!(hungry.code != 0 && hungry.err.contains("memory limit"), "{hungry:?}");
    let foreign = ask("build --platform linux/s390x .");
    assert!(foreign.code != 0 && foreign.err.contains("cannot build for linux/s390x"), "{foreign:?}");
}

/// The context is sent to the other host, the image is tagged locally, and it runs on every host.
#[test]
fn an_image_is_built_on_another_host() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let program = binary().display().to_string();
    // No other host has this directory. The sleep is needed because a file that was just written
    // would be sent twice.
    let made = lab.shell(
        "m1",
        "mkdir /run/app && cd /run/app && head -c 30000000 /dev/urandom >page && touch gone &&
         printf 'FROM web\nCOPY . /www/\nRUN test -s /www/page' >Dockerfile && sleep .1",
    );
    assert_eq!(made.code, 0, "{made:?}");
    let build = |node: &str| lab.shell("m1", &format!("{program} image build --node {node} -t app:1 /run/app"));
    let sent = || lab.shell("m1", "awk '/eth0/ { print $10 }' /proc/net/dev").out.trim().parse::<u64>().unwrap_or_default();
    let built = build("w1");
    assert!(built.code == 0 && built.out.starts_with("sha256:"), "{built:?}");
    let before = sent();
    assert!(before > 30_000_000, "{before} bytes were sent");
    let again = build("w1");
    assert!(again.out == built.out && again.err.matches("CACHED").count() == 2, "{again:?}");
    let images = |host: &str| {
        let rows = lab.list("m1", &["system", "df", host]);
        rows.iter().find(|row| row["Type"] == "Images").and_then(|row| row["TotalCount"].as_str()).unwrap_or_default().to_owned()
    };
    assert_eq!((images("m1").as_str(), images("w1").as_str()), ("1", "2"), "only its builder has it yet");

    // Only new files are sent, and deleted files are also deleted on the builder.
    lab.shell("m1", "cd /run/app && echo new >small && rm gone");
    let changed = build("w1");
    assert!(changed.code == 0 && changed.out != built.out, "{changed:?}");
    let look = format!("printf 'FROM app:1\nRUN test -e /www/small -a ! -e /www/gone' | {program} image build --node w1 -");
    let looked = lab.shell("m1", &look);
    assert_eq!(looked.code, 0, "{looked:?}");
    assert!(sent() - before < 10_000_000, "{} bytes were sent again", sent() - before);

    lab.run_ok("m1", &["service", "create", "--name", "app", "--mode", "global", "app:1"]);
    lab.until_running("m1", "app", 2);
    let unknown = build("w7");
    assert!(unknown.code == 3 && unknown.err.contains("w7"), "{unknown:?}");
}

const PIPELINE_COMPOSE: &str = "
services:
  app:
    image: app
    build:
      context: .
      extra_hosts: ['files.example:ADDRESS']
      shm_size: 96m
      additional_contexts: {assets: ./assets, base: 'service:base', tools: 'docker-image://web'}
    deploy: {mode: global}
    x-shedule: misspelled
  base:
    image: base
    build: {dockerfile_inline: \"FROM web\\nRUN echo base >/base\"}
    deploy: {replicas: 0}
";

const PIPELINE_DOCKERFILE: &str = "
FROM base
COPY --from=assets logo /
COPY --from=tools /bin/busybox /tool
ADD http://ADDRESS:8000/logo /added
RUN wget -qO /fetched http://files.example:8000/logo && df -k /dev/shm | grep -o 98304 | head -n 1 >/shm
RUN --mount=type=cache,target=/cache touch /cache/deployer
";

/// The pipeline's host runs no daemon. It also serves the file that the build downloads.
#[test]
fn a_deploy_token_builds_and_deploys_without_host_access() {
    let lab = Lab::cluster_with_extra_hosts(&["m1"], &["w1"], &["ci"]);
    let (project, directory) = (Project::new(&lab, "shop"), lab.directory().join("shop"));
    project.write("compose.yaml", &PIPELINE_COMPOSE.replace("ADDRESS", &lab.ip("ci")));
    project.write("Dockerfile", &PIPELINE_DOCKERFILE.replace("ADDRESS", &lab.ip("ci")));
    fs::create_dir(directory.join("assets")).unwrap();
    project.write("assets/logo", "logo\n");
    let assets = directory.join("assets").display().to_string();
    let serve = |host, address| lab.spawn_program(host, "busybox", &["httpd", "-f", "-p", address, "-h", &assets]);
    let servers = [serve("ci", "8000"), serve("m1", "127.0.0.1:8000")];
    let [reader, deployer, operator] = ["read", "deploy", "operator"].map(|role| {
        let token = lab.run_ok("m1", &["token", "create", "--role", role, role]).out;
        format!("CLUSTER_HOST={} CLUSTER_TOKEN={} $CLUSTER_BIN", lab.ip("m1"), token.trim())
    });

    let deployed = lab.shell("ci", &format!("cd {} && {deployer} deploy --yes", directory.display()));
    assert!(deployed.code == 0 && deployed.err.contains("warning: x-shedule has no effect"), "{deployed:?}\n{}", lab.logs());
    lab.until_running("m1", "shop-app", 2);
    let files = lab.run_ok("m1", &["exec", "shop-app", "cat", "/base", "/logo", "/added", "/fetched", "/shm"]).out;
    assert_eq!(files, "base\nlogo\nlogo\nlogo\n98304\n");

    let build = |client: &str, flags: &str, text: &str| lab.shell("ci", &format!("echo '{text}' | {client} image build {flags} -"));
    let succeeds = |client: &str, flags: &str, text: &str| {
        let built = build(client, flags, text);
        assert_eq!(built.code, 0, "{text}: {built:?}");
    };
    let fails = |client: &str, flags: &str, text: &str, reason: &str| {
        let refused = build(client, flags, text);
        assert!(refused.code != 0 && refused.err.contains(reason), "{text}: {refused:?}");
    };
    // A build finds the newest image of a tag, even if another node built it.
    for release in [1, 2] {
        succeeds(&deployer, "--node w1 -t base", &format!("FROM web\nRUN echo {release} >/base"));
        succeeds(&deployer, "", &format!("FROM base\nRUN grep {release} /base"));
    }
    // Only an operator reaches the server on the manager's loopback address.
    for step in ["ADD http://localhost:8000/logo /", "RUN wget http://127.0.0.1:8000/logo"] {
        succeeds(&operator, "", &format!("FROM web\n{step}"));
        fails(&deployer, "", &format!("FROM web\n{step}"), "refused");
    }
    let cached = "FROM web\nRUN --network=none --mount=type=cache,target=/cache test ! -e /cache/deployer";
    succeeds(&operator, "", cached);
    fails(&deployer, "", cached, "exit code 1");
    fails(&deployer, "--network host", "FROM web", "requires the operator role");
    fails(&deployer, "", "FROM web\nRUN --network=host true", "requires the operator role");
    fails(&deployer, "", &format!("FROM web\nADD http://{}:8000/a.git /", lab.ip("ci")), "requires the operator role");
    fails(&reader, "", "FROM web", "the role deploy is required");
    lab.run_ok("m1", &["node", "update", "--availability", "pause", "m1"]);
    fails(&deployer, "--node m1", "FROM web", "its availability is pause");
    succeeds(&deployer, "", "FROM web\nRUN true");
    let routes = lab.shell("m1", "ip route").out;
    assert!(!routes.lines().any(|route| route.starts_with("169.254.4.")), "a build has left a namespace behind: {routes}");
    for mut server in servers {
        let _ = server.kill().and_then(|()| server.wait());
    }
}

#[test]
fn a_build_is_stopped_after_its_daemon_is_killed() {
    let mut lab = Lab::cluster(&["m1"], &[]);
    let build = format!("printf 'FROM web\nRUN sleep 54321' | {} image build - >/dev/null 2>&1 &", binary().display());
    lab.shell("m1", &build);
    let sleeps = |lab: &Lab| lab.shell("m1", "pgrep -fx 'sleep 54321'").out.lines().count();
    lab.until("the build sleeps", || (sleeps(&lab) > 0).then_some(()));
    lab.kill_daemon("m1", "KILL");
    lab.start("m1");
    lab.until("the build's processes are gone", || (sleeps(&lab) == 0).then_some(()));
}

/// Two of five hosts are lost, each of which stores the image. The image is replicated again and
/// runs on all remaining hosts.
#[test]
fn an_image_survives_the_loss_of_hosts_that_store_it() {
    let mut lab = Lab::cluster(&["m1", "m2", "m3"], &["w1", "w2"]);
    let directory = lab.directory().join("app");
    assert!(
        fs::create_dir_all(&directory)
            .and_then(|()| fs::write(directory.join("Dockerfile"), "FROM web\nRUN echo here >/www/page\n"))
            .is_ok()
    );
    let built = lab.shell("m1", &format!("{} image build -t app {}", binary().display(), directory.display()));
    assert_eq!(built.code, 0, "{built:?}");
    let images = lab.list("m1", &["image", "ls", "--filter", "reference=app"]);
    let manifest = images[0]["Digest"].as_str().unwrap_or_default().trim_start_matches("sha256:").to_owned();
    let (mut left, mut lost) = (vec!["m1", "w1", "w2", "m2", "m3"], Vec::new());
    let keep = |hosts: &[&str]| hosts.iter().filter(|host| lab.disk(host).join("registry/blobs/sha256").join(&manifest).exists()).count();
    assert!(keep(&left) >= 3, "{images:?}");
    for _ in 0..2 {
        // Keep a quorum of two managers.
        let managers = left.iter().filter(|host| host.starts_with('m')).count();
        let fits = |host: &&str| **host != *"m1" && keep(&[host]) == 1 && (managers == 3 || host.starts_with('w'));
        let victim = left.iter().position(fits).unwrap_or(1);
        lost.push(left.remove(victim));
        lab.cut_power(lost[lost.len() - 1]);
        lab.until("others have copied it", || (keep(&left) >= 2).then_some(()));
    }
    lab.run_ok("m1", &["service", "create", "--name", "app", "--mode", "global", "app"]);
    lab.until_running("m1", "app", 3);
    lost.into_iter().for_each(|host| lab.wait_for_daemon_exit(host));
}

/// The update pauses after its first replica. The other hosts still prefetch the new image, and
/// protect it from pruning.
#[test]
fn an_update_prefetches_its_image_on_the_remaining_hosts() {
    let hosts = ["m1", "w1", "w2", "w3"];
    let lab = Lab::cluster(&hosts[..1], &hosts[1..]);
    let directory = lab.directory().join("app");
    let build = |release: &str| {
        let text = format!("FROM web\nRUN echo {release} >/www/page\n");
        assert!(fs::create_dir_all(&directory).and_then(|()| fs::write(directory.join("Dockerfile"), text)).is_ok());
        let image = format!("app:{release}");
        let built = lab.shell("m1", &format!("{} image build -t {image} {}", binary().display(), directory.display()));
        assert_eq!(built.code, 0, "{built:?}");
        let images = lab.list("m1", &["image", "ls", "--filter", &format!("reference={image}")]);
        images[0]["Digest"].as_str().unwrap().to_owned()
    };
    build("1");
    let digest = build("2");
    let with_image = || {
        let has = |host: &&&str| fs::read_to_string(lab.disk(host).join("images/index.json")).is_ok_and(|index| index.contains(&digest));
        hosts.iter().filter(has).count()
    };
    lab.run_ok("m1", &["service", "create", "--name", "app", "--replicas", "4", "--update-monitor", "300ms", "app:1"]);
    let first = containers(&lab, "m1", "app");
    assert_eq!((with_image(), first.len()), (1, 4), "only its builder has the second release");
    lab.run_ok("m1", &["service", "update", "--canary", "1", "--image", "app:2", "app"]);
    lab.until("all hosts have it", || (with_image() == 4).then_some(()));
    let prune = || hosts.iter().for_each(|host| drop(lab.run_ok(host, &["image", "prune", "--all", "--force"])));
    prune();
    let kept = || containers(&lab, "m1", "app").intersection(&first).count();
    assert_eq!((with_image(), kept()), (4, 3), "the pending update protects the image, and no old task has stopped for it");

    lab.run_ok("m1", &["rollout", "promote", "app"]);
    assert_eq!((with_image(), kept()), (4, 0));
    lab.run_ok("m1", &["service", "rm", "app"]);
    lab.until("the image is pruned once the service is gone", || {
        prune();
        (with_image() == 0).then_some(())
    });
}

/// Committing a container on another host creates a cluster image with the container's changes, but
/// without its volumes and secrets.
#[test]
fn a_committed_container_becomes_a_cluster_image() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let made = lab.shell("m1", &format!("printf hush | {} secret create password -", binary().display()));
    assert_eq!(made.code, 0, "{made:?}");
    let words = "service create --name web --constraint node.hostname==w1 --secret password --env WHO=web --env FROM=w1 \
                 --mount source=data,target=/var/data/kept web";
    lab.run_ok("m1", &words.split_whitespace().collect::<Vec<_>>());
    lab.until_running("m1", "web", 1);
    let change = "mkdir /made && echo mine >/made/file && ln /made/file /made/link && echo lent >/var/data/kept/file && rm -r /www && \
                  mkdir /www && echo new >/www/page && rm /bin/vi";
    lab.run_ok("m1", &["exec", "web", "sh", "-ec", change]);

    let refused = lab.try_run("m1", &["commit", "-c", "USER a", "-c", "RUN x", "web", "snap:1"]);
    assert!(refused.code != 0 && refused.err.contains("change 2: instructions that change files are not allowed"), "{refused:?}");
    let words = ["commit", "-a", "Ann", "-m", "as it was", "-c", "CMD [\"sleep\", \"1000\"]", "-c", "ENV WHO=snap", "web", "snap:1"];
    let made = lab.run_ok("m1", &words);
    assert!(made.out.starts_with("sha256:") && made.out.lines().count() == 1, "{made:?}");
    assert_eq!(lab.run_ok("m1", &["exec", "web", "cat", "/made/file"]).out, "mine\n", "the container keeps running");

    lab.run_ok("m1", &["service", "create", "--name", "snap", "--constraint", "node.hostname==m1", "--user", "0", "snap:1"]);
    lab.until_running("m1", "snap", 1);
    let look = "cat /made/file /www/page; stat -c %h /made/link; ls -Ad /made /www/* /bin/vi /run/* /var/* 2>/dev/null; echo $WHO $FROM";
    let found = lab.run_ok("m1", &["exec", "snap", "sh", "-c", look]).out;
    assert_eq!(found, "mine\nnew\n2\n/made\n/www/page\nsnap w1\n", "the image has the container's changes, but not its mounts");
    let history = lab.run_ok("m1", &["image", "history", "--format", "json", "snap:1"]).out;
    let newest: serde_json::Value = serde_json::from_str(history.lines().next().unwrap_or_default()).unwrap_or_default();
    assert_eq!(newest["Comment"], "as it was", "{history}");
    let shown = lab.run_ok("m1", &["image", "inspect", "snap:1"]).out;
    assert!(shown.contains("\"Author\": \"Ann\""), "{shown}");
}

#[test]
fn each_host_reports_its_disk_usage() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    let words = "service create --name web --constraint node.hostname==w1 --mount source=data,target=/data web";
    lab.run_ok("m1", &words.split_whitespace().collect::<Vec<_>>());
    lab.until_running("m1", "web", 1);
    lab.run_ok("m1", &["exec", "web", "sh", "-c", "head -c 3m /dev/zero >/data/a; head -c 5m /dev/zero >/b"]);
    let found = lab.list("w1", &["system", "df"]);
    let counts = |host: &str, kind: &str| {
        let row = found.iter().find(|row| row["Node"] == host && row["Type"] == kind).cloned().unwrap_or_default();
        (row["TotalCount"].as_str().unwrap_or_default().to_owned(), row["Active"].as_str().unwrap_or_default().to_owned())
    };
    let one = ("1".to_owned(), "1".to_owned());
    assert_eq!((counts("", "Images"), counts("", "Containers"), counts("", "Local Volumes")), (one.clone(), one.clone(), one), "{found:?}");

    let all = lab.list("m1", &["system", "df", "--all"]);
    assert_eq!(all.iter().map(|row| &row["Node"]).filter(|node| **node == "w1").count(), all.len() / 2, "{all:?}");
    let things = lab.list("m1", &["system", "df", "-v", "w1"]);
    let size = |kind: &str, name: &str| {
        let thing = things.iter().find(|row| row["Type"] == kind && row["Name"] == name);
        thing.and_then(|thing| thing["Size"].as_str()).unwrap_or_default().to_owned()
    };
    assert!(size("Local Volumes", "data").starts_with("3") && size("Containers", "web.1").starts_with("5"), "{things:?}");
}

#[test]
fn an_image_store_on_its_own_file_system_shares_its_imports() {
    let mut lab = Lab::boot(&["m1", "w1"]);
    assert_eq!(
        lab.shell(
            "m1",
            "chmod 700 /var/lib/cluster && mkdir /var/lib/cluster/images && mount -t tmpfs -o mode=700 tmpfs /var/lib/cluster/images"
        )
        .code,
        0
    );
    ["m1", "w1"].into_iter().for_each(|host| lab.start(host));
    lab.form(&["m1"], &["w1"]);
    lab.import("m1");
    lab.run_ok("m1", &["service", "create", "--name", "web", "--constraint", "node.hostname==w1", "web"]);
}
