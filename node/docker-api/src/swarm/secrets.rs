//! The secret and config endpoints. A secret's data is never returned, and a config's data requires
//! full access.

use std::collections::BTreeMap;
use std::sync::Arc;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use cluster_api::pb;
use cluster_client::{Client, VersionedFileResource, VersionedFileView, call_with_timeout, request_id};
use cluster_types::FileKind;
use http::StatusCode;
use serde_json::{Value, json};

use super::fields::{self, Fields};
use super::{cache, cluster, phrases, removal};
use crate::engine::Engine;
use crate::wire::{Access, ApiError, ApiResult, Call, Filters, reply};

/// The client's spec of a secret or config.
struct Spec {
    name: String,
    labels: BTreeMap<String, String>,
    data: Option<Vec<u8>>,
    is_template: bool,
}

impl Spec {
    fn read(spec: &Fields<'_>) -> Self {
        spec.allow_only("Driver", &[], "secret drivers are not available; pass the secret's value directly instead");
        let templating = spec.at("Templating");
        templating.allow_only("Name", &["golang"], "the only templating driver is golang");
        Self {
            name: spec.get("Name"),
            labels: spec.get("Labels"),
            data: spec
                .non_zero("Data")
                .and_then(|data: String| spec.ok_or_invalid("Data", STANDARD.decode(data).map_err(|_| "not valid base64"))),
            is_template: templating.non_zero::<String>("Name").is_some(),
        }
    }
}

pub(super) async fn list<K: VersionedFileResource>(engine: &Arc<Engine>, call: Call) -> ApiResult {
    cache::cached_response(engine, format!("{}s {:?} {}", K::NOUN, call.access, call.param("filters")), |moment| async move {
        let filters = call.filters(&["id", "name", "names", "label"])?;
        let mut all = Vec::new();
        for view in moment.client.all::<VersionedFileView<K>>().await? {
            if matches_filters(&view, &filters) {
                all.extend(to_json(&moment.client, &view, call.access).await?);
            }
        }
        Ok(cache::json_array(all.into_iter()))
    })
    .await
}

fn matches_filters<K>(view: &VersionedFileView<K>, filters: &Filters) -> bool {
    let named = &view.named;
    filters.allows("id", |id| named.id.to_string().starts_with(id))
        && filters.allows("name", |name| named.name.starts_with(name))
        && filters.allows("names", |name| named.name == name)
        && filters.allows_labels(&named.labels)
}

pub(super) async fn inspect<K: VersionedFileResource>(engine: &Arc<Engine>, call: Call) -> ApiResult {
    cache::cached_response(engine, format!("{} {:?} {}", K::NOUN, call.access, call.object), |moment| async move {
        let view: VersionedFileView<K> = cache::find_one(&moment.client, &call.object).await?;
        let shown = to_json(&moment.client, &view, call.access).await?;
        Ok(reply::line(&shown.ok_or_else(|| ApiError::not_found(format!("{} {} not found", K::NOUN, call.object)))?))
    })
    .await
}

/// Formats a secret or config. Returns `None` if it was removed in the meantime.
async fn to_json<K: VersionedFileResource>(
    client: &Client,
    view: &VersionedFileView<K>,
    access: Access,
) -> Result<Option<Value>, ApiError> {
    let mut value = view.inspect();
    if K::KIND == FileKind::Config && access == Access::Full {
        let request = pb::ReadConfigRequest { reference: view.named.id.to_string(), number: 0 };
        match client.read(client.control().read_config(request)).await.map_err(ApiError::from) {
            Err(fault) if fault.status == StatusCode::NOT_FOUND => return Ok(None),
            read => value["Spec"]["Data"] = json!(STANDARD.encode(read?.data)),
        }
    }
    Ok(Some(value))
}

pub(super) async fn create<K: VersionedFileResource>(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let Spec { name, labels, data, is_template } = fields::read_strict(&call.json().await?, Spec::read)?;
    let (labels, data) = (labels.into_iter().collect(), data.unwrap_or_default());
    let request = pb::CreateValueRequest { kind: kind::<K>(), name: name.clone(), labels, data, is_template, request_id: request_id() };
    let made = call_with_timeout(engine.client.control().create_value(request))
        .await
        .map_err(|failure| phrases::versioned_file(failure, K::NOUN, &name))?;
    reply::created(&json!({ "ID": made.value.unwrap_or_default().id }))
}

/// Updates the labels, which is all that Docker allows, or the data. New data becomes a new version,
/// which is rolled out to the services that use it.
pub(super) async fn update<K: VersionedFileResource>(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let version = cluster::version(&call)?;
    let spec = fields::read_strict(&call.json().await?, Spec::read)?;
    let VersionedFileView::<K> { named, values, .. } = cache::find_one(&engine.client, &call.object).await?;
    if named.meta.version.0 != version {
        return Err(ApiError::out_of_sequence());
    }
    if (&spec.name, spec.is_template) != (&named.name, values.is_template) {
        return Err(ApiError::bad_request(format!("the name and templating of a {} cannot be changed; create a new one", K::NOUN)));
    }
    if spec.labels != named.labels {
        let (reference, labels) = (named.id.to_string(), spec.labels.into_iter().collect());
        let request = pb::LabelValueRequest { request_id: request_id(), kind: kind::<K>(), reference, expect: version, labels };
        call_with_timeout(engine.client.control().label_value(request)).await?;
    }
    if let Some(data) = spec.data {
        let reference = named.id.to_string();
        let request = pb::WriteValueRequest { kind: kind::<K>(), reference, data, request_id: request_id(), ..Default::default() };
        call_with_timeout(engine.client.control().write_value(request)).await?;
    }
    reply::empty(StatusCode::OK)
}

pub(super) async fn remove<K: VersionedFileResource>(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let VersionedFileView::<K> { named, users, .. } = cache::find_one(&engine.client, &call.object).await?;
    let request = || pb::RemoveValueRequest { kind: kind::<K>(), reference: named.id.to_string(), request_id: request_id() };
    let plural = if users.len() > 1 { "s" } else { "" };
    let in_use = format!("{} '{}' is in use by the following service{plural}", K::NOUN, named.name);
    let services: Vec<&str> = users.iter().map(|(service, _)| service.as_str()).collect();
    let in_use = phrases::rpc("InvalidArgument", &format!("{in_use}: {}", services.join(", ")));
    removal::retry_until_unused(!users.is_empty(), &in_use, || async {
        call_with_timeout(engine.client.control().remove_value(request())).await
    })
    .await?;
    reply::no_content()
}

fn kind<K: VersionedFileResource>() -> i32 {
    pb::ValueKind::from(K::KIND).into()
}
