//! Checks a build's sources against the client's source policy. buildx sets an allow-all policy
//! whenever the context comes from stdin, so policies cannot simply be rejected. Only a plain allow
//! decision is accepted. A policy that requests source metadata or replaces a source fails the
//! build.

use super::control::platform;
use super::messages::{CheckPolicyRequest, CheckPolicyResponse, Decision, Origin, Text};
use super::session::Session;
use crate::image::build::{BuildDependencies, unsupported};
use crate::image::parse_reference;
use crate::wire::ApiError;

const ALLOW: i32 = 0;
const DENY: i32 = 1;

pub(super) async fn check(session: &Session, needs: &BuildDependencies) -> Result<(), ApiError> {
    for address in sources(needs)? {
        let check =
            CheckPolicyRequest { platform: Some(platform()), origin: Some(Origin { address: Some(Text { text: address.clone() }) }) };
        let checked: Option<CheckPolicyResponse> =
            session.unary("/moby.buildkit.v1.sourcepolicy.policysession.PolicyVerifier/CheckPolicy", check).await?;
        match checked.and_then(|checked| checked.decision) {
            Some(Decision { action: ALLOW, .. }) => {}
            Some(Decision { action: DENY, reasons }) => {
                let reasons: String = reasons.iter().map(|reason| format!(": {}", reason.text)).collect();
                return Err(ApiError::bad_request(format!("source {address} is not allowed by policy{reasons}")));
            }
            _ => return Err(unsupported(&format!("a policy that inspects or replaces {address}"), "build with --policy disabled=true")),
        }
    }
    Ok(())
}

/// Returns the build's sources as BuildKit identifiers.
fn sources(needs: &BuildDependencies) -> Result<Vec<String>, ApiError> {
    let remote = |address: &String| match address.split_once("://").map_or(address.as_str(), |(_, rest)| rest) {
        rest if rest.starts_with("git@") => format!("git://{}", rest.trim_start_matches("git@").replacen(':', "/", 1)),
        rest if rest.split('#').next().is_some_and(|path| path.ends_with(".git")) => format!("git://{rest}"),
        _ => address.clone(),
    };
    let images = needs.images.keys().map(|name| Ok(format!("docker-image://{}", parse_reference(name)?)));
    images.chain(needs.remotes.iter().map(remote).map(Ok)).chain([Ok("local://context".to_owned())]).collect()
}
