//! Maps Docker's commands and flags to their `cluster` equivalents, or explains why there is none.
//! These tables are used only when the user types a command or flag that `cluster` does not have.

/// The equivalent of a Docker command.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Equivalent {
    /// The same command exists under another name. If a Docker command has several `Renamed`
    /// entries, the first that accepts the remaining arguments is suggested.
    Renamed(&'static str),
    /// There is no equivalent. The message explains this and suggests an alternative.
    Unsupported(&'static str),
}

use Equivalent::{Renamed, Unsupported};

const CONTAINERS: Equivalent =
    Unsupported("this command does not manage standalone containers: create a service with `cluster service create IMAGE`");
const CONTEXTS: Equivalent = Unsupported("contexts are files in ~/.config/cluster/contexts: copy the file and keep its mode 0600");
const PLUGINS: Equivalent = Unsupported("plugins are not supported");

/// Docker's commands, keyed by their leading words. The longest match wins.
const COMMANDS: &[(&str, Equivalent)] = &[
    ("swarm init", Renamed("init")),
    ("swarm join", Renamed("join")),
    ("swarm join-token", Renamed("join-token")),
    ("swarm leave", Renamed("leave")),
    ("swarm ca", Unsupported("replace the root CA certificate with `cluster ca rotate`")),
    ("swarm unlock", Renamed("unlock")),
    ("swarm unlock-key", Renamed("unlock-key")),
    ("swarm update", Renamed("update")),
    ("swarm", Unsupported("Docker's `swarm` subcommands are top-level commands here: `cluster init`, `cluster join`, `cluster leave`")),
    ("compose up", Renamed("up")),
    ("compose down", Renamed("down")),
    ("compose ps", Renamed("ps")),
    ("compose logs", Renamed("logs")),
    ("compose exec", Renamed("exec")),
    ("compose run", Renamed("run")),
    ("compose restart", Renamed("restart")),
    ("compose scale", Renamed("scale")),
    ("compose cp", Renamed("cp")),
    ("compose config", Renamed("config")),
    ("compose", Unsupported("for Compose files, use cluster deploy, plan and down")),
    ("plugin", PLUGINS),
    ("context update", Unsupported("a context cannot be updated: run `cluster context rm NAME`, then `cluster context create`")),
    ("context export", CONTEXTS),
    ("context import", CONTEXTS),
    ("service exec", Renamed("exec")),
    ("container exec", Renamed("exec")),
    ("container attach", Renamed("attach")),
    ("service attach", Renamed("attach")),
    ("container cp", Renamed("cp")),
    ("container stats", Renamed("stats")),
    ("container top", Unsupported("list a container's processes from inside it: `cluster exec NAME ps`")),
    ("events", Unsupported("use `cluster events`, or `cluster service ps NAME` for the task history of a service")),
    ("buildx build", Renamed("image build")),
    ("buildx", Unsupported("build images with `cluster image build`, which builds for the host's platform")),
    ("build", Renamed("image build")),
    ("push", Renamed("image push")),
    ("save", Renamed("image save")),
    ("tag", Renamed("image tag")),
    ("container commit", Renamed("commit")),
    ("buildx du", Renamed("system df")),
    (
        "network connect",
        Unsupported("networks are attached to services, not containers: `cluster service update --network-add NETWORK SERVICE`"),
    ),
    (
        "network disconnect",
        Unsupported("networks are attached to services, not containers: `cluster service update --network-rm NETWORK SERVICE`"),
    ),
    ("network prune", Unsupported("removing all unused networks is not supported yet: `cluster network rm NAME` removes one")),
    ("container ls", Renamed("node ps")),
    ("container logs", Renamed("service logs")),
    ("container", CONTAINERS),
    ("start", CONTAINERS),
    ("stop", Unsupported("to stop a service, scale it to zero: `cluster service scale NAME=0`")),
    ("kill", Unsupported("to stop a service, scale it to zero: `cluster service scale NAME=0`")),
    ("run", Renamed("service create")),
    ("inspect", Renamed("service inspect")),
    ("rm", Renamed("service rm")),
    ("update", Renamed("service update")),
    ("create", Renamed("service create")),
    ("images", Renamed("image ls")),
    ("pull", Renamed("image pull")),
    ("load", Renamed("image load")),
    ("import", Renamed("image load")),
    ("rmi", Renamed("image rm")),
    ("info", Renamed("status")),
    ("system info", Renamed("status")),
    ("system prune", Unsupported("`cluster image prune` removes unused images; unneeded containers are removed automatically")),
    ("system", Unsupported("`cluster status` shows the status of this host and its cluster")),
    ("version", Renamed("--version")),
];

/// Docker flags that are not supported, as (command, flag, reason). The unsupported flags of
/// services and networks are in `spec/unsupported.rs`.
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
    ("up", "--abort-on-container-exit", "to run a command and get its exit code, use `cluster run SERVICE`"),
    ("up", "--exit-code-from", "to run a command and get its exit code, use `cluster run SERVICE`"),
    ("up", "--attach", "follow the output with `cluster logs -f SERVICE`"),
    ("up", "--no-start", "to deploy a service without containers, use `--scale SERVICE=0`"),
    ("up", "--renew-anon-volumes", "anonymous volumes are kept; remove one with `cluster volume rm NAME`"),
    ("up", "-V", "anonymous volumes are kept; remove one with `cluster volume rm NAME`"),
    ("up", "--timeout", "set `stop_grace_period` in the Compose file, or limit the wait with --wait-timeout"),
    ("up", "--watch", "watching files is not supported: deploy again after a change"),
    ("run", "--service-ports", "a one-off container publishes no ports: start it with --detach, then use `cluster port-forward`"),
    ("run", "--use-aliases", "a one-off container has no aliases, so that it receives none of the service's traffic"),
    ("stats", "--all", "stopped containers have no resource usage to show"),
    ("service logs", "--details", "showing the extra attributes set by log options (labels, env) is not supported yet"),
    ("logs", "--details", "showing the extra attributes set by log options (labels, env) is not supported yet"),
    ("service logs", "--no-resolve", "showing IDs instead of names is not supported: `--raw` omits the task and node prefix"),
    ("service ps", "--no-resolve", "showing IDs instead of names is not supported: `--format json` includes IDs and names"),
    ("node ps", "--no-resolve", "showing IDs instead of names is not supported: `--format json` includes IDs and names"),
    ("context create", "--description", "contexts do not have descriptions"),
    ("context create", "--docker", "set the address with `--host ssh://USER@HOST`"),
    ("image pull", "--platform", "images are always pulled for the host's platform"),
    ("image pull", "--all-tags", "pull each tag separately"),
    ("image rm", "--force", "images in use by containers cannot be removed; other images do not need --force"),
];

/// Returns the length of the longest prefix of `words` that is a Docker command, and that command's
/// equivalents.
pub(crate) fn equivalents(words: &[&str]) -> (usize, Vec<Equivalent>) {
    let of = |count: usize| {
        let path = words.get(..count)?.join(" ");
        let found: Vec<Equivalent> = COMMANDS.iter().filter(|(known, _)| *known == path).map(|(_, here)| *here).collect();
        (!found.is_empty()).then_some((count, found))
    };
    of(2).or_else(|| of(1)).unwrap_or_default()
}

/// Returns the reason why `command` does not support Docker's `flag`.
pub(crate) fn unsupported_flag_reason(command: &str, flag: &str) -> Option<&'static str> {
    FLAGS.iter().find(|(of, known, _)| (*of, *known) == (command, flag)).map(|(.., why)| *why)
}
