//! Tests of the help texts, and of the errors for an invalid command line or an unreachable daemon.
//! No daemon is needed.

use cluster_cli_tests::{command, run};

#[test]
fn a_mistyped_command_is_suggested_across_levels() {
    insta::assert_snapshot!(run(&["servce", "sacle", "web=5"]).text(), @r#"
    exit 2
    stderr:
    error: unknown command "servce". Did you mean "service scale"?
      fix:   cluster service scale web=5
    "#);
    insta::assert_snapshot!(run(&["frobnicate"]).text(), @r#"
    exit 2
    stderr:
    error: unknown command "frobnicate"
      fix:   list all commands: cluster --help
    "#);
}

#[test]
fn a_mistyped_flag_and_an_invalid_value_are_reported() {
    insta::assert_snapshot!(run(&["service", "create", "--replica", "3", "nginx"]).text(), @"
    exit 2
    stderr:
    error: `cluster service create` has no flag --replica. Did you mean --replicas?
      fix:   cluster service create --replicas 3 nginx
    ");
    insta::assert_snapshot!(run(&["service", "create", "--limit-memory", "12x", "nginx"]).text(), @"
    exit 2
    stderr:
    error: invalid value '12x' for '--limit-memory <BYTES>': `12x` has the unknown unit `x`: use b, k, m, g or t (powers of 1024)

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["service", "scale", "web"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'web' for '<SERVICE=REPLICAS>...': expected SERVICE=REPLICAS, such as web=5, got `web`

    For more information, try '--help'.
    ");
}

#[test]
fn an_unsupported_docker_flag_is_rejected_by_name() {
    insta::assert_snapshot!(run(&["service", "create", "--gpus", "all", "nginx"]).text(), @"
    exit 2
    stderr:
    error: --gpus: GPUs are not supported yet
      fix:   remove the flag and run the command again
      Nothing was changed.
    ");
    insta::assert_snapshot!(run(&["service", "create", "--gpus", "all", "nginx"]).text(), @"
    exit 2
    stderr:
    error: --gpus: GPUs are not supported yet
      fix:   remove the flag and run the command again
      Nothing was changed.
    ");
}

#[test]
fn invalid_rollout_job_and_placement_values_show_the_expected_syntax() {
    insta::assert_snapshot!(run(&["service", "update", "--update-failure-action", "stop", "web"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'stop' for '--update-failure-action <ACTION>': invalid failure action `stop`: use pause, continue or rollback

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["service", "create", "--mode", "job", "nginx"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'job' for '--mode <MODE>': invalid mode `job`: use replicated, global, replicated-job or global-job

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["service", "create", "--placement-pref", "zone", "nginx"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'zone' for '--placement-pref <PREFERENCE>': invalid placement preference `zone`: use a value such as spread=node.labels.zone

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["service", "roolback", "web"]).text(), @r#"
    exit 2
    stderr:
    error: unknown command "service roolback". Did you mean "service rollback"?
      fix:   cluster service rollback web
    "#);
}

#[test]
fn unsupported_network_drivers_and_options_are_rejected_by_name() {
    insta::assert_snapshot!(run(&["network", "create", "--driver", "macvlan", "back"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'macvlan' for '--driver <DRIVER>': the driver `macvlan` is not supported: use overlay

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["network", "create", "-o", "mtu=1400", "back"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'mtu=1400' for '--opt <OPTION>': the only supported driver option is `encrypted`

    For more information, try '--help'.
    ");
    insta::assert_snapshot!(run(&["netwrok", "crate", "back"]).text(), @r#"
    exit 2
    stderr:
    error: unknown command "netwrok". Did you mean "network create"?
      fix:   cluster network create back
    "#);
    insta::assert_snapshot!(run(&["service", "create", "-p", "[::1]:8080:80", "nginx"]).text(), @"
    exit 2
    stderr:
    error: invalid value '[::1]:8080:80' for '--publish <PORT>': invalid host IP `[::1]`: expected an IPv4 address

    For more information, try '--help'.
    ");
}

#[test]
fn an_unreachable_daemon_is_reported_with_a_fix() {
    insta::assert_snapshot!(run(&["-H", "unix:///nowhere/api.sock", "node", "ls"]).text(), @"
    exit 75
    stderr:
    error[E0101]: cannot connect to the daemon at /nowhere/api.sock
      cause: the socket does not exist: the daemon is not running, or listens on another path
      fix:   start it: sudo systemctl start cluster     or: sudo cluster daemon
             or connect to a remote cluster: -H ssh://USER@HOST     to save the address: cluster context create --help
    ");
}

#[test]
fn a_stale_socket_has_its_own_error() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("left.sock");
    drop(std::os::unix::net::UnixListener::bind(&path).unwrap());
    let said = run(&["-H", path.to_str().unwrap(), "service", "ls"]);
    assert_eq!(said.code, 75);
    insta::assert_snapshot!(said.stderr.replace(directory.path().to_str().unwrap(), "DIR"), @"
    error[E0101]: cannot connect to the daemon at DIR/left.sock
      cause: the socket exists but refuses connections: the daemon has stopped
      fix:   start it: sudo systemctl start cluster     or check its log: journalctl -u cluster
    ");
}

#[test]
fn missing_manager_credentials_and_an_unsupported_host_scheme_are_reported() {
    insta::assert_snapshot!(run(&["-H", "127.0.0.1:1", "--identity", "/nowhere", "node", "ls"]).text(), @"
    exit 4
    stderr:
    error[E0107]: no credentials in /nowhere
      cause: identity.json does not exist: that daemon is not in a cluster
      fix:   to connect to a manager's port, use an access token (CLUSTER_TOKEN, or a context with a token: cluster context create --help)
             or use a manager's certificate: pass its data directory with --identity DATA-DIR (or CLUSTER_IDENTITY)
    ");
    insta::assert_snapshot!(run(&["-H", "ftp://n1", "node", "ls"]).text(), @"
    exit 2
    stderr:
    error: invalid value 'ftp://n1' for '-H <HOST>': unsupported scheme in `ftp://n1`: use unix:///PATH, ssh://USER@HOST or HOST:PORT

    For more information, try '--help'.
    ");
}

#[test]
fn an_invalid_daemon_config_is_reported_with_its_line_and_column() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("config.toml");
    std::fs::write(&path, "socket = \"/a\"\nsokcet = \"/b\"\n").unwrap();
    let said = run(&["daemon", "--config", path.to_str().unwrap()]);
    assert_eq!(said.code, 1);
    insta::assert_snapshot!(said.stderr.replace(directory.path().to_str().unwrap(), "DIR"), @r#"
    error[E0203]: invalid configuration file DIR/config.toml: TOML parse error at line 2, column 1
        |
      2 | sokcet = "/b"
        | ^^^^^^
      unknown field `sokcet`, expected one of `data-dir`, `socket`, `listen-addr`, `advertise-addr`, `metrics-addr`, `docker-addr`, `log-format`, `insecure-registries`, `insecure-registry`, `registry-mirror`, `registry-mirrors`, `registry-token-server`, `registry-token-servers`, `generic-resource`, `generic-resources`, `certificate-seconds`
      The daemon was not started.
    "#);
}

#[test]
fn a_daemon_reports_a_missing_dependency_and_how_to_install_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).to_str().unwrap().to_owned();
    let mut daemon = command(&["daemon", "--data-dir", &path("data"), "--socket", &path("s"), "--listen-addr", "127.0.0.1:0"]);
    let said = daemon.env("PATH", directory.path()).output().unwrap();
    assert_eq!(said.status.code(), Some(1));
    insta::assert_snapshot!(String::from_utf8_lossy(&said.stderr).into_owned(), @"
    error[E0205]: this host lacks the program `nft`
      fix:   apt-get install nftables
      The daemon was not started.
    ");
}

#[test]
fn help_lists_the_commands() {
    insta::assert_snapshot!(run(&["--help"]).text());
}

#[test]
fn help_for_a_resource_lists_its_subcommands() {
    insta::assert_snapshot!(run(&["service", "--help"]).text(), @"
    exit 0
    stdout:
    Manage services

    Usage: cluster service [OPTIONS] <COMMAND>

    Commands:
      create    Create a service
      ls        List services [alias: list]
      ps        List the tasks of services
      inspect   Show detailed information about services or tasks
      logs      Show the logs of a service or task
      update    Update a service
      rollback  Roll a service back to an earlier revision
      history   List the revisions of a service
      restart   Restart services by replacing their tasks, or run jobs again
      scale     Set the number of replicas of services
      rm        Remove services and their tasks [alias: remove]
      help      Print this message or the help of the given subcommand(s)

    Options:
      -h, --help     Print help
      -V, --version  Print version

    Global options:
      -H <HOST>             Daemon or manager to connect to: unix:///PATH, ssh://USER@HOST or HOST:PORT[,HOST:PORT...]
                            [default: unix:///run/cluster/api.sock] [env: CLUSTER_HOST=]
          --context <NAME>  Context to use instead of the current one [env: CLUSTER_CONTEXT=]
          --identity <DIR>  Daemon data directory with the node certificate for authenticating to a manager [default:
                            /var/lib/cluster] [env: CLUSTER_IDENTITY=]
    ");
}

#[test]
fn help_for_a_subcommand_lists_its_flags() {
    insta::assert_snapshot!(run(&["service", "scale", "-h"]).text(), @"
    exit 0
    stdout:
    Set the number of replicas of services

    Usage: cluster service scale [OPTIONS] <SERVICE=REPLICAS>...

    Arguments:
      <SERVICE=REPLICAS>...  Services and their new replica counts, such as web=5

    Options:
      -p, --project-name <NAME>      Name of the stack [default: the stack of the Compose file in the current directory]
      -m, --message <TEXT>           Reason for the change, recorded in the service's history
          --dry-run                  Show what would change and where tasks would be placed, without applying anything
          --format <FORMAT>          Output format for --dry-run: table or json [env: CLUSTER_FORMAT=]
          --check-version <VERSION>  Apply the change only if the service is still at this version, as printed by --dry-run
      -h, --help                     Print help
      -V, --version                  Print version

    Waiting:
      -d, --detach[=<BOOL>]     Return immediately instead of waiting [env: CLUSTER_DETACH=] [possible values: true, false]
          --timeout <DURATION>  Maximum time to wait (0: no limit) [env: CLUSTER_TIMEOUT=] [default: 5m]
      -q, --quiet               Do not show progress

    Global options:
      -H <HOST>             Daemon or manager to connect to: unix:///PATH, ssh://USER@HOST or HOST:PORT[,HOST:PORT...]
                            [default: unix:///run/cluster/api.sock] [env: CLUSTER_HOST=]
          --context <NAME>  Context to use instead of the current one [env: CLUSTER_CONTEXT=]
          --identity <DIR>  Daemon data directory with the node certificate for authenticating to a manager [default:
                            /var/lib/cluster] [env: CLUSTER_IDENTITY=]

    Examples:
      # Scale two services
      cluster service scale web=5 api=3

      # Check where new replicas would be placed
      cluster service scale --dry-run web=20
    ");
}

#[test]
fn completions_are_printed_for_each_shell() {
    for shell in ["bash", "zsh", "fish", "elvish", "powershell"] {
        let said = run(&["completions", shell]);
        assert!(said.code == 0 && said.stdout.contains("join-token"), "{shell}");
    }
}
