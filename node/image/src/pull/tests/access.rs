//! Tests for certificates, token servers on other hosts, and redirects to other registries.

use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair, PKCS_ECDSA_P256_SHA256};
use rustls::pki_types::PrivateKeyDer;
use rustls::server::WebPkiClientVerifier;
use tokio_rustls::TlsAcceptor;

use super::*;

/// "ann:secret" in base64.
const ANN: &str = "Basic YW5uOnNlY3JldA==";

struct Identity {
    params: CertificateParams,
    certificate: Certificate,
    key: KeyPair,
}

impl Identity {
    /// Creates a self-signed certificate that is marked as a CA, as `openssl req -x509` does.
    fn self_signed(name: &str, last_year: i32) -> Self {
        let mut params = CertificateParams::new([name.to_owned(), "localhost".to_owned()]).unwrap();
        (params.is_ca, params.not_after) = (IsCa::Ca(BasicConstraints::Unconstrained), rcgen::date_time_ymd(last_year, 1, 1));
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        Self { certificate: params.self_signed(&key).unwrap(), params, key }
    }

    fn issue(&self) -> Self {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.distinguished_name.push(rcgen::DnType::CommonName, "issued");
        let key = KeyPair::generate_for(&PKCS_ECDSA_P256_SHA256).unwrap();
        Self { certificate: params.signed_by(&key, &Issuer::from_params(&self.params, &self.key)).unwrap(), params, key }
    }

    /// Creates a TLS acceptor. If `clients` is set, it requires a client certificate from that CA.
    fn acceptor(&self, clients: Option<&Self>) -> Option<TlsAcceptor> {
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let verifier = clients.map_or_else(WebPkiClientVerifier::no_client_auth, |authority| {
            let mut roots = rustls::RootCertStore::empty();
            roots.add(authority.certificate.der().clone()).unwrap();
            WebPkiClientVerifier::builder_with_provider(Arc::new(roots), Arc::clone(&provider)).build().unwrap()
        });
        let builder = rustls::ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions().unwrap();
        let (chain, key) = (vec![self.certificate.der().clone()], PrivateKeyDer::Pkcs8(self.key.serialize_der().into()));
        Some(Arc::new(builder.with_client_cert_verifier(verifier).with_single_cert(chain, key).unwrap()).into())
    }
}

/// A store with a certificate directory.
struct Host {
    store: ImageStore,
    certificates: TempDir,
    _dir: TempDir,
}

impl Host {
    fn new() -> Self {
        let certificates = tempfile::tempdir().unwrap();
        let retry_pause = std::time::Duration::from_millis(1);
        let (dir, store) = store(StoreConfig { certificate_dirs: vec![certificates.path().into()], retry_pause, ..StoreConfig::default() });
        Self { store, certificates, _dir: dir }
    }

    fn install(&self, server: &Server, name: &str, pem: &str) {
        let dir = self.certificates.path().join(&server.address);
        std::fs::create_dir_all(&dir).unwrap();
        std::fs::write(dir.join(name), pem).unwrap();
    }

    async fn error(&self, server: &Server) -> String {
        self.store.resolve_tag(&server.image(":1")).await.unwrap_err().to_string()
    }
}

#[tokio::test]
async fn a_certificate_in_the_registrys_directory_is_trusted() {
    let authority = Identity::self_signed("127.0.0.1", 2100);
    for identity in [&authority, &authority.issue()] {
        let (host, server) = (Host::new(), Server::start_with(identity.acceptor(None), registry(&two_layers())).await);
        let error = host.error(&server).await;
        assert!(error.contains(&format!("{}/ca.crt", server.address)) || error.contains("ca-certificates"), "{error}");
        host.install(&server, "ca.crt", &authority.certificate.pem());
        host.store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
        let other = Server::start_with(identity.acceptor(None), registry(&two_layers())).await;
        host.error(&other).await;
        assert!(other.requests().is_empty(), "the certificate is trusted for one registry only");
    }
}

#[tokio::test]
async fn a_trusted_certificate_must_still_be_valid_and_match_the_hostname() {
    for (identity, cause) in
        [(Identity::self_signed("127.0.0.1", 2001), "Expired"), (Identity::self_signed("a.example", 2100), "not valid for")]
    {
        let (host, server) = (Host::new(), Server::start_with(identity.acceptor(None), registry(&two_layers())).await);
        host.install(&server, "ca.crt", &identity.certificate.pem());
        let error = host.error(&server).await;
        assert!(error.contains(cause), "{error}");
        host.install(&server, "ca.crt", "nonsense");
        assert!(host.error(&server).await.contains("ca.crt: it contains no PEM certificate"));
        let (_dir, insecure) = store(server.config());
        insecure.pull(&server.image(":1"), None, |_| {}).await.expect("an insecure registry uses TLS without verification");
    }
}

#[tokio::test]
async fn a_client_certificate_is_presented() {
    let authority = Identity::self_signed("127.0.0.1", 2100);
    let (host, server) = (Host::new(), Server::start_with(authority.acceptor(Some(&authority)), registry(&two_layers())).await);
    host.install(&server, "ca.crt", &authority.certificate.pem());
    host.error(&server).await;
    let client = authority.issue();
    host.install(&server, "client.cert", &client.certificate.pem());
    host.install(&server, "client.key", &client.key.serialize_pem());
    host.store.pull(&server.image(":1"), None, |_| {}).await.unwrap();
}

/// Issues a token for Ann's password or refresh token.
fn tokens(request: &Request) -> Reply {
    let form = String::from_utf8_lossy(&request.body);
    let is_ann =
        request.authorization.as_deref() == Some(ANN) || form.ends_with("grant_type=refresh_token&client_id=cluster&refresh_token=r");
    if is_ann { ok(r#"{"access_token":"abc"}"#) } else { status(401) }
}

fn wants_token(realm: &str) -> impl Fn(&Request) -> Reply + use<> {
    let (inside, header) = (registry(&two_layers()), format!("Bearer realm=\"{realm}\",scope=\"repository:theirs:pull\""));
    move |request| if request.authorization.as_deref() == Some("Bearer abc") { inside(request) } else { challenge(&header) }
}

#[tokio::test]
async fn a_verified_registry_may_have_its_token_server_on_another_port() {
    let identity = Identity::self_signed("127.0.0.1", 2100);
    let issuer = Server::start_with(identity.acceptor(None), tokens).await;
    let realm = format!("https://{}/jwt/auth", issuer.address);
    let (host, server) = (Host::new(), Server::start_with(identity.acceptor(None), wants_token(&realm)).await);
    host.install(&server, "ca.crt", &identity.certificate.pem());
    assert_eq!(host.store.log_in(&server.address, ann().unwrap()).await.unwrap(), None);
    host.store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
    host.store.pull(&server.image(":1"), Some(("<token>".to_owned(), "r".to_owned())), |_| {}).await.unwrap();
    assert!(host.error(&server).await.contains("its token server returned 401"));
}

#[tokio::test]
async fn an_unrelated_token_server_gets_the_password_only_by_a_login_or_a_setting() {
    let identity = Identity::self_signed("127.0.0.1", 2100);
    let issuer = Server::start_with(identity.acceptor(None), tokens).await;
    let name = issuer.address.replace("127.0.0.1", "localhost");
    let (host, server) = (Host::new(), Server::start_with(identity.acceptor(None), wants_token(&format!("https://{name}/auth"))).await);
    host.install(&server, "ca.crt", &identity.certificate.pem());
    let accepted = Arc::new(Mutex::new(None));
    let stored = Arc::clone(&accepted);
    host.store.set_logins(Arc::new(move |_| {
        std::future::ready(Ok(Some(StoredLogin { credentials: ann().unwrap(), token_server: stored.lock().unwrap().clone() }))).boxed()
    }));
    let advice = format!("--registry-token-server {}={name}", server.address);
    assert!(host.error(&server).await.contains(&advice));
    assert!(host.store.check_login(&server.address, ann().unwrap()).await.unwrap_err().to_string().contains(&advice));
    assert_eq!(issuer.requests().len(), 0);

    let learned = host.store.log_in(&server.address, ann().unwrap()).await.unwrap();
    assert_eq!(learned.as_ref(), Some(&name));
    *accepted.lock().unwrap() = learned;
    host.store.pull(&server.image(":1"), None, |_| {}).await.unwrap();

    let (token_servers, certificate_dirs) = (vec![(server.address.clone(), name)], vec![host.certificates.path().into()]);
    let (_dir, configured) = store(StoreConfig { token_servers, certificate_dirs, ..StoreConfig::default() });
    configured.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
}

#[tokio::test]
async fn a_token_server_without_tls_must_be_listed_as_insecure() {
    let (identity, issuer) = (Identity::self_signed("127.0.0.1", 2100), Server::start(tokens).await);
    let (host, realm) = (Host::new(), format!("http://{}/token", issuer.address));
    let server = Server::start_with(identity.acceptor(None), wants_token(&realm)).await;
    host.install(&server, "ca.crt", &identity.certificate.pem());
    let error = host.store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap_err().to_string();
    assert!(error.contains(&format!("{} with --insecure-registry", issuer.address)) && issuer.requests().is_empty(), "{error}");
    let (_dir, store) = store(StoreConfig { insecure: vec![server.address.clone(), issuer.address.clone()], ..StoreConfig::default() });
    store.pull(&server.image(":1"), ann(), |_| {}).await.unwrap();
}

#[tokio::test]
async fn the_target_of_a_redirect_gets_its_own_anonymous_token() {
    let identity = Identity::self_signed("127.0.0.1", 2100);
    let issuer = Server::start_with(identity.acceptor(None), |_| ok(r#"{"token":"abc"}"#)).await;
    let target = Server::start_with(identity.acceptor(None), wants_token(&format!("https://{}/token", issuer.address))).await;
    let to = target.address.clone();
    let front = Server::start_with(identity.acceptor(None), move |request| Reply {
        headers: vec![("Location", format!("https://{to}{}", request.path))],
        ..status(307)
    })
    .await;
    let host = Host::new();
    host.install(&front, "ca.crt", &identity.certificate.pem());
    host.store.pull(&front.image(":1"), ann(), |_| {}).await.unwrap();
    let [asked] = &issuer.requests()[..] else { panic!("{:?}", issuer.requests()) };
    assert!(asked.path.contains("theirs") && asked.authorization.is_none(), "{asked:?}");
    assert!(front.requests().iter().all(|request| request.authorization.is_none()));
}
