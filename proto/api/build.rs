//! Compiles the `.proto` files without `protoc`, and generates the authorization and RPC routing
//! tables.
//!
//! The build fails if a method has no `allow` option, or if a method for readers or deployers has no
//! `limited` option. It also fails if a `Control` method has no
//! `place` option, which selects the manager that handles the method, or if that option does not
//! suit the method (see `check_rpc_target`).

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::PathBuf;

use prost_reflect::{DescriptorPool, MethodDescriptor, Value};

const FILES: [&str; 17] = [
    "options",
    "backup",
    "backup_process",
    "types",
    "relay",
    "control",
    "images",
    "local",
    "node",
    "raft",
    "history",
    "alert",
    "alerting",
    "overlay",
    "requests",
    "scaling",
    "stacks",
];

/// The messages that contain a key or a secret. `src/redact.rs` implements `Debug` for them.
const REDACTED_MESSAGES: [&str; 21] = [
    "AdoptHostMessage",
    "AdoptResponse",
    "Adoption",
    "SetVariablesRequest",
    "AddChannelRequest",
    "BackupTargetSettings",
    "JobRepository",
    "JobResult",
    "OpenJob",
    "ImportCertificateRequest",
    "SetIssuerRequest",
    "InitResponse",
    "UnlockRequest",
    "UpdateClusterResponse",
    "GetUnlockKeyResponse",
    "CreateValueRequest",
    "WriteValueRequest",
    "NodeValue",
    "Hello",
    "SetLoginRequest",
    "FindLoginResponse",
];

fn main() -> Result<(), Box<dyn std::error::Error>> {
    println!("cargo:rerun-if-changed=proto");
    let files: Vec<String> = FILES.iter().map(|file| format!("cluster/v1/{file}.proto")).collect();
    let mut compiler = protox::Compiler::new(["proto"])?;
    compiler.include_imports(true).open_files(&files)?;
    let out = PathBuf::from(std::env::var("OUT_DIR")?);
    std::fs::write(out.join("callers.rs"), callers(&compiler.descriptor_pool())?)?;
    std::fs::write(out.join("limited.rs"), limited_rules(&compiler.descriptor_pool())?)?;
    std::fs::write(out.join("places.rs"), rpc_targets(&compiler.descriptor_pool())?)?;
    std::fs::write(out.join("messages.rs"), wire_messages(&compiler.descriptor_pool()))?;
    // Use `Bytes`, so that relayed data is not copied at each hop and network views are not copied
    // for each node.
    let shared =
        ["ToNode", "FromNode", "NetworkPiece", "BackupFrame", "BackupProgress", "StorageRequest", "StorageResponse", "TransferBlock"];
    let config = shared
        .map(|message| format!(".cluster.v1.{message}"))
        .into_iter()
        .fold(tonic_prost_build::configure(), tonic_prost_build::Builder::bytes);
    let config = config.skip_debug(REDACTED_MESSAGES.map(|message| format!(".cluster.v1.{message}")));
    config.codec_path("crate::codec::SmallBufferCodec").emit_rerun_if_changed(false).compile_fds(compiler.file_descriptor_set())?;
    let stubs = out.join("cluster.v1.rs");
    std::fs::write(&stubs, share_unary_calls(&std::fs::read_to_string(&stubs)?))?;
    Ok(())
}

/// Makes the generated unary stubs use `src/unary.rs`. tonic has no option for this.
fn share_unary_calls(stubs: &str) -> String {
    stubs.replace("self.inner.unary(req, path, codec)", "crate::unary::call(&mut self.inner, req, path, codec)").replace(
        "grpc.unary(method, req)",
        "crate::unary::serve(&mut grpc, method, req, (max_decoding_message_size, max_encoding_message_size))",
    )
}

/// Generates the implementations of `WireMessage` for all requests and responses, as Rust source.
fn wire_messages(pool: &DescriptorPool) -> String {
    let methods = pool.services().flat_map(|service| service.methods().collect::<Vec<_>>());
    let messages = methods.flat_map(|method| [method.input(), method.output()]);
    let paths: BTreeSet<String> = messages.map(|message| format!("crate::pb::{}", message.name())).collect();
    format!("wire_messages!({});\n", Vec::from_iter(paths).join(", "))
}

/// Generates the table from method path to allowed callers, as Rust source.
fn callers(pool: &DescriptorPool) -> Result<String, Box<dyn std::error::Error>> {
    let allow = pool.get_extension_by_name("cluster.v1.allow").ok_or("options.proto has no `allow`")?;
    let mut source = String::from("&[\n");
    for service in pool.services() {
        for method in service.methods() {
            let options = method.options();
            let allowed = options.get_extension(&allow);
            let numbers: Vec<i32> = allowed.as_list().unwrap_or(&[]).iter().filter_map(Value::as_enum_number).collect();
            if numbers.is_empty() {
                return Err(format!("{} has no allowed callers: add `option (allow)`", method.full_name()).into());
            }
            let callers: Vec<String> = numbers.iter().map(|number| caller(*number)).collect::<Result<_, _>>()?;
            writeln!(source, "    (\"/{}/{}\", &[{}]),", service.full_name(), method.name(), callers.join(", "))?;
        }
    }
    source.push_str("]\n");
    Ok(source)
}

/// Generates the table from method path to its rule for tokens that are limited to stacks, as Rust source.
fn limited_rules(pool: &DescriptorPool) -> Result<String, Box<dyn std::error::Error>> {
    let option = |name: &str| pool.get_extension_by_name(&format!("cluster.v1.{name}")).ok_or(format!("options.proto has no `{name}`"));
    let (allow, limited, mut source) = (option("allow")?, option("limited")?, String::from("&[\n"));
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let options = method.options();
        let is_for_tokens =
            options.get_extension(&allow).as_list().unwrap_or(&[]).iter().any(|it| matches!(it.as_enum_number(), Some(6 | 7)));
        let rule = match options.get_extension(&limited).as_enum_number() {
            Some(1) => "Refused",
            Some(2) => "OwnStacks",
            Some(3) => "NoStacks",
            _ if is_for_tokens => {
                return Err(format!("{} has no rule for limited tokens: add `option (limited)`", method.full_name()).into());
            }
            _ => continue,
        };
        writeln!(source, "    (\"/{}/{}\", Limited::{rule}),", method.parent_service().full_name(), method.name())?;
    }
    source.push_str("]\n");
    Ok(source)
}

fn caller(number: i32) -> Result<String, String> {
    let name = match number {
        1 => "Anyone",
        2 => "Worker",
        3 => "Manager",
        4 => "Operator",
        5 => "Expired",
        6 => "Reader",
        7 => "Deployer",
        _ => return Err(format!("caller {number} is not known to build.rs")),
    };
    Ok(format!("CallerKind::{name}"))
}

/// Generates the table from method path to handling manager, as Rust source. Unlisted methods are
/// handled by the manager that receives them.
fn rpc_targets(pool: &DescriptorPool) -> Result<String, Box<dyn std::error::Error>> {
    let option = pool.get_extension_by_name("cluster.v1.place").ok_or("options.proto has no `place`")?;
    let mut source = String::from("&[\n");
    for method in pool.services().flat_map(|service| service.methods().collect::<Vec<_>>()) {
        let options = method.options();
        let place = options.has_extension(&option).then(|| options.get_extension(&option).as_enum_number()).flatten();
        if method.parent_service().name() == "Control" {
            check_rpc_target(&method, place)?;
        }
        let name = match place {
            None | Some(0) => continue,
            Some(1) => "Leader",
            Some(2) => "LeaderAtLength",
            Some(3) => "LeaderOrOld",
            Some(number) => return Err(format!("place {number} is not known to build.rs").into()),
        };
        writeln!(source, "    (\"/{}/{}\", RpcTarget::{name}),", method.parent_service().full_name(), method.name())?;
    }
    source.push_str("]\n");
    Ok(source)
}

/// Checks a `Control` method's `place` option. Methods that change state have a `request_id` and
/// need the leader. All others must work without a leader, unless they return a stream.
fn check_rpc_target(method: &MethodDescriptor, place: Option<i32>) -> Result<(), String> {
    let name = method.full_name();
    let changes = method.input().get_field_by_name("request_id").is_some();
    match place {
        None => Err(format!("{name} does not specify which manager handles it: add `option (place)`")),
        Some(_) if method.is_server_streaming() => Ok(()),
        Some(3) if changes => Err(format!("{name} has a `request_id`, so it changes state and must be handled by the leader")),
        Some(1 | 2) if !changes => Err(format!("{name} has no `request_id`, so it is read-only and its place must be LEADER_OR_OLD")),
        Some(_) => Ok(()),
    }
}
