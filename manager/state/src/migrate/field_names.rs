//! Format 0 wrote the structs of a log entry as arrays. This step gives their elements the names of format 1.
//!
//! Format 0 only ever appended fields, so an array may be shorter than its list of names.

use rmpv::Value;

use super::tree::each;

/// The layout of a value that contains structs.
struct Shape {
    /// The names of a struct's fields, separated by spaces. It is empty for an enum.
    fields: &'static str,
    /// The paths of the structs within it, after it has got its names.
    nested: &'static [(&'static str, &'static Shape)],
}

const fn flat(fields: &'static str) -> Shape {
    Shape { fields, nested: &[] }
}

pub(super) fn add(entry: &mut Value) {
    name_fields(entry, &ENTRY);
}

fn name_fields(value: &mut Value, shape: &Shape) {
    if let Value::Array(elements) = value
        && !shape.fields.is_empty()
    {
        // An element without a name gets an empty one, which no type accepts.
        let names = shape.fields.split(' ').chain(std::iter::repeat("")).map(Value::from);
        *value = Value::Map(names.zip(std::mem::take(elements)).collect());
    }
    for (path, nested) in shape.nested {
        each(value, path, &mut |inner| name_fields(inner, nested));
    }
}

const ENTRY: Shape = Shape { fields: "request at mode changes", nested: &[("changes.*", &CHANGE)] };
const CHANGE: Shape = Shape {
    fields: "",
    nested: &[
        ("Create", &OBJECT),
        ("Update", &Shape { fields: "object expect", nested: &[("object", &OBJECT)] }),
        ("Remove", &flat("key expect")),
        ("Task.1.Assign.1.*", &TASK_ADDRESS),
        ("Task.1.Report.1", &TASK_STATUS),
        ("Node.1.Describe", &NODE_DESCRIPTION),
        ("Node.1.Status", &NODE_STATUS),
        ("Node.1.Seat", &RAFT_MEMBER),
        ("Node.1.Network", &NODE_NETWORK),
        ("Service.1.Update", &UPDATE_STATUS),
        ("Service.1.Endpoint", &ENDPOINT),
        ("Service.1.RollBack", &Shape { fields: "from to author", nested: &[("author", &AUTHOR)] }),
        ("Service.1.Job", &JOB_STATUS),
        ("Service.1.Unplaced.*", &UNPLACED),
    ],
};
const OBJECT: Shape =
    Shape { fields: "", nested: &[("Cluster", &CLUSTER), ("Node", &NODE), ("Service", &SERVICE), ("Task", &TASK), ("Network", &NETWORK)] };
const META: Shape = flat("version created updated");

const CLUSTER: Shape = Shape {
    fields: "meta id name incarnation ca join network given_up",
    nested: &[
        ("meta", &META),
        ("ca", &flat("certificate key")),
        ("join", &Shape { fields: "worker manager", nested: &[("*", &flat("words expires"))] }),
        ("network", &flat("pool network_prefix data_port")),
    ],
};

const NODE: Shape = Shape {
    fields: "meta id spec description status manager number network",
    nested: &[
        ("meta", &META),
        ("spec", &Shape { fields: "role availability labels drain", nested: &[("drain", &flat("max_unavailable deadline"))] }),
        ("description", &NODE_DESCRIPTION),
        ("status", &NODE_STATUS),
        ("manager", &RAFT_MEMBER),
        ("network", &NODE_NETWORK),
    ],
};
const NODE_DESCRIPTION: Shape = Shape {
    fields: "hostname platform capacity version data_address generic",
    nested: &[("platform", &PLATFORM), ("capacity", &RESOURCES)],
};
const PLATFORM: Shape = flat("os arch");
const RESOURCES: Shape = flat("nano_cpus memory");
const NODE_STATUS: Shape = flat("state message address since certified restarting");
const RAFT_MEMBER: Shape = flat("raft_id address");
const NODE_NETWORK: Shape = flat("conflicts trouble repairs repaired");

const SERVICE: Shape = Shape {
    fields: "meta id spec spec_version history author update endpoint job unplaced",
    nested: &[
        ("meta", &META),
        ("spec", &SERVICE_SPEC),
        ("history.*", &REVISION),
        ("author", &AUTHOR),
        ("update", &UPDATE_STATUS),
        ("endpoint", &ENDPOINT),
        ("job", &JOB_STATUS),
        ("unplaced.*", &UNPLACED),
    ],
};
const REVISION: Shape = Shape {
    fields: "number spec_version at author restores scaled",
    nested: &[("author", &AUTHOR), ("scaled", &Shape { fields: "tasks at author", nested: &[("author", &AUTHOR)] })],
};
const AUTHOR: Shape = flat("by message");
const UPDATE_STATUS: Shape = Shape {
    fields: "state target started completed not_before message places failed progressed promoted base config counted forgiven \
             given_up steered proven",
    nested: &[("config", &UPDATE_CONFIG)],
};
const ENDPOINT: Shape = Shape { fields: "vips ports error", nested: &[("ports.*", &PORT)] };
const PORT: Shape = flat("target published protocol mode");
const JOB_STATUS: Shape = Shape {
    fields: "iteration started ended cause next runs wanted completed settled",
    nested: &[("runs.*", &flat("iteration started ended completed wanted outcome"))],
};
const UNPLACED: Shape = flat("spec_version reason since");

const SERVICE_SPEC: Shape = Shape {
    fields: "name labels task mode update rollback schedule ports endpoint",
    nested: &[
        ("task", &TASK_SPEC),
        ("mode.replicated", &flat("replicas")),
        ("mode.replicated-job", &flat("max_concurrent total")),
        ("update", &UPDATE_CONFIG),
        ("rollback", &UPDATE_CONFIG),
        ("schedule", &flat("cron time_zone overlap")),
        ("ports.*", &PORT),
        ("endpoint", &flat("mode affinity")),
    ],
};
const UPDATE_CONFIG: Shape = flat("parallelism delay order monitor failure_action max_failure_ratio progress_deadline canary");
const TASK_SPEC: Shape = Shape {
    fields: "container reservation limits restart placement network networks force_update generic on_node_lost",
    nested: &[
        ("container", &CONTAINER_SPEC),
        ("reservation", &RESOURCES),
        ("limits", &flat("nano_cpus memory pids")),
        ("restart", &flat("condition delay max_delay max_attempts window")),
        ("placement", &PLACEMENT),
        ("networks.*", &flat("network aliases")),
        ("on_node_lost.replace", &flat("after")),
    ],
};
const CONTAINER_SPEC: Shape = Shape {
    fields: "image command args env dir user groups hostname labels mounts hosts dns init read_only no_new_privileges cap_add \
             cap_drop ulimits sysctls stop_signal stop_grace health readiness",
    nested: &[("mounts.*", &MOUNT), ("ulimits.*", &flat("name soft hard")), ("health", &HEALTH_SPEC), ("readiness", &HEALTH_SPEC)],
};
const MOUNT: Shape =
    Shape { fields: "kind target read_only", nested: &[("kind.bind", &flat("source")), ("kind.tmpfs", &flat("size mode"))] };
const HEALTH_SPEC: Shape = flat("test interval timeout retries start_period start_interval");
const PLACEMENT: Shape = Shape {
    fields: "constraints max_per_node preferences affinities ranking platforms auto_rebalance",
    nested: &[
        ("constraints.*", &CONSTRAINT),
        ("affinities.*", &Shape { fields: "target weight", nested: &[("target.node", &CONSTRAINT)] }),
        ("platforms.*", &PLATFORM),
    ],
};
const CONSTRAINT: Shape = flat("key equal value");

const TASK: Shape = Shape {
    fields: "meta id service spec_version slot node addresses desired status not_before failures iteration generic relocate life",
    nested: &[("meta", &META), ("addresses.*", &TASK_ADDRESS), ("status", &TASK_STATUS), ("life", &flat("ran ended ended_at"))],
};
const TASK_ADDRESS: Shape = flat("network address");
const TASK_STATUS: Shape = Shape {
    fields: "state at message error container health output",
    nested: &[("container", &CONTAINER_STATUS), ("health", &flat("state ready output"))],
};
const CONTAINER_STATUS: Shape = Shape {
    fields: "pid exit_code oom_killed address ports",
    nested: &[("ports.*", &Shape { fields: "port", nested: &[("port", &PORT)] })],
};

const NETWORK: Shape =
    Shape { fields: "meta id spec subnet blocks", nested: &[("meta", &META), ("spec", &flat("name labels subnet attachable internal"))] };
