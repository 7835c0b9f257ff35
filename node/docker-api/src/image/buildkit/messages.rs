//! BuildKit's protobuf messages, reduced to the fields that this crate uses. The field numbers
//! match BuildKit's; the names may differ.

use std::collections::BTreeMap;

/// Defines messages from a table: `Name { number => field: Type [prost field type], }`.
macro_rules! messages {
    ($($(#[$doc:meta])* $name:ident { $($tag:literal => $field:ident: $type:ty [$($kind:tt)*],)* })*) => {$(
        $(#[$doc])*
        #[derive(Clone, PartialEq, prost::Message)]
        pub(super) struct $name { $(#[prost($($kind)*, tag = $tag)] pub(super) $field: $type,)* }
    )*};
}

pub(super) type StringMap = BTreeMap<String, String>;

messages! {
    /// An empty message. It also stands in for messages whose content is irrelevant, because only
    /// their presence matters.
    Empty {}
    Text { 1 => text: String [string], }
    Data { 1 => data: Vec<u8> [bytes = "vec"], }
    Time {
        1 => seconds: i64 [int64],
        2 => nanos: i32 [int32],
    }

    Workers { 1 => workers: Vec<Worker> [message, repeated], }
    Worker {
        1 => id: String [string],
        3 => platforms: Vec<Platform> [message, repeated],
        5 => version: Option<BuildkitVersion> [message, optional],
    }
    Platform {
        1 => architecture: String [string],
        2 => os: String [string],
    }
    Info { 1 => version: Option<BuildkitVersion> [message, optional], }
    BuildkitVersion {
        1 => package: String [string],
        2 => version: String [string],
    }
    Pong { 1 => abilities: Vec<Capability> [message, repeated], }
    Capability {
        1 => id: String [string],
        2 => is_enabled: bool [bool],
    }

    /// The request of `Control/Solve`, which spans a whole build.
    SolveRequest {
        1 => id: String [string],
        2 => graph: Option<Graph> [message, optional],
        3 => old_exporter: String [string],
        4 => old_attributes: StringMap [btree_map = "string, string"],
        5 => session: String [string],
        6 => frontend: String [string],
        7 => options: StringMap [btree_map = "string, string"],
        8 => cache: Option<Cache> [message, optional],
        12 => policy: Option<Empty> [message, optional],
        13 => exporters: Vec<Exporter> [message, repeated],
        15 => policy_session: String [string],
    }
    Graph { 1 => steps: Vec<Vec<u8>> [bytes = "vec", repeated], }
    Cache {
        4 => exports: Vec<Exporter> [message, repeated],
        5 => imports: Vec<Empty> [message, repeated],
    }
    Exporter {
        1 => kind: String [string],
        2 => attributes: StringMap [btree_map = "string, string"],
    }
    SolveResponse { 1 => exported: StringMap [btree_map = "string, string"], }

    /// The request of `LLBBridge/Solve`, which defines what to build.
    GatewaySolveRequest {
        1 => graph: Option<Graph> [message, optional],
        2 => frontend: String [string],
        3 => options: StringMap [btree_map = "string, string"],
        12 => imports: Vec<Empty> [message, repeated],
        13 => inputs: Vec<Empty> [message, repeated],
    }
    GatewaySolveResponse { 3 => result: Option<SolveResult> [message, optional], }
    SolveResult { 3 => reference: Option<Text> [message, optional], }
    /// The request of `LLBBridge/Return`, which the client sends when it has finished.
    Return { 2 => error: Option<RpcStatus> [message, optional], }
    RpcStatus { 2 => message: String [string], }

    StatusResponse {
        1 => steps: Vec<Vertex> [message, repeated],
        3 => lines: Vec<Log> [message, repeated],
    }
    Vertex {
        1 => digest: String [string],
        3 => name: String [string],
        4 => is_cached: bool [bool],
        5 => started: Option<Time> [message, optional],
        6 => completed: Option<Time> [message, optional],
        7 => error: String [string],
    }
    Log {
        1 => vertex: String [string],
        2 => time: Option<Time> [message, optional],
        3 => stream: i64 [int64],
        4 => text: Vec<u8> [bytes = "vec"],
    }

    Prune {
        1 => filters: Vec<String> [string, repeated],
        3 => younger_nanoseconds: i64 [int64],
        4 => reserved: i64 [int64],
        5 => most: i64 [int64],
        6 => free: i64 [int64],
    }
    Usage { 1 => records: Vec<Record> [message, repeated], }
    Record {
        1 => id: String [string],
        3 => is_used: bool [bool],
        4 => size: u64 [uint64],
        9 => description: String [string],
    }

    /// The request of `PolicyVerifier/CheckPolicy`.
    CheckPolicyRequest {
        1 => platform: Option<Platform> [message, optional],
        2 => origin: Option<Origin> [message, optional],
    }
    Origin { 1 => address: Option<Text> [message, optional], }
    CheckPolicyResponse { 1 => decision: Option<Decision> [message, optional], }
    Decision {
        1 => action: i32 [int32],
        2 => reasons: Vec<Text> [message, repeated],
    }

    Login {
        1 => name: String [string],
        2 => secret: String [string],
    }
    /// The message type of `FileSync/DiffCopy` in both directions.
    Packet {
        1 => kind: i32 [int32],
        2 => stat: Option<Stat> [message, optional],
        3 => file: u32 [uint32],
        4 => data: Vec<u8> [bytes = "vec"],
    }
    Stat {
        1 => path: Vec<u8> [bytes = "vec"],
        2 => mode: u32 [uint32],
        5 => size: u64 [uint64],
        6 => changed_nanoseconds: i64 [int64],
        7 => link: Vec<u8> [bytes = "vec"],
        10 => attributes: BTreeMap<String, Vec<u8>> [btree_map = "string, bytes"],
    }
}
