//! The secret and config endpoints. A secret's data is never returned, and a config's data requires
//! full access.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_api::pb;
use cluster_client::{Client, ValueNoun, ValueView, answer, request_id};
use cluster_types::ValueKind;
use http::StatusCode;
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{cluster, memory, removal};
use crate::endpoints::Access;
use crate::engine::Engine;
use crate::wire::{Answer, Call, Fault, Filters, reply};

/// The client's spec of a secret or config.
struct Spec {
    name: String,
    labels: BTreeMap<String, String>,
    data: Option<Vec<u8>>,
    is_template: bool,
}

impl Spec {
    fn read(spec: &Fields<'_>) -> Self {
        spec.only("Driver", &[], "secret drivers are not available; pass the data, which the managers store");
        let templating = spec.at("Templating");
        templating.only("Name", &["golang"], "the only templating driver is golang");
        Self {
            name: spec.get("Name"),
            labels: spec.get("Labels"),
            data: spec.said("Data").and_then(|data: String| spec.sound("Data", STANDARD.decode(data).map_err(|_| "not valid base64"))),
            is_template: templating.said::<String>("Name").is_some(),
        }
    }
}

pub(super) async fn list<K: ValueNoun>(engine: &Arc<Engine>, call: Call) -> Answer {
    memory::answer(engine, format!("{}s {:?} {}", K::NOUN, call.access, call.text("filters")), |moment| async move {
        let filters = call.filters(&["id", "name", "names", "label"])?;
        let mut all = Vec::new();
        for view in moment.client.all::<ValueView<K>>().await? {
            if fits(&view, &filters) {
                all.extend(shown(&moment.client, &view, call.access).await?);
            }
        }
        Ok(memory::list(all.into_iter()))
    })
    .await
}

fn fits<K>(view: &ValueView<K>, filters: &Filters) -> bool {
    let named = &view.named;
    filters.allows("id", |id| named.id.to_string().starts_with(id))
        && filters.allows("name", |name| named.name.starts_with(name))
        && filters.allows("names", |name| named.name == name)
        && filters.allows_labels(&named.labels)
}

pub(super) async fn inspect<K: ValueNoun>(engine: &Arc<Engine>, call: Call) -> Answer {
    memory::answer(engine, format!("{} {:?} {}", K::NOUN, call.access, call.object), |moment| async move {
        let view: ValueView<K> = memory::one(&moment.client, &call.object).await?;
        let shown = shown(&moment.client, &view, call.access).await?;
        Ok(reply::line(&shown.ok_or_else(|| Fault::missing(format!("{} {} not found", K::NOUN, call.object)))?))
    })
    .await
}

/// Formats a secret or config. Returns `None` if it was removed in the meantime.
async fn shown<K: ValueNoun>(client: &Client, view: &ValueView<K>, access: Access) -> Result<Option<Value>, Fault> {
    let mut value = view.inspect();
    if K::KIND == ValueKind::Config && access == Access::Full {
        let request = pb::ReadConfigRequest { reference: view.named.id.to_string(), number: 0 };
        match client.read(client.control().read_config(request)).await.map_err(Fault::from) {
            Err(fault) if fault.status == StatusCode::NOT_FOUND => return Ok(None),
            read => value["Spec"]["Data"] = json!(STANDARD.encode(read?.data)),
        }
    }
    Ok(Some(value))
}

pub(super) async fn create<K: ValueNoun>(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let Spec { name, labels, data, is_template } = fields::read_all(&call.json().await?, Spec::read)?;
    let (labels, data) = (labels.into_iter().collect(), data.unwrap_or_default());
    let request = pb::CreateValueRequest { kind: kind::<K>(), name, labels, data, is_template, request_id: request_id() };
    let made = answer(engine.client.control().create_value(request)).await?;
    reply::created(&json!({ "ID": made.value.unwrap_or_default().id }))
}

/// Updates the data, which creates a new version that is rolled out to the services that use it.
/// Docker, in contrast, only allows label changes.
pub(super) async fn update<K: ValueNoun>(engine: &Arc<Engine>, mut call: Call) -> Answer {
    let version = cluster::version(&call)?;
    let spec = fields::read_all(&call.json().await?, Spec::read)?;
    let ValueView::<K> { named, values, .. } = memory::one(&engine.client, &call.object).await?;
    if named.meta.version.0 != version {
        return Err(Fault::out_of_sequence());
    }
    if (&spec.name, &spec.labels, spec.is_template) != (&named.name, &named.labels, values.is_template) {
        return Err(Fault::refused(format!("the name, labels and templating of a {} cannot be changed; create a new one", K::NOUN)));
    }
    if let Some(data) = spec.data {
        let reference = named.id.to_string();
        let request = pb::WriteValueRequest { kind: kind::<K>(), reference, data, request_id: request_id(), ..Default::default() };
        answer(engine.client.control().write_value(request)).await?;
    }
    reply::empty(StatusCode::OK)
}

pub(super) async fn remove<K: ValueNoun>(engine: &Arc<Engine>, call: Call) -> Answer {
    let ValueView::<K> { named, users, .. } = memory::one(&engine.client, &call.object).await?;
    let request = || pb::RemoveValueRequest { kind: kind::<K>(), reference: named.id.to_string(), request_id: request_id() };
    removal::when_free(!users.is_empty(), || async { answer(engine.client.control().remove_value(request())).await }).await?;
    reply::done()
}

fn kind<K: ValueNoun>() -> i32 {
    pb::ValueKind::from(K::KIND).into()
}
