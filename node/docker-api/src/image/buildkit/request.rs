//! Converts a BuildKit solve request into a request for the cluster's builder. Unsupported options
//! are rejected here, before the build starts.

use std::collections::BTreeMap;

use cluster_api::pb;
use cluster_client::spec::value as parse;

use super::messages::{Exporter, GatewaySolveRequest, SolveRequest};
use crate::image::build::{nano_cpus, unsupported};
use crate::image::{check_platform, parse_reference};
use crate::wire::ApiError;

const OMIT_HINT: &str = "build without it";
const CACHE_HINT: &str = "build without it; each host uses its own build cache";

/// The prefix of an additional build context that is an image.
const IMAGE_SCHEME: &str = "docker-image://";

/// The prefixes of options that do not affect the image.
const IGNORED_PREFIXES: [&str; 6] = ["cache-", "dockerfilekey", "frontend.caps", "vcs:", "sharedkey:", "cpu"];

/// The prefixes of unsupported options, each with a description and an alternative.
const UNSUPPORTED_PREFIXES: [(&str, &str, &str); 5] = [
    (
        "context:",
        "additional build contexts other than images",
        "build that image first and reference it in FROM or COPY --from, or move the files into the context",
    ),
    ("attest:", "attestations", "build with --provenance=false --sbom=false"),
    ("requestid", "--check and --call", "run the build without these flags"),
    ("cpuset", "CPU sets", "use a CPU quota"),
    ("cpushares", "CPU shares", "use a CPU quota"),
];

/// Exporter attributes that the client handles itself, or that match the default behavior.
const ALLOWED_EXPORTER_ATTRIBUTES: [&str; 7] = ["name", "push", "load", "unpack", "context", "buildinfo-attrs", "prefer-image-digest"];

/// The parsed options of a BuildKit build.
#[derive(Debug, Default)]
pub(super) struct BuildOptions {
    /// The builder request, except for the Dockerfile and the secrets.
    pub(super) built: pb::BuildOrder,
    /// The name of the Dockerfile.
    pub(super) file: String,
    /// The URL of the build context, if it is not a directory on the client.
    pub(super) upload: Option<String>,
    /// Maps a client directory's name to the ID of the session that serves it. Directories that the
    /// build's own session serves are not listed.
    pub(super) sessions: BTreeMap<String, String>,
    /// Whether cache imports were requested. They are ignored, just as BuildKit ignores unavailable
    /// caches.
    pub(super) names_caches: bool,
    /// Whether the image should carry its build cache. That does not affect its files, and is ignored.
    pub(super) inlines_cache: bool,
}

impl BuildOptions {
    pub(super) fn parse(solve: &SolveRequest, make: &GatewaySolveRequest) -> Result<Self, ApiError> {
        check_supported(solve, make)?;
        let mut order = Self { file: "Dockerfile".to_owned(), ..Self::default() };
        make.options.iter().try_for_each(|(key, value)| order.apply_option(key, value.clone()))?;
        let imports = solve.cache.as_ref().is_some_and(|cache| !cache.imports.is_empty());
        order.names_caches = imports || !make.imports.is_empty() || make.options.keys().any(|key| key.starts_with("cache-"));
        order.inlines_cache = solve.cache.as_ref().is_some_and(|cache| !cache.exports.is_empty());
        let number = |key: &str| make.options.get(key).and_then(|text| text.parse().ok());
        order.built.nano_cpus = nano_cpus(number("cpuquota"), number("cpuperiod"));
        let old = Exporter { kind: solve.old_exporter.clone(), attributes: solve.old_attributes.clone() };
        for exporter in if solve.exporters.is_empty() { std::slice::from_ref(&old) } else { &solve.exporters } {
            order.built.names.extend(names(exporter)?);
        }
        Ok(order)
    }

    fn apply_option(&mut self, key: &str, value: String) -> Result<(), ApiError> {
        match key.split_once(':').unwrap_or((key, "")) {
            ("build-arg", name) => drop(self.built.arguments.insert(name.to_owned(), value)),
            ("label", name) => drop(self.built.labels.insert(name.to_owned(), value)),
            ("local-sessionid", directory) => drop(self.sessions.insert(directory.to_owned(), value)),
            ("filename", "") => self.file = value,
            ("context", "") => self.upload = Some(value),
            ("context", name) if value.starts_with(IMAGE_SCHEME) => {
                self.extras().contexts.insert(name.to_owned(), value[IMAGE_SCHEME.len()..].to_owned());
            }
            ("add-hosts", "") => self.extras().hosts = parse_list(&value, parse::host)?,
            ("shm-size", "") => self.extras().shm_size = parse::bytes(&value).map_err(ApiError::bad_request)?,
            ("ulimit", "") => self.extras().ulimits = parse_list(&value, parse::ulimit)?.iter().map(Into::into).collect(),
            ("target", "") => self.built.target = value,
            // The value may list the stages to rebuild, but the cache is disabled for all stages
            // regardless. That reruns more steps but builds the same image.
            ("no-cache", "") => self.built.no_cache = true,
            ("image-resolve-mode", "") => self.built.pull = value == "pull",
            ("force-network-mode", "") => self.built.network = value,
            ("memory", "") => {
                self.built.memory = value.parse().map_err(|_| ApiError::bad_request(format!("invalid value for memory: {value}")))?
            }
            ("platform", "") => value.split(',').try_for_each(check_platform)?,
            ("attest", _) if value.contains("disabled=true") => {}
            _ => match UNSUPPORTED_PREFIXES.iter().find(|(front, ..)| key.starts_with(front)) {
                Some((_, what, instead)) => return Err(unsupported(what, instead)),
                None if IGNORED_PREFIXES.iter().any(|front| key.starts_with(front)) => {}
                None => return Err(unsupported(&format!("the option {key}"), OMIT_HINT)),
            },
        }
        Ok(())
    }

    fn extras(&mut self) -> &mut pb::BuildOptions {
        self.built.options.get_or_insert_default()
    }
}

/// Parses the comma-separated values of an option.
fn parse_list<T>(text: &str, parse: fn(&str) -> Result<T, String>) -> Result<Vec<T>, ApiError> {
    text.split(',').filter(|item| !item.is_empty()).map(|item| parse(item).map_err(ApiError::bad_request)).collect()
}

fn check_supported(solve: &SolveRequest, make: &GatewaySolveRequest) -> Result<(), ApiError> {
    let cache = solve.cache.clone().unwrap_or_default();
    let is_graph = make.graph.as_ref().is_some_and(|graph| !graph.steps.is_empty());
    let refusals = [
        (is_graph || make.frontend != "dockerfile.v0", "other frontends or LLB graphs", "build from a Dockerfile, without BUILDKIT_SYNTAX"),
        (
            !make.inputs.is_empty(),
            "using one build as the context of another",
            "build that image first, and reference it in FROM or COPY --from",
        ),
        (cache.exports.iter().any(|export| export.kind != "inline"), "--cache-to, except type=inline", CACHE_HINT),
        (solve.policy.is_some(), "source policies", "build without them"),
    ];
    refusals.iter().find(|(is_asked, ..)| *is_asked).map_or(Ok(()), |(_, what, instead)| Err(unsupported(what, instead)))
}

/// Returns the image names that an exporter specifies.
fn names(Exporter { kind, attributes }: &Exporter) -> Result<Vec<String>, ApiError> {
    // With the `moby` exporter, the client pushes the image itself. With the `image` exporter, the
    // server would have to push, which is not supported.
    let is_pushed = attributes.get("push").is_some_and(|push| push != "false");
    if !["", "moby", "image"].contains(&kind.as_str()) || (kind == "image" && is_pushed) {
        let instead = "build an image with -t NAME, then use `docker push`, `docker save`, or `docker create` and `docker cp`";
        return Err(unsupported(&format!("--output type={kind}"), instead));
    }
    if let Some(key) = attributes.keys().find(|key| !ALLOWED_EXPORTER_ATTRIBUTES.contains(&key.as_str())) {
        return Err(unsupported(&format!("the output option {key}"), OMIT_HINT));
    }
    let names = attributes.get("name").into_iter().flat_map(|names| names.split(',')).filter(|name| !name.is_empty());
    names.map(|name| Ok(parse_reference(name)?.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: &str, options: &[(&str, &str)]) -> Result<BuildOptions, ApiError> {
        let exporter = Exporter { kind: kind.to_owned(), attributes: [("name".to_owned(), "a,b:1".to_owned())].into() };
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        BuildOptions::parse(
            &SolveRequest { exporters: vec![exporter], ..SolveRequest::default() },
            &GatewaySolveRequest { frontend: "dockerfile.v0".into(), options, ..GatewaySolveRequest::default() },
        )
    }

    #[test]
    fn unsupported_options_are_rejected() {
        let built = read("moby", &[("build-arg:A", "1"), ("label:a:b", "c"), ("no-cache", ""), ("vcs:source", "x")]).unwrap().built;
        assert_eq!((built.names.len(), built.no_cache, built.arguments["A"].as_str(), built.labels["a:b"].as_str()), (2, true, "1", "c"));
        assert!(read("local", &[]).unwrap_err().message.contains("docker cp"));
        for option in [("context:base", "local:base"), ("platform", "linux/s390x"), ("cpusetcpus", "0"), ("novel", "")] {
            assert!(read("moby", &[option]).is_err(), "{option:?}");
        }
    }

    #[test]
    fn the_settings_for_commands_are_parsed() {
        let given = [("add-hosts", "a=192.0.2.1,b=::1"), ("shm-size", "1024"), ("ulimit", "nofile=5:6"), ("context:c", "docker-image://d")];
        let options = read("moby", &given).unwrap().built.options.unwrap();
        assert_eq!(options.hosts, ["a:192.0.2.1", "b:::1"]);
        assert_eq!((options.shm_size, options.ulimits[0].hard, options.contexts["c"].as_str()), (1024, 6, "d"));
    }
}
