//! Creates containers and updates their resource limits. This module resolves the images, networks
//! and containers that a request refers to, and `create_request` parses the rest.

use std::path::Path;
use std::sync::Arc;

use cluster_api::pb;
use cluster_client::call_without_timeout;
use cluster_standalone::{BRIDGE, Endpoint, Image, StandaloneEngine, StandaloneSpec};
use cluster_types::{ImageRef, JoinedNamespaces, Mount, MountKind, NetworkMode};
use http::StatusCode;
use serde_json::{Map, Value, json};

use super::create_request::{self, CreateRequest, HostConfig, Resources};
use super::find_container;
use crate::engine::Engine;
use crate::host::ARCHITECTURE;
use crate::network::endpoint;
use crate::wire::{ApiError, ApiResult, Call, go, reply, spelling};

pub(super) async fn create(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, body) = (engine.standalone()?, Value::Object(call.json().await?));
    let image = image(engine, go::field(&body, "Image").as_str().unwrap_or_default(), call.param("platform")).await?;
    let CreateRequest { mut desired, host, mut warnings } =
        create_request::parse(&body, call.param("name"), (&image.config, &image.id, &image.digest))?;
    // The Docker CLI interprets any 404 as a missing image, so report other missing objects as 400.
    let not_of_image = |fault: ApiError| if fault.status == StatusCode::NOT_FOUND { ApiError::bad_request(fault.message) } else { fault };
    connect(engine, &body, &host, &mut desired).await.map_err(not_of_image)?;
    join_namespaces(plain, &host, &mut desired).await.map_err(not_of_image)?;
    mount_volumes_from(plain, &host, &mut desired).await.map_err(not_of_image)?;
    create_request::add_anonymous(&mut desired)?;
    create_request::check_volume_driver(&desired)?;
    prepare_bind_sources(&host, &desired)?;
    if let (Some(first), Some(address)) =
        (desired.endpoints.first_mut(), go::field(&body, "MacAddress").as_str().filter(|it| !it.is_empty()))
    {
        first.ignored.insert(endpoint::MAC_ADDRESS.to_owned(), json!(address));
    }
    let settings = endpoints_config(&body).as_object().into_iter().flat_map(Map::values).chain([&body]);
    warnings.extend(settings.flat_map(endpoint::ignored_options).map(|key| format!("{key} is not supported and was ignored.")));
    if desired.spec.network != NetworkMode::Default && !std::mem::take(&mut desired.ports).is_empty() {
        warnings.push(format!("Published ports are discarded when using {} network mode", host.network_mode));
    }
    reply::created(&json!({ "Id": plain.create(desired).await?.id, "Warnings": warnings }))
}

pub(super) async fn update(engine: &Arc<Engine>, mut call: Call) -> ApiResult {
    let (plain, container) = find_container(engine, &call).await?;
    let mut body = spelling::canonical(&Value::Object(call.json().await?)).as_object().cloned().unwrap_or_default();
    body.retain(|key, value| go::is_set(if key == "RestartPolicy" { &value["Name"] } else { value }));
    let body = Value::Object(body);
    let (resources, warnings) = (go::read::<Resources>(&body)?, create_request::check_unsupported(&body)?);
    let change = |desired: &mut StandaloneSpec| {
        desired.given["HostConfig"] = go::overlaid(spelling::canonical(&desired.given["HostConfig"]), &body);
        resources.apply(desired).map_err(|fault| fault.message)
    };
    plain.update(&container, change).await?;
    reply::json(&json!({ "Warnings": warnings }))
}

/// Resolves an image reference in the cluster and fetches the image to this host. Falls back to the
/// local image if no manager is reachable.
async fn image(engine: &Engine, reference: &str, platform: &str) -> Result<Image, ApiError> {
    if reference.is_empty() {
        return Err(ApiError::bad_request("config cannot be empty in order to create a container"));
    }
    if !platform.is_empty() && platform.split('/').take(2).ne(["linux", ARCHITECTURE]) && platform != "linux" {
        return Err(ApiError::bad_request(format!("platform {platform} is not supported: this host is linux/{ARCHITECTURE}")));
    }
    let current = call_without_timeout(engine.local()?.inspect_image(pb::InspectImageRequest { reference: reference.to_owned() })).await;
    let digest = current.ok().and_then(|current| current.image).map(|image| image.digest);
    let name = reference.parse::<ImageRef>().map_or(reference.to_owned(), |name| name.familiar());
    engine.standalone()?.image(digest.as_deref().unwrap_or(reference)).ok_or_else(|| ApiError::not_found(format!("No such image: {name}")))
}

/// Returns the request's endpoint settings for each network.
fn endpoints_config(body: &Value) -> &Value {
    go::field(go::field(body, "NetworkingConfig"), "EndpointsConfig")
}

async fn connect(engine: &Engine, body: &Value, host: &HostConfig, desired: &mut StandaloneSpec) -> Result<(), ApiError> {
    let mode = if desired.given["Config"]["NetworkDisabled"] == true { "none" } else { host.network_mode.as_str() };
    desired.spec.network = match (mode, mode.strip_prefix("container:")) {
        ("host", _) => NetworkMode::Host,
        ("none", _) => NetworkMode::None,
        (_, Some(other)) => {
            let other = engine.standalone()?.find(other).await?;
            desired.spec.container.hostname.clone_from(&other.desired.spec.container.hostname);
            // If the other container has no network namespace of its own, there is nothing to
            // share, so copy its network mode instead.
            if other.desired.spec.network == NetworkMode::Default {
                NetworkMode::Service(other.id.clone())
            } else {
                other.desired.spec.network.clone()
            }
        }
        (_, None) => {
            desired.endpoints = endpoints(engine, endpoints_config(body), host).await?;
            NetworkMode::Default
        }
    };
    Ok(())
}

/// Returns the container's network endpoints. The network named by `NetworkMode` comes first. If
/// `NetworkMode` is unset, the container joins the default bridge unless other networks are given.
async fn endpoints(engine: &Engine, given: &Value, host: &HostConfig) -> Result<Vec<Endpoint>, ApiError> {
    let mut all = Vec::new();
    for (reference, settings) in given.as_object().into_iter().flatten() {
        all.push(endpoint::read(engine, reference, settings).await?);
    }
    let is_usual = ["", "default"].contains(&host.network_mode.as_str());
    let first = endpoint::read(engine, if is_usual { BRIDGE } else { &host.network_mode }, &Value::Null).await?;
    if all.is_empty() || !is_usual && all.iter().all(|endpoint| endpoint.name != first.name) {
        all.push(first.clone());
    }
    all.sort_by_key(|endpoint| endpoint.name != first.name);
    all.iter_mut().take(1).for_each(|endpoint| endpoint.links.extend(host.links.iter().cloned()));
    Ok(all)
}

/// Applies `--pid container:NAME` and `--ipc container:NAME`.
async fn join_namespaces(plain: &StandaloneEngine, host: &HostConfig, desired: &mut StandaloneSpec) -> Result<(), ApiError> {
    for (key, mode) in [("PidMode", &host.pid_mode), ("IpcMode", &host.ipc_mode)] {
        let Some(reference) = mode.strip_prefix("container:") else { continue };
        let id = plain.find(reference).await?.id.clone();
        let joins = desired.standalone.joins.get_or_insert_with(|| JoinedNamespaces { service: id.clone(), ..Default::default() });
        if joins.service != id || desired.spec.sidecar_of().is_some_and(|other| other != id) {
            return Err(ApiError::bad_request("a container can share namespaces with only one other: name the same in each option"));
        }
        *(if key == "PidMode" { &mut joins.pid } else { &mut joins.ipc }) = true;
        desired.given["HostConfig"][key] = format!("container:{id}").into();
    }
    Ok(())
}

/// Applies `--volumes-from NAME[:ro]`.
async fn mount_volumes_from(plain: &StandaloneEngine, host: &HostConfig, desired: &mut StandaloneSpec) -> Result<(), ApiError> {
    for text in &host.volumes_from {
        let (name, mode) = text.split_once(':').unwrap_or((text, ""));
        let (other, mounts) = (plain.find(name).await?, &mut desired.spec.container.mounts);
        for mount in other.desired.spec.container.mounts.iter().filter(|mount| !matches!(mount.kind, MountKind::Tmpfs { .. })) {
            if mounts.iter().all(|own| own.target != mount.target) {
                mounts.push(Mount { read_only: mount.read_only || mode == "ro", ..mount.clone() });
            }
        }
    }
    Ok(())
}

/// Checks that bind mount sources exist. `-v` creates a missing directory; `--mount` only does so
/// with `CreateMountpoint`.
fn prepare_bind_sources(host: &HostConfig, desired: &StandaloneSpec) -> Result<(), ApiError> {
    let given = desired.given["HostConfig"]["Mounts"].as_array().into_iter().flatten();
    let told = given.filter(|mount| mount["BindOptions"]["CreateMountpoint"] == true).filter_map(|mount| mount["Source"].as_str());
    let made: Vec<&str> = host.binds.iter().filter_map(|bind| bind.split(':').next()).chain(told).collect();
    for mount in &desired.spec.container.mounts {
        let MountKind::Bind { source } = &mount.kind else { continue };
        match (Path::new(source).exists() || cluster_types::host_use::is_docker_socket(source), made.contains(&source.as_str())) {
            (true, _) => {}
            (false, true) => std::fs::create_dir_all(source)
                .map_err(|error| ApiError::internal(format!("error while creating mount source path '{source}': {error}")))?,
            (false, false) => {
                return Err(ApiError::bad_request(format!(
                    "invalid mount config for type \"bind\": bind source path does not exist: {source}"
                )));
            }
        }
    }
    Ok(())
}
