//! Mutual TLS for a manager's port and for channels to managers.
//!
//! rustls provides TLS 1.3 and 1.2. The client certificate is optional in the handshake, because a
//! joining node has none; the authorization layer limits such a client to the public methods. A
//! server must present a manager certificate from the same cluster and must still be a manager
//! (`manager_verifier`).

mod manager_verifier;
mod nodes;
mod trust;

use std::sync::Arc;
use std::time::Duration;

use hyper_util::rt::TokioIo;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{ResolvesClientCert, Resumption};
use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, DistinguishedName, ServerConfig, SignatureScheme};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tonic::transport::{Channel, Endpoint, Uri};

use crate::flow_control;
use crate::identity::{Credentials, Identity, InvalidCredentials, MANAGER_NAME};

pub use nodes::{STANDBY_PROTOCOL, node_client_config, registry_config};
pub(crate) use trust::Trust;

/// The interval of the HTTP/2 pings that detect half-open connections.
const KEEPALIVE_INTERVAL: Duration = Duration::from_secs(2);
/// The delay between the attempts at the managers in a list of addresses.
const ATTEMPT_DELAY: Duration = Duration::from_millis(200);

/// How long a channel waits for an unresponsive manager.
#[derive(Debug, Clone, Copy)]
struct Timeouts {
    /// The timeout from the first SYN to the end of the TLS handshake.
    connect: Duration,
    /// The timeout for the response to a ping.
    keepalive: Duration,
}

/// The timeouts for ordinary connections to a manager. They are short, because the caller usually
/// has other managers to try.
const FAILOVER_TIMEOUTS: Timeouts = Timeouts { connect: Duration::from_secs(3), keepalive: Duration::from_secs(4) };
/// The timeouts for joining. They are long, because a joining node knows only one manager, and that
/// manager may be overloaded.
const JOIN_TIMEOUTS: Timeouts = Timeouts { connect: Duration::from_secs(60), keepalive: Duration::from_secs(60) };

fn provider() -> Arc<CryptoProvider> {
    Arc::new(aws_lc_rs::default_provider())
}

/// Returns the TLS configuration for a manager's port.
///
/// # Errors
/// Fails if the root certificate is invalid.
pub fn server_config(credentials: &Credentials) -> Result<Arc<ServerConfig>, InvalidCredentials> {
    server(credentials, &[b"h2"])
}

fn server(credentials: &Credentials, protocols: &[&[u8]]) -> Result<Arc<ServerConfig>, InvalidCredentials> {
    let mut config = ServerConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| InvalidCredentials(error.to_string()))?
        .with_client_cert_verifier(Arc::new(AllowExpired(credentials.clone())))
        .with_cert_resolver(Arc::new(CurrentCredentials(credentials.clone())));
    config.alpn_protocols = protocols.iter().map(|protocol| protocol.to_vec()).collect();
    config.session_storage = Arc::new(rustls::server::NoServerSessionStorage {});
    Ok(Arc::new(config))
}

fn client_config(credentials: &Credentials) -> Result<ClientConfig, InvalidCredentials> {
    node_client_config(credentials).map(with_h2)
}

fn with_h2(mut config: ClientConfig) -> ClientConfig {
    // Disable resumption, so that every connection verifies the peer's certificate again.
    config.resumption = Resumption::disabled();
    config.alpn_protocols = vec![b"h2".to_vec()];
    config
}

/// Creates a channel to the manager at `address` (`host:port`) with this node's credentials. It
/// connects on first use and reconnects automatically.
///
/// # Errors
/// Fails if the address or the credentials are invalid.
pub fn connect(address: &str, credentials: &Credentials) -> Result<Channel, InvalidCredentials> {
    channel(address, client_config(credentials)?, FAILOVER_TIMEOUTS)
}

/// Creates a channel for a node that has no certificate yet. It trusts only the root certificate
/// whose digest is in the join token.
///
/// # Errors
/// Fails if the address is invalid.
pub fn connect_pinned(address: &str, root_digest: [u8; 32]) -> Result<Channel, InvalidCredentials> {
    channel(address, pinned_config(root_digest)?, FAILOVER_TIMEOUTS)
}

/// Like [`connect_pinned`], but with longer timeouts that allow for a slow manager.
///
/// # Errors
/// Fails if the address is invalid.
pub fn connect_to_join(address: &str, root_digest: [u8; 32]) -> Result<Channel, InvalidCredentials> {
    channel(address, pinned_config(root_digest)?, JOIN_TIMEOUTS)
}

fn pinned_config(root_digest: [u8; 32]) -> Result<ClientConfig, InvalidCredentials> {
    let config = ClientConfig::builder_with_provider(provider())
        .with_safe_default_protocol_versions()
        .map_err(|error| InvalidCredentials(error.to_string()))?
        .dangerous()
        .with_custom_certificate_verifier(Arc::new(PinnedRoot { digest: root_digest, provider: provider() }))
        .with_no_client_auth();
    Ok(with_h2(config))
}

fn channel(address: &str, config: ClientConfig, timeouts: Timeouts) -> Result<Channel, InvalidCredentials> {
    let parse = |address: &str| {
        Endpoint::from_shared(format!("http://{address}"))
            .map_err(|_| InvalidCredentials(format!("invalid address `{address}`: expected HOST:PORT")))
    };
    let uris = address.split(',').map(|address| Ok(parse(address)?.uri().clone())).collect::<Result<Arc<[Uri]>, _>>()?;
    let endpoint = parse(address.split(',').next().unwrap_or_default())?
        .http2_keep_alive_interval(KEEPALIVE_INTERVAL)
        .keep_alive_timeout(timeouts.keepalive)
        .keep_alive_while_idle(false);
    let endpoint = flow_control::with_large_windows(endpoint);
    let connector = TlsConnector::from(Arc::new(config));
    Ok(endpoint
        .connect_with_connector_lazy(tower::service_fn(move |_: Uri| open_any(connector.clone(), Arc::clone(&uris), timeouts.connect))))
}

/// Connects to the first of several managers that accepts. Each starts a little after the one before it.
async fn open_any(
    connector: TlsConnector,
    uris: Arc<[Uri]>,
    timeout: Duration,
) -> std::io::Result<TokioIo<tokio_rustls::client::TlsStream<TcpStream>>> {
    let attempts = (0..).zip(uris.iter().cloned()).map(|(place, uri)| {
        let connector = connector.clone();
        Box::pin(async move {
            if place > 0 {
                tokio::time::sleep(ATTEMPT_DELAY * place).await;
            }
            open(connector, uri, timeout).await
        })
    });
    futures::future::select_ok(Vec::from_iter(attempts)).await.map(|(stream, _)| stream)
}

async fn open(
    connector: TlsConnector,
    uri: Uri,
    timeout: Duration,
) -> std::io::Result<TokioIo<tokio_rustls::client::TlsStream<TcpStream>>> {
    let invalid = |what: &str| std::io::Error::new(std::io::ErrorKind::InvalidInput, what.to_owned());
    let authority = uri.authority().ok_or_else(|| invalid("no host in the address"))?.to_string();
    let name = ServerName::try_from(MANAGER_NAME).map_err(|_| invalid("invalid TLS server name for managers"))?;
    let connecting = async {
        let stream = TcpStream::connect(&authority).await?;
        stream.set_nodelay(true)?;
        connector.connect(name, stream).await
    };
    let stream = tokio::time::timeout(timeout, connecting).await.map_err(|_| {
        std::io::Error::new(std::io::ErrorKind::TimedOut, format!("no response from {authority} within {} s", timeout.as_secs()))
    })?;
    stream.map(TokioIo::new)
}

/// Presents the credentials that are current at the time of each handshake.
#[derive(Debug)]
struct CurrentCredentials(Credentials);

impl ResolvesServerCert for CurrentCredentials {
    fn resolve(&self, _: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.material().certified))
    }
}

impl ResolvesClientCert for CurrentCredentials {
    fn resolve(&self, _: &[&[u8]], _: &[SignatureScheme]) -> Option<Arc<CertifiedKey>> {
        Some(Arc::clone(&self.0.material().certified))
    }

    fn has_certs(&self) -> bool {
        true
    }
}

/// Verifies a node certificate at `now`, or at its start if that is later. The cluster's CA never postdates a
/// certificate, so a later start only shows that the issuer's clock was ahead or that this one is behind. Refusing it
/// would hide that clock from the leader, and would lock the node out even after the issuer's clock is corrected.
fn verify_from_issue<T>(
    leaf: &CertificateDer<'_>,
    now: UnixTime,
    verify: impl Fn(UnixTime) -> Result<T, rustls::Error>,
) -> Result<T, rustls::Error> {
    match verify(now) {
        Err(rustls::Error::InvalidCertificate(CertificateError::NotValidYet | CertificateError::NotValidYetContext { .. })) => {
            let identity = Identity::from_certificate(leaf).map_err(|error| rustls::Error::General(error.to_string()))?;
            verify(UnixTime::since_unix_epoch(Duration::from_secs(u64::try_from(identity.not_before).unwrap_or_default())))
        }
        verdict => verdict,
    }
}

/// Accepts expired node certificates, because a node that was offline for a long time could
/// otherwise never renew its certificate. The authorization layer allows such a caller nothing
/// except renewal.
#[derive(Debug)]
struct AllowExpired(Credentials);

impl ClientCertVerifier for AllowExpired {
    fn verify_client_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, rustls::Error> {
        match verify_from_issue(leaf, now, |at| self.0.material().trust.clients.verify_client_cert(leaf, chain, at)) {
            Err(rustls::Error::InvalidCertificate(CertificateError::Expired | CertificateError::ExpiredContext { .. })) => {
                let identity = Identity::from_certificate(leaf).map_err(|error| rustls::Error::General(error.to_string()))?;
                let last = Duration::from_secs(u64::try_from(identity.not_after).unwrap_or_default());
                self.0.material().trust.clients.verify_client_cert(leaf, chain, UnixTime::since_unix_epoch(last))
            }
            verdict => verdict,
        }
    }

    fn client_auth_mandatory(&self) -> bool {
        false
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.material().trust.clients.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        self.0.material().trust.clients.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.0.material().trust.clients.supported_verify_schemes()
    }
}

/// Accepts a manager certificate only if it chains to the root whose digest is in the token, or to a
/// successor of that root.
#[derive(Debug)]
struct PinnedRoot {
    digest: [u8; 32],
    provider: Arc<CryptoProvider>,
}

impl ServerCertVerifier for PinnedRoot {
    fn verify_server_cert(
        &self,
        leaf: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        stapled: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, rustls::Error> {
        let trust = Trust::new(trust::pinned_roots(chain, self.digest)).map_err(|_| CertificateError::UnknownIssuer)?;
        verify_from_issue(leaf, now, |at| trust.servers.verify_server_cert(leaf, &[], name, stapled, at))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, certificate, signature, &self.provider.signature_verification_algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

#[cfg(test)]
mod tests;
