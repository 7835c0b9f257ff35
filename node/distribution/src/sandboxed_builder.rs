//! The `Builder` gRPC service, which builds images for callers that may not access the host. It is
//! served only in relay tunnels, which the leader has authorized.

use std::io;
use std::sync::Arc;

use cluster_api::pb::builder_server::BuilderServer;
use cluster_api::{ApiError, pb};
use cluster_build::Builder;
use cluster_network::HostNetwork;
use cluster_types::limits::MAX_MESSAGE_BYTES;
use tokio::net::UnixStream;
use tonic::transport::Server;
use tonic::{Request, Response, Status, Streaming};

use crate::registry::NodeRegistry;
use crate::{ResponseStream, build};

/// The implementation of the `Builder` service.
pub(crate) struct SandboxedBuilder {
    pub(crate) builder: Builder,
    pub(crate) registry: Arc<NodeRegistry>,
    pub(crate) network: HostNetwork,
    /// What the caller's token is limited to.
    pub(crate) limits: pb::Build,
}

impl SandboxedBuilder {
    /// Returns a connection to the service. Closing it cancels its builds.
    pub(crate) async fn connect(self) -> io::Result<UnixStream> {
        let (client, server) = UnixStream::pair()?;
        let service = BuilderServer::new(self).max_decoding_message_size(MAX_MESSAGE_BYTES);
        // This returns at once, and the connection is served in the background.
        let accepted = Server::builder().serve_with_incoming(service, tokio_stream::once(Ok::<_, io::Error>(server))).await;
        accepted.map(|()| client).map_err(io::Error::other)
    }
}

#[tonic::async_trait]
impl pb::builder_server::Builder for SandboxedBuilder {
    type BuildImageStream = ResponseStream<pb::BuildImageResponse>;

    async fn build_image(&self, request: Request<Streaming<pb::BuildImageRequest>>) -> Result<Response<Self::BuildImageStream>, Status> {
        let mut incoming = request.into_inner();
        let order = restrict(build::read_order(&mut incoming).await?)?;
        build::start(self.builder.clone(), Arc::clone(&self.registry), order, incoming, Some((self.network.clone(), self.limits.clone())))
            .map(Response::new)
    }
}

/// Rejects a request for host access. Removes the location of the context, so that the daemon reads
/// neither a directory of the host nor another client's cached context.
fn restrict(order: pb::BuildOrder) -> Result<pb::BuildOrder, ApiError> {
    if order.network == "host" {
        let hint = "remove the network setting: commands can reach external servers without it";
        return Err(ApiError::denied("a build in the host's network requires the operator role").hint(hint));
    }
    if !order.names.is_empty() {
        return Err(ApiError::denied("naming an image on a host requires the operator role").hint("set the tags with Images/PublishImage"));
    }
    Ok(pb::BuildOrder { folder: String::new(), mark: String::new(), compares: false, ..order })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_request_cannot_refer_to_the_host() {
        let plain = pb::BuildOrder { offered: vec!["app:1".to_owned()], network: "none".to_owned(), ..pb::BuildOrder::default() };
        let located = pb::BuildOrder { folder: "/srv/app".to_owned(), mark: "1.2.3.4".to_owned(), compares: true, ..plain.clone() };
        assert_eq!(restrict(located).unwrap(), plain);
        assert!(restrict(pb::BuildOrder { network: "host".to_owned(), ..plain.clone() }).is_err());
        assert!(restrict(pb::BuildOrder { names: vec!["app:1".to_owned()], ..plain }).is_err());
    }
}
