//! Calls every method of the API with a token, and with requests that are generated from the `.proto` files.
//! Each request has one of the given values in its text fields.
//!
//! Usage: `every_rpc ADDRESS TOKEN MARKER,... VALUE...`
//!
//! Prints one JSON line for each method: its rule for limited tokens, the number of requests, how many
//! ended with each status, and the markers that a response contained although its request did not.

#![expect(clippy::expect_used, clippy::print_stdout, reason = "a test program reports failures by panicking")]

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::{Buf as _, BufMut as _, Bytes};
use cluster_api::callers::LIMITED_TABLE;
use cluster_api::{caller, pb, tls};
use cluster_types::{AccessToken, ServiceMode, ServiceSpec};
use futures::StreamExt as _;
use prost::{Message as _, encoding};
use prost_types::field_descriptor_proto::Type;
use prost_types::{DescriptorProto, FieldDescriptorProto, FileDescriptorSet};
use tonic::codec::{Codec, DecodeBuf, Decoder, EncodeBuf, Encoder};
use tonic::transport::Channel;
use tonic::{Code, Request, Status};

/// How long a stream may stay silent before it counts as complete.
const SILENCE: Duration = Duration::from_millis(700);
/// The number of messages that are read from a stream.
const MAX_MESSAGES: usize = 3;
/// The number of requests in flight.
const CONCURRENCY: usize = 24;
/// The number of levels of nested messages that are filled in.
const DEPTH: u8 = 3;
/// The fields that do not select an object, and in which a name would make a request fail early.
const UNUSED_FIELDS: [&str; 2] = ["request_id", "page_token"];

/// Sends and receives encoded messages.
#[derive(Clone, Copy)]
struct Raw;

impl Codec for Raw {
    type Encode = Vec<u8>;
    type Decode = Bytes;
    type Encoder = Self;
    type Decoder = Self;

    fn encoder(&mut self) -> Self {
        Self
    }

    fn decoder(&mut self) -> Self {
        Self
    }
}

impl Encoder for Raw {
    type Item = Vec<u8>;
    type Error = Status;

    fn encode(&mut self, item: Vec<u8>, buffer: &mut EncodeBuf<'_>) -> Result<(), Status> {
        buffer.put_slice(&item);
        Ok(())
    }
}

impl Decoder for Raw {
    type Item = Bytes;
    type Error = Status;

    fn decode(&mut self, buffer: &mut DecodeBuf<'_>) -> Result<Option<Bytes>, Status> {
        Ok(Some(buffer.copy_to_bytes(buffer.remaining())))
    }
}

/// The message types, by their full names.
struct Types<'d>(BTreeMap<String, &'d DescriptorProto>);

impl Types<'_> {
    /// Returns encodings of a message: with no field, with each text field alone, and with the first one or
    /// two text fields, all of them or all durations together with each other field.
    fn messages(&self, name: &str, value: &str, depth: u8) -> BTreeSet<Vec<u8>> {
        if name.ends_with(".ServiceSpec") {
            return [service_spec(value)].into();
        }
        let Some(message) = self.0.get(name).filter(|_| depth > 0) else { return [Vec::new()].into() };
        let fields = message.field.iter().filter(|field| !UNUSED_FIELDS.contains(&field.name()));
        let (texts, others): (Vec<_>, Vec<_>) = fields.partition(|field| field.r#type() == Type::String && field.oneof_index.is_none());
        let texts = Vec::from_iter(texts.into_iter().flat_map(|field| self.fields(field, value, depth)));
        let others = Vec::from_iter(others.into_iter().flat_map(|field| self.fields(field, value, depth)).chain([Vec::new()]));
        let durations = message.field.iter().filter(|field| field.name().ends_with("_ms"));
        let durations = durations.flat_map(|field| encoded(|out| encoding::uint64::encode(field.number().unsigned_abs(), &60_000, out)));
        let bases = [texts.concat(), texts[..texts.len().min(1)].concat(), texts[..texts.len().min(2)].concat(), durations.collect()];
        let combined = bases.iter().flat_map(|base| others.iter().map(move |other| [base.as_slice(), other].concat()));
        combined.chain(texts.iter().cloned()).chain([Vec::new()]).collect()
    }

    fn fields(&self, field: &FieldDescriptorProto, value: &str, depth: u8) -> Vec<Vec<u8>> {
        let tag = field.number().unsigned_abs();
        let number = |number: u64| encoded(|out| encoding::uint64::encode(tag, &number, out));
        let bytes = |bytes: Vec<u8>| encoded(|out| encoding::bytes::encode(tag, &bytes, out));
        match field.r#type() {
            Type::String if field.name() == "tag" => vec![bytes("latest".into())],
            Type::String | Type::Bytes => vec![bytes(value.into())],
            Type::Message => self.messages(field.type_name(), value, depth - 1).into_iter().map(bytes).collect(),
            Type::Enum => vec![number(1), number(2)],
            Type::Bool | Type::Uint32 | Type::Uint64 | Type::Int32 | Type::Int64 => vec![number(1)],
            _ => Vec::new(),
        }
    }
}

fn encoded(write: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    write(&mut out);
    out
}

/// Returns a valid spec, which no generic rule would produce.
fn service_spec(name: &str) -> Vec<u8> {
    let mut spec = ServiceSpec { name: name.to_owned(), mode: ServiceMode::Replicated { replicas: 0 }, ..ServiceSpec::default() };
    "web".clone_into(&mut spec.task.container.image);
    pb::ServiceSpec::from(&spec).encode_to_vec()
}

/// Returns the status of a call, and everything that the manager sent.
async fn call(channel: Channel, token: &str, path: &str, message: Vec<u8>) -> (Code, Vec<u8>) {
    let (mut client, mut request, mut seen) = (tonic::client::Grpc::new(channel), Request::new(message), Vec::new());
    request.metadata_mut().insert(cluster_api::versions::FORMAT_HEADER, u32::MAX.into());
    request.metadata_mut().insert(caller::TOKEN_HEADER, token.parse().expect("a token"));
    client.ready().await.expect("a connection");
    let read = async {
        let started = tokio::time::timeout(SILENCE * 10, client.server_streaming(request, path.parse().expect("a path"), Raw)).await;
        let mut stream = started.map_err(|_| Status::deadline_exceeded("no response"))??.into_inner();
        for _ in 0..MAX_MESSAGES {
            let Ok(Some(next)) = tokio::time::timeout(SILENCE, stream.next()).await else { break };
            seen.extend(next?);
        }
        Ok::<_, Status>(())
    };
    let Err(status) = read.await else { return (Code::Ok, seen) };
    (status.code(), [&seen, status.message().as_bytes(), status.details()].concat())
}

#[tokio::main]
async fn main() {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let ([address, token, markers], values) = arguments.split_first_chunk().expect("an address, a token and markers");
    let channel = tls::connect_pinned(address, token.parse::<AccessToken>().expect("a token").ca_digest).expect("a channel");
    let files = FileDescriptorSet::decode(&include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"))[..]).expect("descriptors").file;
    let types = Types(files.iter().flat_map(|file| &file.message_type).map(|it| (format!(".cluster.v1.{}", it.name()), it)).collect());
    let services = files.iter().flat_map(|file| &file.service);
    let mut methods = Vec::from_iter(services.flat_map(|service| service.method.iter().map(move |method| (service, method))));
    // If a method does change something, the methods after it may find nothing to read or change.
    methods.sort_by_key(|(_, it)| {
        ["Set", "RollBack", "Update", "Close", "Remove", "Deploy"].iter().position(|verb| it.name().starts_with(verb))
    });
    for (service, method) in methods {
        let path = format!("/cluster.v1.{}/{}", service.name(), method.name());
        let rule = LIMITED_TABLE.iter().find(|(known, _)| *known == path).map(|(_, rule)| rule.as_str_name());
        let values = &values[..if rule.is_some() { values.len() } else { 1 }];
        let requests = BTreeSet::from_iter(values.iter().flat_map(|value| types.messages(method.input_type(), value, DEPTH)));
        let calls = requests.iter().map(|request| async { (&*request, call(channel.clone(), token, &path, request.clone()).await) });
        let results: Vec<_> = futures::stream::iter(calls).buffer_unordered(CONCURRENCY).collect().await;
        let has = |bytes: &[u8], marker: &str| String::from_utf8_lossy(bytes).contains(marker);
        let leak = |marker: &str| {
            let (request, (_, seen)) = results.iter().find(|(request, (_, seen))| has(seen, marker) && !has(request, marker))?;
            Some(format!("{marker}: {:.100} -> {:.300}", request.escape_ascii().to_string(), seen.escape_ascii().to_string()))
        };
        let (leaks, mut statuses) = (Vec::from_iter(markers.split(',').filter_map(leak)), BTreeMap::<_, usize>::new());
        results.iter().for_each(|(_, (code, _))| *statuses.entry(format!("{code:?}")).or_default() += 1);
        println!(
            "{}",
            serde_json::json!({ "method": path, "rule": rule, "requests": results.len(), "statuses": statuses, "leaks": leaks })
        );
    }
}
