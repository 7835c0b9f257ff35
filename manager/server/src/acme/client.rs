//! The ACME client and the cluster's ACME account. Every response is limited in time and size.

use std::time::Duration;

use base64::Engine as _;
use base64::prelude::BASE64_URL_SAFE_NO_PAD;
use bytes::Bytes;
use cluster_api::ApiError;
use cluster_decide::networking::certificates::{self, OrderFailure};
use cluster_types::certificate::IssuedCertificate;
use cluster_types::{Issuer, NamedContent, NamedKind};
use futures::future::BoxFuture;
use http_body_util::{BodyExt as _, Limited};
use instant_acme::{Account, BodyWrapper, BytesResponse, Error, ExternalAccountKey, HttpClient, NewAccount};

use super::{AttemptError, author, bundle};
use crate::core::Core;
use crate::request::IdempotencyKey;

/// The timeout of one request to the ACME server.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// The timeout for checking a new ACME server, which is short because a user is waiting.
const REACHABILITY_TIMEOUT: Duration = Duration::from_secs(4);
/// The maximum size of a response body.
const MAX_RESPONSE_BYTES: usize = 256 << 10;
/// The intervals between renewal information requests: the minimum, the interval after a failure,
/// and the maximum.
const RENEWAL_INFO_INTERVALS: [Duration; 3] = [Duration::from_secs(60), Duration::from_secs(3_600), Duration::from_secs(12 * 3_600)];

/// The error message for an account that the ACME server no longer has. An attempt that fails with
/// this message discards the stored account, so that the next attempt creates a new one.
pub(super) const ACCOUNT_NOT_FOUND: &str = "the cluster's account no longer exists on the ACME server";

struct HttpsClient(reqwest::Client);

impl HttpsClient {
    async fn for_issuer(issuer: &Issuer) -> Result<Self, String> {
        let client = reqwest::Client::builder().https_only(true).timeout(REQUEST_TIMEOUT).user_agent("cluster");
        let client = client.tls_backend_preconfigured(cluster_trust::client_config(issuer.roots.as_deref()).await?);
        client.build().map(Self).map_err(|error| with_root_cause(&error))
    }
}

impl HttpClient for HttpsClient {
    fn request(&self, request: http::Request<BodyWrapper<Bytes>>) -> BoxFuture<'static, Result<BytesResponse, Error>> {
        let client = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let Ok(body) = body.collect().await;
            let sent = client.request(parts.method, parts.uri.to_string()).headers(parts.headers).body(body.to_bytes()).send();
            let answer = http::Response::from(sent.await.map_err(|error| Error::Other(error.into()))?);
            Ok(answer.map(|body| Limited::new(body, MAX_RESPONSE_BYTES)).into())
        })
    }
}

/// Checks that the ACME server responds.
///
/// # Errors
/// Returns the connection error or the HTTP error status.
pub(crate) async fn check_reachable(issuer: &Issuer) -> Result<(), String> {
    let answer = HttpsClient::for_issuer(issuer).await?.0.get(&issuer.directory).timeout(REACHABILITY_TIMEOUT).send().await;
    answer.and_then(reqwest::Response::error_for_status).map(drop).map_err(|error| with_root_cause(&error))
}

/// Returns the cluster's ACME account, and creates it on first use.
pub(super) async fn account(core: &Core, issuer: &Issuer) -> Result<Account, AttemptError> {
    let builder = Account::builder_with_http(Box::new(HttpsClient::for_issuer(issuer).await.map_err(AttemptError::transient)?));
    let turn = if issuer.account.is_none() { Some(core.enrolments.lock().await) } else { None };
    let view = core.raft.view();
    let is_same = |now: &Issuer| now.directory == issuer.directory;
    let issuer = certificates::issuers(&view)
        .into_iter()
        .find(is_same)
        .ok_or_else(|| AttemptError::transient("the certificate issuer was changed"))?;
    if let Some(account) = &issuer.account {
        drop(turn);
        return Ok(builder.from_credentials(serde_json::from_slice(account.bytes()).map_err(AttemptError::transient)?).await?);
    }
    let contact = issuer.email.as_ref().map(|email| format!("mailto:{email}"));
    let contact = contact.as_deref();
    let desired = NewAccount { contact: contact.as_slice(), terms_of_service_agreed: true, only_return_existing: false };
    let (account, credentials) = builder.create(&desired, issuer.directory.clone(), external_account_key(&issuer)?.as_ref()).await?;
    let issuer = Issuer { account: Some(serde_json::to_vec(&credentials).map_err(AttemptError::transient)?.into()), ..issuer };
    let known = view.named_by_name(NamedKind::Issuer, issuer.name()).map(|known| &**known);
    core.upsert_named(IdempotencyKey::random(), known, issuer.name(), author(), NamedContent::Issuer(issuer.into())).await?;
    Ok(account)
}

/// Discards the stored account, unless the issuer or its account has changed in the meantime.
pub(super) async fn discard_account(core: &Core, issuer: &Issuer) -> Result<(), ApiError> {
    let view = core.raft.view();
    let Some(known) = view.named_by_name(NamedKind::Issuer, issuer.name()).filter(|known| known.content.issuer() == Some(issuer)) else {
        return Ok(());
    };
    let content = NamedContent::Issuer(Issuer { account: None, ..issuer.clone() }.into());
    core.upsert_named(IdempotencyKey::random(), Some(known), issuer.name(), author(), content).await.map(drop)
}

fn external_account_key(issuer: &Issuer) -> Result<Option<ExternalAccountKey>, AttemptError> {
    let Some((id, key)) = &issuer.binding else { return Ok(None) };
    let key = BASE64_URL_SAFE_NO_PAD.decode(String::from_utf8_lossy(key.bytes()).trim().trim_end_matches('='));
    Ok(Some(ExternalAccountKey::new(
        id.clone(),
        &key.map_err(|_| AttemptError::transient("the key in --eab-key-file is not valid base64url"))?,
    )))
}

/// Requests a certificate's suggested renewal window (RFC 9773), and records the renewal time and
/// when to request it again.
pub(super) async fn update_renewal_info(core: &Core, issued: &mut IssuedCertificate) {
    let Some(mut renewal) = issued.renewal.clone() else { return };
    let [least, after_failure, most] = RENEWAL_INFO_INTERVALS;
    let asked = async {
        let issuer = certificates::issuers(&core.raft.view()).into_iter().find(|it| it.directory == renewal.directory)?;
        Some(account(core, &issuer).await.ok()?.renewal_info(&bundle::identifier(issued)?).await)
    };
    let pause = match asked.await {
        Some(Ok((advice, pause))) => {
            let window =
                [advice.suggested_window.start, advice.suggested_window.end].map(|at| bundle::from_unix_seconds(at.unix_timestamp()));
            renewal.at = certificates::renew_at(issued, Some(window.into()));
            Some(pause.clamp(least, most))
        }
        Some(Err(Error::Unsupported(_))) => None,
        Some(Err(_)) | None => Some(after_failure),
    };
    renewal.ask_at = pause.map(|pause| core.clock.now().plus(pause));
    issued.renewal = Some(renewal);
}

impl From<Error> for AttemptError {
    fn from(error: Error) -> Self {
        match error {
            Error::Api(problem) if problem.r#type.as_ref().is_some_and(|kind| kind.ends_with(":accountDoesNotExist")) => {
                Self::refused(ACCOUNT_NOT_FOUND)
            }
            Error::Api(problem) => {
                let kind = problem.r#type.unwrap_or_default();
                let why = format!("the ACME server returned an error: {}", problem.detail.as_ref().unwrap_or(&kind));
                let fault = match kind.rsplit(':').next() {
                    _ if problem.status >= Some(500) => OrderFailure::Transient,
                    Some("badNonce" | "serverInternal") => OrderFailure::Transient,
                    Some("rateLimited") => OrderFailure::RateLimited,
                    _ => OrderFailure::Refused,
                };
                Self(fault, why)
            }
            Error::Other(cause) if cause.is::<reqwest::Error>() => {
                Self::transient(format!("the ACME server did not respond: {}", with_root_cause(&*cause)))
            }
            // This is usually the error page of a proxy in front of an ACME server that is down.
            Error::Json(_) | Error::Str(_) => Self::transient(format!("failed to parse the ACME server's response: {error}")),
            other => Self::refused(format!("unexpected response from the ACME server: {other}")),
        }
    }
}

/// Formats an error together with its root cause.
fn with_root_cause(error: &dyn std::error::Error) -> String {
    std::iter::successors(error.source(), |cause| cause.source())
        .last()
        .map_or_else(|| error.to_string(), |cause| format!("{error}: {cause}"))
}
