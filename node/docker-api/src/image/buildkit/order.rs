//! Converts a BuildKit solve request into a request for the cluster's builder. Unsupported options
//! are rejected here, before the build starts.

use std::collections::BTreeMap;

use cluster_api::pb;

use super::messages::{Exporter, Make, Solve};
use crate::image::build::{lacking, nano_cpus};
use crate::image::{check_platform, parsed};
use crate::wire::Fault;

const WITHOUT: &str = "build without it";
const NO_CACHE: &str = "build without them; each host uses its own build cache";

/// The prefixes of options that do not affect the image.
const IDLE: [&str; 6] = ["cache-", "dockerfilekey", "frontend.caps", "vcs:", "sharedkey:", "cpu"];

/// The prefixes of unsupported options, each with a description and an alternative.
const REFUSED: [(&str, &str, &str); 8] = [
    (
        "context:",
        "additional build contexts",
        "build that image first and reference it in FROM or COPY --from, or move the files into the context",
    ),
    ("attest:", "attestations", "build with --provenance=false --sbom=false"),
    ("requestid", "--check and --call", "build the image instead"),
    ("add-hosts", "--add-host", "pass the address as a --build-arg"),
    ("shm-size", "--shm-size", "use `RUN --mount=type=tmpfs,target=/dev/shm`"),
    ("ulimit", "--ulimit", "call `ulimit` in the command"),
    ("cpuset", "CPU sets", "use a CPU quota"),
    ("cpushares", "CPU shares", "use a CPU quota"),
];

/// Exporter attributes that the client handles itself, or that match the default behavior.
const USUAL: [&str; 7] = ["name", "push", "load", "unpack", "context", "buildinfo-attrs", "prefer-image-digest"];

/// The parsed options of a BuildKit build.
#[derive(Debug, Default)]
pub(super) struct Order {
    /// The builder request, except for the Dockerfile and the secrets.
    pub(super) built: pb::BuildOrder,
    /// The name of the Dockerfile.
    pub(super) file: String,
    /// The URL of the build context, if it is not a directory on the client.
    pub(super) upload: Option<String>,
    /// The session ID for each directory that is served by a session other than the build's own.
    pub(super) sessions: BTreeMap<String, String>,
    /// Whether cache imports were requested. They are ignored, just as BuildKit ignores unavailable
    /// caches.
    pub(super) names_caches: bool,
}

impl Order {
    pub(super) fn read(solve: &Solve, make: &Make) -> Result<Self, Fault> {
        check(solve, make)?;
        let mut order = Self { file: "Dockerfile".to_owned(), ..Self::default() };
        make.options.iter().try_for_each(|(key, value)| order.take(key, value.clone()))?;
        let imports = solve.cache.as_ref().is_some_and(|cache| !cache.imports.is_empty());
        order.names_caches = imports || !make.imports.is_empty() || make.options.keys().any(|key| key.starts_with("cache-"));
        let number = |key: &str| make.options.get(key).and_then(|text| text.parse().ok());
        order.built.nano_cpus = nano_cpus(number("cpuquota"), number("cpuperiod"));
        let old = Exporter { kind: solve.old_exporter.clone(), attributes: solve.old_attributes.clone() };
        for exporter in if solve.exporters.is_empty() { std::slice::from_ref(&old) } else { &solve.exporters } {
            order.built.names.extend(names(exporter)?);
        }
        Ok(order)
    }

    fn take(&mut self, key: &str, value: String) -> Result<(), Fault> {
        match key.split_once(':').unwrap_or((key, "")) {
            ("build-arg", name) => drop(self.built.arguments.insert(name.to_owned(), value)),
            ("label", name) => drop(self.built.labels.insert(name.to_owned(), value)),
            ("local-sessionid", folder) => drop(self.sessions.insert(folder.to_owned(), value)),
            ("filename", "") => self.file = value,
            ("context", "") => self.upload = Some(value),
            ("target", "") => self.built.target = value,
            // A list of stages also disables the whole cache. That reruns more steps but builds the
            // same image.
            ("no-cache", "") => self.built.no_cache = true,
            ("image-resolve-mode", "") => self.built.pull = value == "pull",
            ("force-network-mode", "") => self.built.network = value,
            ("memory", "") => self.built.memory = value.parse().map_err(|_| Fault::bad(format!("invalid value for memory: {value}")))?,
            ("platform", "") => value.split(',').try_for_each(check_platform)?,
            ("attest", _) if value.contains("disabled=true") => {}
            _ => match REFUSED.iter().find(|(front, ..)| key.starts_with(front)) {
                Some((_, what, instead)) => return Err(lacking(what, instead)),
                None if IDLE.iter().any(|front| key.starts_with(front)) => {}
                None => return Err(lacking(&format!("the option {key}"), WITHOUT)),
            },
        }
        Ok(())
    }
}

fn check(solve: &Solve, make: &Make) -> Result<(), Fault> {
    let cache = solve.cache.clone().unwrap_or_default();
    let is_graph = make.graph.as_ref().is_some_and(|graph| !graph.steps.is_empty());
    let refusals = [
        (is_graph || make.frontend != "dockerfile.v0", "other frontends or LLB graphs", "build from a Dockerfile, without BUILDKIT_SYNTAX"),
        (
            !make.inputs.is_empty(),
            "using one build as the context of another",
            "build that image first, and reference it in FROM or COPY --from",
        ),
        (!cache.exports.is_empty(), "--cache-to and BUILDKIT_INLINE_CACHE", NO_CACHE),
        (solve.policy.is_some(), "source policies", "build without them"),
    ];
    refusals.iter().find(|(is_asked, ..)| *is_asked).map_or(Ok(()), |(_, what, instead)| Err(lacking(what, instead)))
}

/// Returns the image names that an exporter specifies.
fn names(Exporter { kind, attributes }: &Exporter) -> Result<Vec<String>, Fault> {
    // The client only pushes the image itself for the `moby` exporter.
    let is_pushed = attributes.get("push").is_some_and(|push| push != "false");
    if !["", "moby", "image"].contains(&kind.as_str()) || (kind == "image" && is_pushed) {
        let instead = "build an image with -t NAME, then use `docker push`, `docker save`, or `docker create` and `docker cp`";
        return Err(lacking(&format!("--output type={kind}"), instead));
    }
    if let Some(key) = attributes.keys().find(|key| !USUAL.contains(&key.as_str())) {
        return Err(lacking(&format!("the output option {key}"), WITHOUT));
    }
    let names = attributes.get("name").into_iter().flat_map(|names| names.split(',')).filter(|name| !name.is_empty());
    names.map(|name| Ok(parsed(name)?.to_string())).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(kind: &str, options: &[(&str, &str)]) -> Result<Order, Fault> {
        let exporter = Exporter { kind: kind.to_owned(), attributes: [("name".to_owned(), "a,b:1".to_owned())].into() };
        let options = options.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
        Order::read(
            &Solve { exporters: vec![exporter], ..Solve::default() },
            &Make { frontend: "dockerfile.v0".into(), options, ..Make::default() },
        )
    }

    #[test]
    fn what_is_not_done_is_refused() {
        let built = read("moby", &[("build-arg:A", "1"), ("label:a:b", "c"), ("no-cache", ""), ("vcs:source", "x")]).unwrap().built;
        assert_eq!((built.names.len(), built.no_cache, built.arguments["A"].as_str(), built.labels["a:b"].as_str()), (2, true, "1", "c"));
        assert!(read("local", &[]).unwrap_err().message.contains("docker cp"));
        for option in [("context:base", "local:base"), ("platform", "linux/s390x"), ("cpusetcpus", "0"), ("novel", "")] {
            assert!(read("moby", &[option]).is_err(), "{option:?}");
        }
    }
}
