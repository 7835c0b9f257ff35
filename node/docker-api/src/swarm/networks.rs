//! The cluster's networks, which docker calls overlays. The calls about networks ask here, for they have this host's too.

use cluster_api::pb;
use cluster_client::{NETWORK_DRIVER, NETWORK_SCOPE, NetworkView, NodeView, answer, request_id};
use cluster_types::{DEFAULT_NETWORK, NetworkSpec};
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{memory, removal};
use crate::engine::Engine;
use crate::wire::Fault;

/// All of them; none on a host that is no manager.
pub(crate) async fn list(engine: &Engine) -> Result<Vec<Value>, Fault> {
    let moment = match memory::now(engine).await {
        Err(fault) if fault.is_of_no_manager() => return Ok(Vec::new()),
        moment => moment?,
    };
    let all = moment.answer("networks".to_owned(), |moment| async move {
        let nodes: Vec<NodeView> = moment.client.all().await?;
        Ok(memory::list(moment.networks().await?.iter().map(|view| shown(view, &nodes))))
    });
    serde_json::from_slice(&all.await?).map_err(Fault::failed)
}

fn shown(view: &NetworkView, nodes: &[NodeView]) -> Value {
    let mut network = view.inspect(nodes);
    // Docker has something else under this key.
    network.as_object_mut().and_then(|network| network.remove("Services"));
    for (key, empty) in
        [("Options", json!({})), ("Containers", json!({})), ("ConfigFrom", json!({ "Network": "" })), ("ConfigOnly", json!(false))]
    {
        network[key] = empty;
    }
    network
}

/// A network as it stands in a task.
pub(super) fn of_task(view: &NetworkView) -> Value {
    let (network, spec) = (&view.network, &view.network.spec);
    let addresses = json!({ "Driver": { "Name": "default" }, "Configs": [{ "Subnet": network.subnet }] });
    let spec = json!({
        "Name": spec.name,
        "Labels": spec.labels,
        "DriverConfiguration": { "Name": NETWORK_DRIVER },
        "Internal": spec.internal,
        "Attachable": spec.attachable,
        "Scope": NETWORK_SCOPE,
    });
    json!({ "ID": network.id.to_string(), "Spec": spec, "DriverState": { "Name": NETWORK_DRIVER }, "IPAMOptions": addresses })
}

/// Makes one of the body of `POST /networks/create`, and gives its id.
pub(crate) async fn create(engine: &Engine, body: &Value) -> Result<String, Fault> {
    let request = pb::CreateNetworkRequest { spec: Some((&fields::read_all(body, spec)?).into()), request_id: request_id() };
    Ok(answer(engine.client.control().create_network(request)).await?.network.unwrap_or_default().id)
}

fn spec(body: &Fields<'_>) -> NetworkSpec {
    body.only("Driver", &[NETWORK_DRIVER], "networks of the cluster have the driver overlay");
    body.only("Scope", &[NETWORK_SCOPE, "global"], "an overlay network spans the cluster");
    body.only("Ingress", &[], "published ports need no network of their own here");
    body.only("Options", &[], "overlay networks have no options here, and are not encrypted yet; leave them out");
    if body.given("EnableIPv4") == Some(false) {
        body.refuse("EnableIPv4", "networks have IPv4 alone");
    }
    // Names are always unique.
    body.get::<bool>("CheckDuplicate");
    let addresses = body.at("IPAM");
    addresses.only("Driver", &["default"], "the managers give the addresses");
    NetworkSpec {
        name: body.get("Name"),
        labels: body.get("Labels"),
        subnet: addresses.each("Config").next().and_then(|config| config.said("Subnet")),
        attachable: body.get("Attachable"),
        internal: body.get("Internal"),
    }
}

/// Removes one that no service uses.
pub(crate) async fn remove(engine: &Engine, id: &str) -> Result<(), Fault> {
    let NetworkView { network, services, .. } = memory::one(&engine.client, id).await?;
    let request = || pb::RemoveNetworkRequest { reference: network.id.to_string(), request_id: request_id() };
    let is_used = !services.is_empty() || network.id == DEFAULT_NETWORK;
    let remove = || async { answer(engine.client.control().remove_network(request())).await };
    if !is_used && network.loans().next().is_some() {
        return removal::within(removal::GIVING_BACK, remove).await;
    }
    removal::when_free(is_used, remove).await
}
