//! A writer for etcd's gRPC API, so that `bench commit` can measure etcd with the same client code.

use cluster_api::codec::SmallBufferCodec;
use cluster_client::{Failure, call_with_timeout, request_id};
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::{Channel, Endpoint};

use crate::bench_failure;

/// The value size that etcd's published benchmarks use.
const VALUE_BYTES: usize = 256;

#[derive(prost::Message)]
struct PutRequest {
    #[prost(string, tag = "1")]
    key: String,
    #[prost(string, tag = "2")]
    value: String,
}

cluster_api::wire_messages!(PutRequest);

/// Repeatedly overwrites one key.
pub(crate) struct EtcdWriter {
    client: Grpc<Channel>,
    key: String,
}

impl EtcdWriter {
    /// Creates writers that share one connection.
    pub(crate) async fn connect(url: &str, count: usize) -> Result<Vec<Self>, Failure> {
        let channel = Endpoint::from_shared(url.to_owned()).map_err(bench_failure)?.connect().await.map_err(bench_failure)?;
        Ok((0..count).map(|_| Self { client: Grpc::new(channel.clone()), key: format!("bench-{}", request_id()) }).collect())
    }

    pub(crate) async fn write(&mut self) -> Result<(), Failure> {
        let request = tonic::Request::new(PutRequest { key: self.key.clone(), value: format!("{:VALUE_BYTES$}", request_id()) });
        self.client.ready().await.map_err(bench_failure)?;
        let path = PathAndQuery::from_static("/etcdserverpb.KV/Put");
        call_with_timeout(self.client.unary(request, path, SmallBufferCodec::<PutRequest, ()>::default())).await
    }
}
