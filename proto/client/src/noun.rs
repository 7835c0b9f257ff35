//! What commands name: the kinds of objects that the managers list, each said once. [`Client`] finds them by it.

use std::future::Future;

use cluster_api::{FieldError, pb};

use crate::client::Client;
use crate::failure::Failure;
use crate::model::{NetworkView, NodeView, ServiceView, TokenView};
use crate::route::CertificateView;

/// A kind of object that has names.
pub trait Noun: TryFrom<Self::Message, Error = FieldError> {
    /// How a manager sends one.
    type Message;
    /// The word for people.
    const NOUN: &'static str;
    /// What to do where no name is like the one that was typed.
    const FIX: &'static str;

    /// A page of those that a reference means, or of all, and what the next page is asked for by.
    fn page(
        client: &Client,
        reference: String,
        page_token: String,
    ) -> impl Future<Output = Result<(Vec<Self::Message>, String), Failure>> + Send;

    /// Its name.
    fn name(&self) -> &str;
}

macro_rules! noun {
    ($view:ident is $noun:literal: $message:ident by $method:ident($request:ident) in $list:ident, or $fix:literal) => {
        impl Noun for $view {
            type Message = pb::$message;
            const NOUN: &'static str = $noun;
            const FIX: &'static str = $fix;

            async fn page(client: &Client, reference: String, page_token: String) -> Result<(Vec<Self::Message>, String), Failure> {
                let page = client.read(client.control().$method(pb::$request { reference, page_token })).await?;
                Ok((page.$list, page.next_page_token))
            }

            fn name(&self) -> &str {
                self.name()
            }
        }
    };
}

noun!(NodeView is "node": Node by list_nodes(ListNodesRequest) in nodes, or "see all: cluster node ls");
noun!(ServiceView is "service": Service by list_services(ListServicesRequest) in services, or "see all: cluster service ls");
noun!(
    NetworkView is "network": Network by list_networks(ListNetworksRequest) in networks,
    or "see all: cluster network ls     or make it: cluster network create"
);
noun!(TokenView is "token": Named by list_tokens(ListNamedRequest) in items, or "see all: cluster token ls");
noun!(CertificateView is "certificate": Named by list_certificates(ListNamedRequest) in items, or "see all: cluster certificate ls");
