//! The image and build endpoints. They cover the images of this host and of the cluster, and the
//! cluster's tags take precedence (see `catalog`).
//!
//! Operations that add or remove cluster tags go through the daemon, like `cluster image`.
//! Host-only operations that the daemon does not offer use the host's image store directly.

mod archive;
mod build;
mod buildkit;
mod catalog;
mod import;
mod login;
mod prune;
mod pull;
mod push;
mod remove;
mod show;
mod upload;

use std::sync::Arc;

use cluster_api::pb;
use cluster_image::ImageError;
use cluster_types::ImageRef;
use http::StatusCode;
use serde_json::{Value, json};

use crate::engine::Engine;
use crate::handler::{Endpoint, endpoints};
use crate::host::ARCHITECTURE;
use crate::wire::{ApiError, ApiResult, Call, reply};
use catalog::Catalog;

pub(crate) const ENDPOINTS: &[Endpoint] = endpoints! {
    GET "/images/json" Read => show::list,
    GET "/images/search" Read => search,
    GET "/images/get" Full => archive::save,
    GET "/images/{name}/json" Read => show::inspect,
    GET "/images/{name}/history" Full => show::history,
    GET "/images/{name}/get" Full => archive::save,
    POST "/images/create" Full => create,
    POST "/images/load" Full => archive::load,
    POST "/images/prune" Full => prune::images,
    POST "/images/{name}/tag" Full => tag,
    POST "/images/{name}/push" Full => push::push,
    DELETE "/images/{name}" Full => remove::remove,
    GET "/distribution/{name}/json" Full => pull::distribution,
    POST "/auth" Full => login::check,
    POST "/build" Full => build::classic,
    POST "/build/prune" Full => prune::build_cache,
    POST "/grpc" Full => buildkit::grpc,
    POST "/session" Full => buildkit::session,
};

/// Returns all items of the image list.
pub(crate) async fn list(engine: &Engine) -> Result<Vec<Value>, ApiError> {
    if engine.builder.is_none() {
        return Ok(Vec::new());
    }
    Ok(Catalog::read_with_details(engine).await?.entries.iter().map(show::item).collect())
}

/// Sets `Containers` in items of the image list to the number of this host's containers that use
/// the image.
pub(crate) async fn count_containers(engine: &Engine, images: &mut [Value]) {
    let Ok(plain) = engine.standalone() else { return };
    let containers = plain.list().await;
    for image in images {
        image["Containers"] = json!(containers.iter().filter(|container| image["Id"] == container.desired.image_id).count());
    }
}

async fn create(engine: &Arc<Engine>, call: Call) -> ApiResult {
    check_platform(call.param("platform"))?;
    if call.param("fromImage").is_empty() { import::import(engine, call).await } else { pull::pull(engine, call).await }
}

async fn tag(engine: &Arc<Engine>, call: Call) -> ApiResult {
    let name = parse_repo_and_tag(call.param("repo"), call.param("tag"))?;
    if name.digest.is_some() {
        return Err(ApiError::bad_request("refusing to create a tag with a digest reference"));
    }
    let catalog = Catalog::read(engine).await?;
    let entry = catalog.find(&call.object)?;
    add_tag(engine, entry.reference(), &entry.id, &name).await?;
    reply::empty(StatusCode::CREATED)
}

async fn add_tag(engine: &Engine, reference: String, id: &str, name: &ImageRef) -> Result<(), ApiError> {
    engine.local()?.tag_image(pb::TagImageRequest { reference, name: name.to_string() }).await?;
    emit_event(engine, "tag", id, &name.familiar());
    Ok(())
}

async fn search(_: &Arc<Engine>, _: Call) -> ApiResult {
    Err(ApiError::not_implemented(
        "searching registries is not supported; use the registry's website, or list the cluster's images with `docker images`",
    ))
}

/// Publishes an image event.
fn emit_event(engine: &Engine, action: &str, id: &str, name: &str) {
    engine.emit_event("image", action, id, [("name".to_owned(), name.to_owned())].into());
}

fn parse_reference(text: &str) -> Result<ImageRef, ApiError> {
    text.parse().map_err(|error| ApiError::bad_request(format!("invalid reference format: {error}")))
}

/// Parses a reference from separate repository and tag parameters. The tag may be a digest or
/// empty.
fn parse_repo_and_tag(repository: &str, tag: &str) -> Result<ImageRef, ApiError> {
    let name = parse_reference(repository)?;
    match tag {
        "" => Ok(name),
        _ => parse_reference(&format!("{}/{}{}{tag}", name.registry, name.repository, if tag.contains(':') { '@' } else { ':' })),
    }
}

/// Returns whether a reference has neither a tag nor a digest, which some endpoints interpret as
/// all tags.
fn is_repository_only(name: &str) -> bool {
    !name.rsplit('/').next().unwrap_or_default().contains(':')
}

/// Returns the familiar form of a name, without tag or digest.
fn repository(name: &ImageRef) -> String {
    ImageRef { tag: None, digest: None, ..name.clone() }.familiar()
}

/// Returns the first 12 digits of an ID.
fn short_id(id: &str) -> String {
    id.trim_start_matches("sha256:").chars().take(12).collect()
}

fn check_platform(platform: &str) -> Result<(), ApiError> {
    if ["", "linux"].contains(&platform) || cluster_dockerfile::is_platform(platform, ARCHITECTURE) {
        return Ok(());
    }
    Err(ApiError::bad_request(format!(
        "invalid platform {platform}: this host is linux/{ARCHITECTURE}; use a host with the requested platform"
    )))
}

/// Returns the JSON message that ends a failed progress stream.
fn error_line(fault: &ApiError) -> Value {
    json!({ "errorDetail": { "message": fault.message }, "error": fault.message })
}

/// Converts an image store error to an API error.
fn image_error(error: ImageError) -> ApiError {
    let status = match error {
        ImageError::Missing(_) | ImageError::NotFound { .. } | ImageError::Platform { .. } => StatusCode::NOT_FOUND,
        ImageError::InUse { .. } => StatusCode::CONFLICT,
        ImageError::NotAuthorized { .. } => StatusCode::UNAUTHORIZED,
        ImageError::Reference(_) | ImageError::Ambiguous(_) | ImageError::Archive(_) => StatusCode::BAD_REQUEST,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    };
    ApiError::new(status, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_image_name_is_parsed_from_the_repo_and_optional_tag_parameters() {
        let digest = format!("sha256:{}", "0".repeat(64));
        let name = |repository, tag| parse_repo_and_tag(repository, tag).map(|name| name.familiar());
        assert_eq!(name("web", "").unwrap(), "web:latest");
        assert_eq!(name("a.example:5000/web:1", "2").unwrap(), "a.example:5000/web:2");
        assert_eq!(name("web", &digest).unwrap(), format!("web@{digest}"));
        assert!(name("Web", "").unwrap_err().message.starts_with("invalid reference format"));
        assert!(is_repository_only("a.example:5000/web") && !is_repository_only("web:1") && !is_repository_only(&format!("web@{digest}")));
    }
}
