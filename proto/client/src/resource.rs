//! The kinds of named resources that managers list. [`Client`] uses the trait for generic listing
//! and lookup.

use std::future::Future;

use cluster_api::{FieldError, pb};

use crate::client::Client;
use crate::failure::Failure;
use crate::model::{NetworkView, NodeView, ServiceView, TokenView};
use crate::route::CertificateView;

/// A kind of resource that can be listed and looked up by name.
pub trait Resource: TryFrom<Self::Message, Error = FieldError> {
    /// The protobuf message that carries the resource.
    type Message;
    /// The name of this kind in messages.
    const NOUN: &'static str;
    /// The hint to show when a name is not found and no similar name exists.
    const FIX: &'static str;

    /// Fetches one page of the resources that match `reference`, or of all if it is empty. Also
    /// returns the next page token.
    fn page(
        client: &Client,
        reference: String,
        page_token: String,
    ) -> impl Future<Output = Result<(Vec<Self::Message>, String), Failure>> + Send;

    /// Returns the resource's name.
    fn name(&self) -> &str;
}

macro_rules! noun {
    ($view:ident is $noun:literal: $message:ident by $method:ident($request:ident $(, $flag:ident)?) in $list:ident, or $fix:literal) => {
        impl Resource for $view {
            type Message = pb::$message;
            const NOUN: &'static str = $noun;
            const FIX: &'static str = $fix;

            async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<Self::Message>, String), Failure> {
                let page = client.read(client.control().$method(pb::$request { reference, page_token, $($flag: client.is_for_display())? })).await?;
                Ok((page.$list, page.next_page_token))
            }

            fn name(&self) -> &str {
                self.name()
            }
        }
    };
}

noun!(NodeView is "node": Node by list_nodes(ListNodesRequest) in nodes, or "list nodes: cluster node ls");
noun!(ServiceView is "service": Service by list_services(ListServicesRequest, with_health) in services, or "list services: cluster service ls");
noun!(
    NetworkView is "network": Network by list_networks(ListNetworksRequest) in networks,
    or "list networks: cluster network ls     or create it: cluster network create"
);
noun!(TokenView is "token": Named by list_tokens(ListNamedRequest) in items, or "list tokens: cluster token ls");
noun!(CertificateView is "certificate": Named by list_certificates(ListNamedRequest) in items, or "list certificates: cluster certificate ls");
