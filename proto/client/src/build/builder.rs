//! Selects the node that runs a build, and connects to it with the access that the client has.

use std::path::Path;

use cluster_api::pb;
use cluster_api::pb::builder_client::BuilderClient;
use cluster_api::pb::local_client::LocalClient;
use cluster_api::pb::relay_request::What;
use cluster_async::compile_once;
use cluster_types::{ImageRef, Node, NodeState};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{BuildInput, check_architecture, check_platform, layer, publish, run};
use crate::connect::connect_over_stream;
use crate::model::NodeView;
use crate::relay_stream::{MAX_CHUNK_BYTES, RelayStream};
use crate::{Client, Connection, Exit, Failure};

/// A connection to one node's builder. A build can refer to the images of earlier builds by ID.
pub struct ImageBuilder<'a> {
    client: &'a Client,
    service: BuildService,
    /// The node, unless it is the daemon that the client is connected to.
    node: Option<Node>,
    /// The stack whose images are built, or empty.
    stack: String,
}

/// A gRPC service that runs builds.
#[derive(Clone)]
pub(super) enum BuildService {
    /// The daemon's own service, which requires the operator role.
    Daemon(LocalClient<Connection>),
    /// The service for builds without host access.
    Sandboxed(BuilderClient<Connection>),
}

impl<'a> ImageBuilder<'a> {
    /// Connects to the client's own daemon or, if the client uses an access token, to a node that
    /// can build.
    #[compile_once]
    pub async fn connect(client: &'a Client) -> Result<Self, Failure> {
        if let Ok(daemon) = client.local() {
            return Ok(Self { client, service: BuildService::Daemon(daemon), node: None, stack: String::new() });
        }
        let nodes = client.all::<NodeView>().await?.into_iter().map(|view| view.node);
        let Some(node) = default_node(nodes) else {
            return Err(Failure::new("E0503", "no node is ready to build images").exit(Exit::Unavailable).fix("see why: cluster node ls"));
        };
        Self::through_relay(client, node).await
    }

    /// Connects to a node, given by hostname or ID.
    #[compile_once]
    pub async fn connect_to(client: &'a Client, node: &str) -> Result<Self, Failure> {
        Self::through_relay(client, client.one::<NodeView>(node).await?.node).await
    }

    async fn through_relay(client: &'a Client, node: Node) -> Result<Self, Failure> {
        let id = node.id.to_string();
        // The client does not know the current role of its token, so it tries the higher one first.
        let service = match client.daemon_of(&id).await {
            Err(failure) if failure.exit == Exit::Denied => BuildService::Sandboxed(sandboxed_builder(client, &id).await?),
            daemon => BuildService::Daemon(daemon?),
        };
        Ok(Self { client, service, node: Some(node), stack: String::new() })
    }

    /// Records a stack in the tags of the images that it builds.
    pub(crate) fn for_stack(self, stack: &str) -> Self {
        Self { stack: stack.to_owned(), ..self }
    }

    /// Checks that `platform` matches the host on which the RUN instructions execute.
    pub fn check_platform(&self, platform: &str) -> Result<(), Failure> {
        let Some(Node { description, .. }) = &self.node else { return check_platform(platform) };
        check_architecture(platform, &description.platform.arch, &format!("{}, a", description.hostname))
    }

    /// Builds an image and publishes it in the cluster under the requested names. An error from
    /// `on_event` cancels the build.
    pub async fn build(
        &self,
        mut input: BuildInput,
        on_event: impl FnMut(&pb::BuildImageResponse) -> Result<(), Failure>,
    ) -> Result<pb::Image, Failure> {
        let names = self.take_cluster_names(&mut input.order)?;
        self.publish(run(self.service.clone(), input, on_event).await?, &names).await
    }

    /// Publishes an image that has only a local file or directory, under the path `inside`.
    pub(crate) async fn store_files(&self, path: &Path, inside: &Path, name: &str) -> Result<pb::Image, Failure> {
        let mut order = pb::BuildOrder { names: vec![name.to_owned()], ..Default::default() };
        let names = self.take_cluster_names(&mut order)?;
        self.publish(layer::store(self.service.clone(), order, path, inside).await?, &names).await
    }

    /// Returns the names that the client must set itself, because the builder's node may not, or knows no stack.
    fn take_cluster_names(&self, order: &mut pb::BuildOrder) -> Result<Vec<ImageRef>, Failure> {
        let names = if self.node.is_none() && self.stack.is_empty() { Vec::new() } else { order.names.clone() };
        if self.node.is_some() {
            order.offered = std::mem::take(&mut order.names);
        }
        names.iter().map(|name| name.parse::<ImageRef>().map_err(|error| Failure::usage(error.to_string()))).collect()
    }

    async fn publish(&self, image: pb::Image, names: &[ImageRef]) -> Result<pb::Image, Failure> {
        for name in names {
            publish(self.client, name, &image.digest, &self.stack).await?;
        }
        Ok(if self.node.is_none() { image } else { pb::Image { names: names.iter().map(ToString::to_string).collect(), ..image } })
    }
}

impl BuildService {
    pub(super) async fn start(self, requests: ReceiverStream<pb::BuildImageRequest>) -> Result<Streaming<pb::BuildImageResponse>, Status> {
        let response = match self {
            Self::Daemon(mut daemon) => daemon.build_image(requests).await?,
            Self::Sandboxed(mut builder) => builder.build_image(requests).await?,
        };
        Ok(response.into_inner())
    }
}

async fn sandboxed_builder(client: &Client, node: &str) -> Result<BuilderClient<Connection>, Failure> {
    let stream = RelayStream::open(client, node, What::Build(pb::Build::default())).await?;
    let (ours, theirs) = tokio::io::duplex(MAX_CHUNK_BYTES);
    cluster_async::spawn(stream.proxy(theirs));
    Ok(BuilderClient::new(connect_over_stream(ours).await?))
}

/// Selects the node for a build. Managers are preferred, because only they have the registry logins.
/// The choice is stable, so that successive builds find the same cache.
fn default_node(nodes: impl Iterator<Item = Node>) -> Option<Node> {
    let ready = nodes.filter(|node| node.status.state == NodeState::Ready && node.description.registry.is_some());
    ready.min_by_key(|node| (!node.is_schedulable(), !node.is_manager(), node.id))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_platform_is_checked_against_the_architecture_of_the_node() {
        assert!(check_architecture("linux/arm64", "aarch64", "w1, a").is_ok());
        let refusal = check_architecture("linux/amd64", "aarch64", "w1, a").unwrap_err();
        assert!(refusal.what.contains("on w1, a linux/arm64 host"), "{refusal:?}");
    }
}
