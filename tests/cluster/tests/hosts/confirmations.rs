//! Without a terminal, no command destroys data unless it has `--yes`.

use cluster_lab::{Lab, Project};

fn project(lab: &Lab) -> Project {
    let project = Project::new(lab, "shop");
    let db = "{image: web, volumes: ['data:/data', /scratch, './files:/files']}";
    project.write("compose.yaml", &format!("services: {{db: {db}}}\nvolumes: {{data: }}\n"));
    project.write("files/note", "local\n");
    project.run_ok(lab, "m1", "deploy");
    project.run_ok(lab, "m1", "exec db sh -c 'echo order >/data/rows; echo written >/files/note'");
    project
}

fn volume_names(lab: &Lab) -> Vec<String> {
    lab.run_ok("m1", &["volume", "ls", "--quiet"]).out.lines().map(str::to_owned).collect()
}

#[test]
fn down_deletes_no_volume_without_a_terminal_and_gives_the_command_that_does() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project(&lab);
    let refused = project.try_run(&lab, "m1", "down --volumes");
    assert_eq!(refused.code, 2, "{refused:?}");
    assert!(refused.err.contains("this would delete the data of") && refused.err.contains("cluster down --volumes --yes"), "{refused:?}");
    assert_eq!(project.run_ok(&lab, "m1", "exec db cat /data/rows").out, "order\n");
    project.run_ok(&lab, "m1", "down --volumes --yes");
    assert_eq!(volume_names(&lab), [""; 0]);
}

#[test]
fn the_other_commands_that_destroy_data_are_refused_too() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project(&lab);
    project.write("files/note", "edited\n");
    let assert_refused = |command: &str| {
        let refused = project.try_run(&lab, "m1", command);
        assert!(refused.code == 2 && refused.err.contains(&format!("cluster {command} --yes")), "{command}: {refused:?}");
    };
    assert_refused("deploy --overwrite ./files");
    project.run_ok(&lab, "m1", "down");
    let import = format!("volume import --replace shop_data {}", lab.image().display());
    for command in ["volume rm shop_data", "volume prune --all", "image prune --all", &import] {
        lab.until("the volume is unused", || lab.list("m1", &["node", "ps"]).is_empty().then_some(()));
        assert_refused(command);
    }
    project.write("files/note", "local\n");
    project.run_ok(&lab, "m1", "deploy");
    assert_eq!(project.run_ok(&lab, "m1", "exec db cat /data/rows /files/note").out, "order\nwritten\n");
}

#[test]
fn a_prune_spares_named_volumes_and_those_of_uploaded_files() {
    let lab = Lab::cluster(&["m1"], &[]);
    let project = project(&lab);
    project.run_ok(&lab, "m1", "down");
    lab.run_ok("m1", &["volume", "create", "by-hand"]);
    lab.until("the anonymous volume is pruned", || (lab.try_run("m1", &["volume", "prune", "-f"]).code == 0).then_some(()));
    assert_eq!(volume_names(&lab), ["by-hand", "shop_data", "shop_files.folder"]);
    lab.run_ok("m1", &["volume", "prune", "--all", "-f"]);
    assert_eq!(volume_names(&lab), [""; 0]);
}
