//! Images and builds with the unmodified `docker` command.

use cluster_lab::{Lab, container};

use crate::docker::{docker_error, script, script_ok};

fn write(lab: &Lab, name: &str, text: &str) {
    let path = lab.directory().join(name);
    let written = path.parent().map_or(Ok(()), std::fs::create_dir_all).and_then(|()| std::fs::write(&path, text));
    assert!(written.is_ok(), "{name}: {written:?}");
}

#[test]
fn an_image_built_with_docker_is_available_on_all_hosts() {
    let lab = Lab::cluster(&["m1"], &["w1"]);
    write(&lab, "app/Dockerfile", "FROM web\nARG WORD\nCOPY . /app\nRUN echo $WORD >>/app/a\nLABEL kind=app\n");
    for (name, text) in [("app/a", "one\n"), ("app/b.log", ""), ("app/.dockerignore", "*.log\n.*\nDockerfile\n")] {
        write(&lab, name, text);
    }
    let said = script_ok(&lab, "m1", "DOCKER_BUILDKIT=0 docker build -t app:1 --build-arg WORD=two --iidfile id app");
    assert!(said.contains("Step 4/5 : RUN echo") && said.ends_with("Successfully tagged app:1"), "{said}");
    let id = script_ok(&lab, "m1", "cat id");
    assert_eq!(script_ok(&lab, "w1", "docker images -q --no-trunc -f label=kind=app"), id);
    assert_eq!(script_ok(&lab, "w1", "docker run --rm --entrypoint sh app:1 -c 'ls -A /app; cat /app/a'"), "a\none\ntwo");

    script_ok(&lab, "m1", "docker create --name user app:1");
    assert!(docker_error(&lab, "m1", "rmi app:1").contains("must force"));
    script_ok(&lab, "m1", "docker rm user && docker save -o named.tar app:1 && docker save -o nameless.tar $(cat id)");
    assert_eq!(script_ok(&lab, "m1", "docker rmi app:1"), format!("Untagged: app:1\nDeleted: {id}"));
    assert!(docker_error(&lab, "w1", "image inspect app:1").contains("No such image: app:1"));
    assert_eq!(script_ok(&lab, "m1", "docker load -i nameless.tar"), format!("Loaded image ID: {id}"));
    assert!(script_ok(&lab, "m1", "docker image prune -f").contains(&id));
    assert_eq!(script_ok(&lab, "m1", "docker load -i named.tar"), "Loaded image: app:1");

    write(&lab, "failing", "FROM web\nRUN exit 3\n");
    let failed = script(&lab, "m1", "DOCKER_BUILDKIT=0 docker build - <failing");
    assert!(failed.code == 3 && failed.err.contains("The command '/bin/sh -c exit 3' returned a non-zero code: 3"), "{failed:?}");
    // This uses buildx if it is installed, and the classic builder otherwise.
    script_ok(&lab, "m1", "docker build -t app:2 --build-arg WORD=three app");
    assert_eq!(script_ok(&lab, "m1", "docker run --rm --entrypoint sh app:2 -c 'ls -A /app; cat /app/a'"), "a\none\nthree");
}

#[test]
fn a_build_stops_when_its_client_is_killed() {
    let lab = Lab::cluster(&["m1"], &[]);
    write(&lab, "silent", "FROM web\nRUN [\"sleep\", \"86399\"]\n");
    script_ok(&lab, "m1", "{ DOCKER_BUILDKIT=0 docker build - <silent >/dev/null 2>&1 & echo $! >client; }");
    lab.until("the step runs", || (container::processes(&lab, "m1", "86399") > 0).then_some(()));
    script_ok(&lab, "m1", "kill -KILL $(cat client)");
    lab.until("the step has exited", || (container::processes(&lab, "m1", "86399") == 0).then_some(()));
}
