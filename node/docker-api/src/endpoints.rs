//! Combines the endpoint tables of all resource modules, and routes a request to its endpoint.

use crate::handler::Endpoint;
use crate::{container, image, network, swarm, system, volume};

/// Returns all endpoints.
pub(crate) fn all() -> impl Iterator<Item = &'static Endpoint> {
    [
        system::ENDPOINTS,
        container::ENDPOINTS,
        container::exec::ENDPOINTS,
        network::ENDPOINTS,
        volume::ENDPOINTS,
        image::ENDPOINTS,
        swarm::ENDPOINTS,
    ]
    .into_iter()
    .flatten()
}

/// Returns the first matching endpoint and the value of its path parameter.
pub(crate) fn find<'a>(method: &str, path: &'a str) -> Option<(&'static Endpoint, &'a str)> {
    all().filter(|endpoint| endpoint.method == method).find_map(|endpoint| Some((endpoint, match_path(endpoint.path, path)?)))
}

fn match_path<'a>(pattern: &str, path: &'a str) -> Option<&'a str> {
    let Some((front, rest)) = pattern.split_once('{') else { return (pattern == path).then_some("") };
    let (kind, back) = rest.split_once('}')?;
    let object = path.strip_prefix(front)?.strip_suffix(back)?;
    // Container names are listed with a leading slash, so accept a name that still has it.
    let object = object.strip_prefix('/').unwrap_or(object);
    (!object.is_empty() && (kind == "name" || !object.contains('/'))).then_some(object)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_documentation_lists_every_endpoint() {
        let document = include_str!("../../../docs/docker.md");
        let missing: Vec<String> = all().map(|it| format!("`{} {}`", it.method, it.path)).filter(|it| !document.contains(it)).collect();
        assert!(missing.is_empty(), "{missing:?}");
    }

    #[test]
    fn only_image_name_parameters_may_contain_slashes() {
        assert_eq!(match_path("/images/{name}/json", "/images/a.example/b/c:1/json"), Some("a.example/b/c:1"));
        assert_eq!(match_path("/images/{name}/json", "/images/json"), None);
        assert_eq!(match_path("/services/{id}", "/services/web/logs"), None);
        assert_eq!(match_path("/containers/{id}/json", "/containers//web/json"), Some("web"));
        assert_eq!((match_path("/info", "/info"), match_path("/info", "/info/")), (Some(""), None));
    }
}
