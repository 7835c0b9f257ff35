//! Flags for service discovery and load balancing, shared by `create` and `update`.

use clap::Args;
use cluster_types::{EndpointAffinity, EndpointMode, PublishMode, ServiceSpec};

use super::resources::set;

/// How clients reach the service.
#[derive(Debug, Clone, Default, Args)]
pub(crate) struct EndpointFlags {
    /// How the service name resolves: vip (one load-balanced virtual IP) or dnsrr (the tasks'
    /// addresses)
    #[arg(long, value_name = "MODE", value_parser = mode)]
    endpoint_mode: Option<EndpointMode>,
    /// Session affinity: none (round robin) or client-ip (a client always reaches the same task)
    #[arg(long, value_name = "AFFINITY", value_parser = affinity)]
    endpoint_affinity: Option<EndpointAffinity>,
}

impl EndpointFlags {
    /// Applies the flags that were given. The spec's ports must already be final.
    pub(crate) fn apply(&self, spec: &mut ServiceSpec) -> Result<(), String> {
        set(&mut spec.endpoint.mode, self.endpoint_mode);
        set(&mut spec.endpoint.affinity, self.endpoint_affinity);
        let ingress = spec.ports.iter().find(|port| port.mode == PublishMode::Ingress);
        match (spec.endpoint.mode, ingress) {
            (EndpointMode::Dnsrr, Some(port)) => Err(format!(
                "port {} is published in ingress mode, which requires --endpoint-mode vip: with dnsrr, publish it with mode=host",
                port.target
            )),
            _ => Ok(()),
        }
    }
}

fn mode(text: &str) -> Result<EndpointMode, String> {
    match text {
        "vip" => Ok(EndpointMode::Vip),
        "dnsrr" => Ok(EndpointMode::Dnsrr),
        other => Err(format!("invalid endpoint mode `{other}`: use vip or dnsrr")),
    }
}

fn affinity(text: &str) -> Result<EndpointAffinity, String> {
    match text {
        "none" => Ok(EndpointAffinity::None),
        "client-ip" => Ok(EndpointAffinity::ClientIp),
        other => Err(format!("invalid endpoint affinity `{other}`: use none or client-ip")),
    }
}
