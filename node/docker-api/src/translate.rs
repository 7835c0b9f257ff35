//! Converts what a Docker daemon reports about its services and containers, with the code that reads
//! the requests of Docker's clients.

use cluster_standalone::{ImageConfig, StandaloneSpec};
use cluster_types::ServiceSpec;
use serde_json::Value;

use crate::container::create_request::{self, CreateRequest};
use crate::swarm;

/// A converted spec.
#[derive(Debug, Default)]
pub struct Translated<T> {
    /// As much of the spec as could be converted.
    pub spec: T,
    /// The settings that have no effect.
    pub warnings: Vec<String>,
    /// The settings that are not supported.
    pub errors: Vec<String>,
}

/// Converts a `ServiceSpec` that refers to no other object by its ID.
#[must_use]
pub fn service(body: &Value) -> Translated<ServiceSpec> {
    let (spec, warnings, faults) = swarm::read_foreign(body);
    Translated { spec, warnings, errors: faults.into_iter().map(|fault| fault.message).collect() }
}

/// Converts the request that would create a container, without its networks.
#[must_use]
pub fn container(body: &Value) -> Translated<StandaloneSpec> {
    let mut errors: Vec<String> = create_request::unsupported(&body["HostConfig"]).map(|(_, fault)| fault.message).collect();
    let mut body = body.clone();
    for (key, _) in create_request::unsupported(&body["HostConfig"].clone()) {
        body["HostConfig"][key] = Value::Null;
    }
    match create_request::parse(&body, "", (&ImageConfig::default(), "", "")) {
        Ok(CreateRequest { desired, warnings, .. }) => Translated { spec: desired, warnings, errors },
        Err(fault) => {
            errors.push(fault.message);
            Translated { errors, ..Translated::default() }
        }
    }
}
