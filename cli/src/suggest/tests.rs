//! Tests with typos and Docker habits. A suggested command line must keep all flags and be accepted
//! by the parser.

use super::*;

/// Returns the error message and the suggested command line.
fn error_and_suggestion(typed: &str) -> (String, Option<String>) {
    let typed = CommandLine(cluster_client::spec::shell_split::split(typed).unwrap());
    let ParseOutcome::Invalid(error) = typed.validate() else { panic!("{typed} parses without an error") };
    let failure = explain_parse_error(&typed, &error).unwrap_or_else(|| panic!("{typed}: {error}"));
    let proposed = failure.fixes.iter().flat_map(|fix| fix.find("cluster ").map(|at| fix[at..].to_owned())).next();
    (failure.what, proposed)
}

/// Typed command lines and the expected suggestions.
const SUGGESTIONS: &[(&str, &str)] = &[
    ("servce sacle web=5", "service scale web=5"),
    ("service sacle --detach web=5 api=2", "service scale --detach web=5 api=2"),
    ("nodes ls -q", "node ls -q"),
    ("inti --name prod", "init --name prod"),
    ("serivce create --name web -p 8080:80 --env 'A=two words' nginx", "service create --name web -p 8080:80 --env 'A=two words' nginx"),
    ("-H 10.0.0.1:4740 servce ls", "-H 10.0.0.1:4740 service ls"),
    ("netwrok crate --internal back", "network create --internal back"),
    ("service roolback --to 3 web", "service rollback --to 3 web"),
    ("service list-tasks", "service --help"),
    ("node pormote w1", "node promote w1"),
    ("swarm init --advertise-addr 10.77.0.1", "init --advertise-addr 10.77.0.1"),
    ("swarm join --token T 10.77.0.1:4740", "join --token T 10.77.0.1:4740"),
    ("swarm join-token --rotate worker", "join-token --rotate worker"),
    ("swarm leave --force", "leave --force"),
    ("swarm unlock", "unlock"),
    ("swarm unlock-key --rotate", "unlock-key --rotate"),
    ("swarm update --autolock=true", "update --autolock=true"),
    ("compose up -d --build", "up -d --build"),
    ("compose run --rm web sh -c true", "run --rm web sh -c true"),
    ("inspect web", "service inspect web"),
    ("rm web api", "service rm web api"),
    ("update --image nginx:2 web", "service update --image nginx:2 web"),
    ("run -d --name web nginx", "service create -d --name web nginx"),
    ("images -q", "image ls -q"),
    ("pull nginx:1.27", "image pull nginx:1.27"),
    ("load -i web.tar", "image load -i web.tar"),
    ("rmi nginx:1", "image rm nginx:1"),
    ("build -t app .", "image build -t app ."),
    ("buildx build -t app .", "image build -t app ."),
    ("push app:1", "image push app:1"),
    ("tag app:1 app:2", "image tag app:1 app:2"),
    ("save -o app.tar app", "image save -o app.tar app"),
    ("info", "status"),
    ("info --format json", "status --format json"),
    ("version", "--version"),
    ("container ls", "node ps"),
    ("container attach web", "attach web"),
    ("container commit web app", "commit web app"),
    ("system info", "status"),
    ("service create --replica 3 nginx", "service create --replicas 3 nginx"),
    ("service create --replica=3 --name web nginx", "service create --replicas=3 --name web nginx"),
    ("service update --env-ad A=1 web", "service update --env-add A=1 web"),
    ("service ls --fromat json", "service ls --format json"),
    ("frobnicate now", "--help"),
    ("service update --frobnicate web", "service update --help"),
    ("service create --replicas -1 nginx", "service create --help"),
];

/// Unsupported command lines and a part of the expected explanation.
const UNSUPPORTED: &[(&str, &str)] = &[
    ("compose pause", "cluster deploy, plan and down"),
    ("container top", "a container's processes"),
    ("swarm update --task-history-limit 3", "the task history limit"),
    ("swarm ca --rotate", "root CA certificate"),
    ("init --listen-addr 10.0.0.1", "`cluster daemon --listen-addr ADDRESS:PORT`"),
    ("join --availability drain --token T m1", "`cluster node update --availability drain HOSTNAME`"),
    ("network connect back web", "`cluster service update --network-add NETWORK SERVICE`"),
    ("service logs --details web", "log options"),
    ("stop web", "`cluster service scale NAME=0`"),
    ("run --gpus all nginx", "--gpus: GPUs are not supported yet"),
];

#[test]
fn a_suggested_command_keeps_the_typed_arguments_and_parses() {
    for (typed, meant) in SUGGESTIONS {
        let (what, proposed) = error_and_suggestion(typed);
        assert_eq!(proposed.as_deref(), Some(format!("cluster {meant}").as_str()), "{typed}: {what}");
        let line = CommandLine(cluster_client::spec::shell_split::split(meant).unwrap());
        assert!(matches!(line.validate(), ParseOutcome::Valid), "{typed}: the parser rejects {line}");
    }
}

#[test]
fn unsupported_docker_commands_get_an_explanation_and_no_suggestion() {
    for (typed, why) in UNSUPPORTED {
        let (what, proposed) = error_and_suggestion(typed);
        assert!(what.contains(why), "{typed}: {what}");
        assert_eq!(proposed, None, "{typed}");
    }
}

#[test]
fn commands_named_in_explanations_exist() {
    let sentences = UNSUPPORTED.iter().map(|(typed, _)| error_and_suggestion(typed).0).collect::<Vec<_>>().join(" ");
    let commands: Vec<&str> = sentences.split('`').filter_map(|quoted| quoted.strip_prefix("cluster ")).collect();
    assert!(commands.len() >= 5, "{commands:?}");
    for command in commands {
        let command = command.replace("ADDRESS:PORT", "10.0.0.1:4740").replace(" FILE", " f").replace("NAME=0", "web=0");
        let line = CommandLine(cluster_client::spec::shell_split::split(&command).unwrap());
        assert!(matches!(line.validate(), ParseOutcome::Valid), "{line}");
    }
}
