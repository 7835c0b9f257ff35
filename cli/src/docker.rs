//! Maps Docker's commands and flags to their equivalents here, or explains why there is none.
//! Consulted only for commands and flags that do not exist.

/// The equivalent of a Docker command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Here {
    /// The same command under another name. If there are several entries, the first that accepts
    /// the remaining arguments is used.
    As(&'static str),
    /// There is no equivalent. The message explains this and suggests an alternative.
    Missing(&'static str),
}

use Here::{As, Missing};

const CONTAINERS: Here =
    Missing("this command does not manage standalone containers: create a service with `cluster service create IMAGE`");
const CONTEXTS: Here = Missing("contexts are files in ~/.config/cluster/contexts: copy the file and keep its mode 0600");
const PLUGINS: Here = Missing("plugins are not supported");

/// Docker's commands, keyed by their leading words. The longest match wins.
const COMMANDS: &[(&str, Here)] = &[
    ("swarm init", As("init")),
    ("swarm join", As("join")),
    ("swarm join-token", As("join-token")),
    ("swarm leave", As("leave")),
    ("swarm ca", Missing("rotating the cluster's root CA certificate is not supported yet")),
    ("swarm unlock", As("unlock")),
    ("swarm unlock-key", As("unlock-key")),
    ("swarm update", As("update")),
    ("swarm", Missing("Docker's `swarm` subcommands are top-level commands here: `cluster init`, `cluster join`, `cluster leave`")),
    ("compose", Missing("for Compose files, use cluster deploy, plan and down")),
    ("volume update", Missing("a volume's options cannot be changed after it is created")),
    ("plugin", PLUGINS),
    ("context update", Missing("a context cannot be updated: run `cluster context rm NAME`, then `cluster context create`")),
    ("context export", CONTEXTS),
    ("context import", CONTEXTS),
    ("service exec", As("exec")),
    ("container exec", As("exec")),
    ("container attach", As("attach")),
    ("service attach", As("attach")),
    ("container cp", As("cp")),
    ("container stats", As("stats")),
    ("container top", Missing("list a container's processes from inside it: `cluster exec NAME ps`")),
    ("events", Missing("use `cluster events`, or `cluster service ps NAME` for the task history of a service")),
    ("buildx build", As("image build")),
    ("buildx", Missing("build images with `cluster image build`, which builds for the host's platform")),
    ("build", As("image build")),
    ("push", As("image push")),
    ("save", As("image save")),
    ("tag", As("image tag")),
    ("history", As("image history")),
    ("container commit", As("commit")),
    ("buildx du", As("system df")),
    (
        "network connect",
        Missing("networks are attached to services, not containers: `cluster service update --network-add NETWORK SERVICE`"),
    ),
    (
        "network disconnect",
        Missing("networks are attached to services, not containers: `cluster service update --network-rm NETWORK SERVICE`"),
    ),
    ("network prune", Missing("removing all unused networks is not supported yet: `cluster network rm NAME` removes one")),
    ("container ls", As("node ps")),
    ("container logs", As("service logs")),
    ("container", CONTAINERS),
    ("start", CONTAINERS),
    ("stop", Missing("to stop a service, scale it to zero: `cluster service scale NAME=0`")),
    ("kill", Missing("to stop a service, scale it to zero: `cluster service scale NAME=0`")),
    ("run", As("service create")),
    ("run", CONTAINERS),
    ("ps", As("service ps")),
    ("ps", As("node ps")),
    ("inspect", As("service inspect")),
    ("rm", As("service rm")),
    ("restart", As("service restart")),
    ("update", As("service update")),
    ("create", As("service create")),
    ("images", As("image ls")),
    ("pull", As("image pull")),
    ("load", As("image load")),
    ("import", As("image load")),
    ("rmi", As("image rm")),
    ("info", As("status")),
    ("system info", As("status")),
    ("system prune", Missing("`cluster image prune` removes unused images; unneeded containers are removed automatically")),
    ("system", Missing("`cluster status` shows the status of this host and its cluster")),
    ("version", As("--version")),
];

/// Docker flags that are not supported, with the reason. Those for services and networks are in
/// `spec/unsupported.rs`.
const FLAGS: &[(&str, &str, &str)] = &[
    ("init", "--availability", "set it afterwards: `cluster node update --availability drain self`"),
    ("init", "--cert-expiry", "the lifetime of node certificates is not configurable yet"),
    ("init", "--data-path-addr", "container traffic uses the address given with --advertise-addr"),
    ("init", "--dispatcher-heartbeat", "the managers derive the heartbeat period from the number of nodes"),
    ("init", "--external-ca", "external CAs are not supported yet"),
    ("init", "--force-new-cluster", "to recover a cluster that has lost its managers, use `cluster recover`"),
    ("init", "--listen-addr", "set it on the daemon: `cluster daemon --listen-addr ADDRESS:PORT`"),
    ("init", "--max-snapshots", "old snapshots are removed automatically"),
    ("init", "--snapshot-interval", "the managers take snapshots automatically"),
    ("init", "--task-history-limit", "the task history limit is not configurable yet"),
    ("update", "--cert-expiry", "the lifetime of node certificates is not configurable yet"),
    ("update", "--dispatcher-heartbeat", "the managers derive the heartbeat period from the number of nodes"),
    ("update", "--external-ca", "external CAs are not supported yet"),
    ("update", "--max-snapshots", "old snapshots are removed automatically"),
    ("update", "--snapshot-interval", "the managers take snapshots automatically"),
    ("update", "--task-history-limit", "the task history limit is not configurable yet"),
    ("join", "--availability", "set it afterwards, on a manager: `cluster node update --availability drain HOSTNAME`"),
    ("join", "--data-path-addr", "container traffic uses the address given with --advertise-addr"),
    ("join", "--listen-addr", "set it on the daemon: `cluster daemon --listen-addr ADDRESS:PORT`"),
    ("stats", "--all", "stopped containers have no resource usage to show"),
    ("service logs", "--details", "showing the labels and environment variables that log options add is not supported yet"),
    ("logs", "--details", "showing the labels and environment variables that log options add is not supported yet"),
    ("service logs", "--no-resolve", "showing IDs instead of names is not supported: `--raw` omits both"),
    ("service ps", "--no-resolve", "showing IDs instead of names is not supported: `--format json` includes both"),
    ("node ps", "--no-resolve", "showing IDs instead of names is not supported: `--format json` includes both"),
    ("context create", "--description", "contexts do not have descriptions"),
    ("context create", "--docker", "set the address with `--host ssh://USER@HOST`"),
    ("image pull", "--platform", "images are always pulled for the host's platform"),
    ("image pull", "--all-tags", "pull each tag separately"),
    ("image rm", "--force", "images in use by containers cannot be removed; other images do not need --force"),
];

/// Returns the length of the longest prefix of `words` that is a Docker command, and that command's
/// equivalents.
pub(crate) fn command(words: &[&str]) -> (usize, Vec<Here>) {
    let of = |count: usize| {
        let path = words.get(..count)?.join(" ");
        let found: Vec<Here> = COMMANDS.iter().filter(|(known, _)| *known == path).map(|(_, here)| *here).collect();
        (!found.is_empty()).then_some((count, found))
    };
    of(2).or_else(|| of(1)).unwrap_or_default()
}

/// Returns the reason why `command` does not support Docker's `flag`.
pub(crate) fn flag(command: &str, flag: &str) -> Option<&'static str> {
    FLAGS.iter().find(|(of, known, _)| (*of, *known) == (command, flag)).map(|(.., why)| *why)
}
