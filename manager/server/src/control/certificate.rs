//! Control methods for route certificates and their issuers. Ordering certificates is implemented
//! in `acme`.

use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::networking::certificates;
use cluster_decide::validate;
use cluster_types::{Certificate, Issuer, NamedContent, NamedKind};

use super::caller::Requester;
use super::{named, reference, required};
use crate::acme::{self, bundle};
use crate::core::{Core, Freshness};
use crate::request::IdempotencyKey;

/// Stores an imported certificate under the first domain name that it covers, replacing any
/// certificate stored under that name.
pub(super) async fn import(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::ImportCertificateRequest,
) -> Result<pb::Named, ApiError> {
    let issued = bundle::parse(&request.chain, &request.key, core.clock.now()).map_err(|why| FieldError::new("certificate", why))?;
    let name = issued.names.first().cloned().unwrap_or_default();
    let content = NamedContent::Certificate(Certificate { issued: Some(issued), ..Certificate::default() }.into());
    named::reject_problems(validate::content(&name, &content))?;
    let view = core.read_current().await?;
    let known = view.named_by_name(NamedKind::Certificate, &name).map(|known| &**known);
    Ok((&*core.upsert_named(key, known, &name, by.author(String::new())?, content).await?).into())
}

/// Schedules an immediate renewal, regardless of any backoff.
pub(super) async fn renew(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::RenewCertificateRequest,
) -> Result<pb::Named, ApiError> {
    let (view, now) = (core.read_current().await?, core.clock.now());
    let known = reference::named(&view, NamedKind::Certificate, &request.reference)?;
    let mut certificate = known.content.certificate().cloned().unwrap_or_default();
    if let Some(issued) = &mut certificate.issued {
        let hint = format!(
            "import a new certificate, or remove this one so that the cluster requests \
             a replacement from the ACME server: cluster certificate rm '{}'",
            known.name
        );
        let renewal = issued.renewal.as_mut().ok_or_else(|| {
            ApiError::precondition(format!("the certificate for {} was imported and cannot be renewed", known.name)).hint(hint)
        })?;
        (renewal.at, renewal.ask_at) = (now, renewal.ask_at.map(|at| at.max(now)));
    }
    certificate.backoff.iter_mut().for_each(|backoff| backoff.retry_at = now);
    Ok((&*core
        .upsert_named(key, Some(known), &known.name, by.author(String::new())?, NamedContent::Certificate(certificate.into()))
        .await?)
        .into())
}

pub(super) async fn remove(core: &Core, key: IdempotencyKey, request: pb::RemoveNamedRequest) -> Result<pb::RemoveNamedResponse, ApiError> {
    named::remove(core, key, NamedKind::Certificate, request).await
}

pub(super) async fn list(core: &Core, request: pb::ListNamedRequest) -> Result<(pb::ListNamedResponse, Freshness), ApiError> {
    named::list(core, NamedKind::Certificate, request).await
}

/// Sets the primary or the fallback issuer. The ACME account is kept if the directory URL and the
/// email address are unchanged.
pub(super) async fn set_issuer(
    core: &Core,
    key: IdempotencyKey,
    by: &Requester,
    request: pb::SetIssuerRequest,
) -> Result<pb::SetIssuerResponse, ApiError> {
    let mut issuer = Issuer::try_from(required("issuer", request.issuer)?)?;
    issuer.binding = issuer.binding.map(|(id, _)| (id, request.binding_key.into()));
    issuer.directory.parse::<http::Uri>().map_err(|error| FieldError::new("directory", error.to_string()))?;
    named::reject_problems(validate::content(issuer.name(), &NamedContent::Issuer(issuer.clone().into())))?;
    let warnings = acme::check_reachable(&issuer)
        .await
        .err()
        .map(|why| format!("the leader cannot currently reach the ACME server: {why}"))
        .into_iter()
        .collect();
    let view = core.read_current().await?;
    let same = certificates::issuers(&view).into_iter().find(|old| (&old.directory, &old.email) == (&issuer.directory, &issuer.email));
    issuer.account = same.and_then(|old| old.account);
    let known = view.named_by_name(NamedKind::Issuer, issuer.name()).map(|known| &**known);
    core.upsert_named(key, known, issuer.name(), by.author(String::new())?, NamedContent::Issuer(issuer.into())).await?;
    Ok(pb::SetIssuerResponse { warnings })
}

pub(super) async fn remove_issuer(
    core: &Core,
    key: IdempotencyKey,
    request: pb::RemoveNamedRequest,
) -> Result<pb::RemoveNamedResponse, ApiError> {
    named::remove(core, key, NamedKind::Issuer, request).await
}

/// Lists the issuers, including the default issuer if it is in use.
pub(super) async fn issuers(core: &Core, _: pb::ListIssuersRequest) -> Result<(pb::ListIssuersResponse, Freshness), ApiError> {
    let (view, freshness) = core.read().await;
    Ok((pb::ListIssuersResponse { issuers: certificates::issuers(&view).iter().map(Into::into).collect() }, freshness))
}
