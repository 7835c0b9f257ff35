//! `cluster dashboard publish` and `unpublish`. The published dashboard is an ordinary stack with one
//! unprivileged container on each manager, which calls the API with the token of each user.

use std::collections::BTreeMap;
use std::path::PathBuf;

use clap::Args;
use cluster_api::{DEFAULT_PORT, pb};
use cluster_client::{Client, Exit, Failure, NodeView, ServiceView, TokenView, call_with_timeout, request_id};
use cluster_types::privileges::{ISSUING_TOKEN_LABEL, ISSUING_TOKEN_PREFIX};
use cluster_types::route::DEFAULT_TARGET_PORT;
use cluster_types::{Route, Scheme};
use serde_json::{Value, json};

use super::image;
use crate::commands::image::import::upload;
use crate::commands::stack::deploy::{Settings, deploy};
use crate::commands::stack::down;
use crate::commands::stack::selection::Application;
use crate::dashboard::{Grant, OidcSettings, PastedProject, TeamSettings};
use crate::print;
use crate::short_file::read_text;
use crate::watch::WaitFlags;

/// The port in the container.
pub(super) const PORT: u16 = 8080;
/// The name of the stack and of the image.
const NAME: &str = cluster_types::privileges::DASHBOARD_STACK;

/// Arguments of `cluster dashboard publish`.
#[derive(Debug, Args)]
#[command(after_help = "\
Run this on a manager. Run it again, with all flags, to change the settings or after an upgrade.

Examples:
  # Let people log in with access tokens
  cluster dashboard publish https://ops.example.com

  # Add single sign-on; the redirect URI is https://ops.example.com/
  cluster dashboard publish https://ops.example.com --oidc-issuer https://id.example.com \\
    --oidc-client-id cluster --oidc-secret-file secret --oidc-allow group:ops=operator")]
pub(crate) struct Publish {
    /// HTTPS route without a path, with optional route options such as allow=10.0.0.0/8
    #[arg(value_name = "URL")]
    route: Route,
    /// URL of an OpenID Connect provider
    #[arg(long, value_name = "URL", requires_all = ["oidc_client_id", "oidc_secret_file", "oidc_allow"])]
    oidc_issuer: Option<String>,
    /// Client ID at the provider
    #[arg(long, value_name = "ID", requires = "oidc_issuer")]
    oidc_client_id: Option<String>,
    /// File with the client secret, or - for standard input
    #[arg(long, value_name = "FILE", requires = "oidc_issuer")]
    oidc_secret_file: Option<PathBuf>,
    /// Give a role to group:NAME, email:ADDRESS or domain:DOMAIN; can be repeated
    #[arg(long, value_name = "WHO=ROLE", requires = "oidc_issuer")]
    oidc_allow: Vec<Grant>,
    /// Claim that lists a person's groups, such as roles [default: groups]
    #[arg(long, value_name = "NAME", requires = "oidc_issuer")]
    oidc_groups_claim: Option<String>,
    /// Scope to request; can be repeated [default: email, profile, and groups if a role needs it]
    #[arg(long, value_name = "NAME", requires = "oidc_issuer")]
    oidc_scope: Vec<String>,
    /// File with the CA certificate of the provider [default: this host's trust store]
    #[arg(long, value_name = "FILE", requires = "oidc_issuer")]
    oidc_ca_file: Option<PathBuf>,
    #[command(flatten)]
    wait: WaitFlags,
}

impl Publish {
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        self.check(client)?;
        let (origin, mut oidc, old_tokens) = (format!("https://{}", self.route.host), self.oidc().await?, sign_on_tokens(client).await?);
        let managers = manager_addresses(client).await?;
        let image = format!("{NAME}:{}", env!("CARGO_PKG_VERSION"));
        print::status(&format!("building {image} from this program"));
        upload(client, Box::new(std::io::Cursor::new(image::archive(&image)?)), String::new()).await?;
        let token_name = oidc.as_ref().map(|_| format!("{ISSUING_TOKEN_PREFIX}{:08x}", rand::random::<u32>()));
        if let Some((oidc, name)) = oidc.as_mut().zip(token_name.clone()) {
            let request =
                pb::CreateTokenRequest { name, access: pb::Access::Operate.into(), life_ms: None, request_id: request_id(), limits: None };
            oidc.issuing_token = call_with_timeout(client.control().create_token(request)).await?.text;
        }
        let settings = json!(TeamSettings { origin: origin.clone(), managers, oidc }).to_string();
        let token_name = token_name.unwrap_or_default();
        let compose = compose_file(&image, &Route { port: PORT, ..self.route }, &token_name).to_string().replace('$', "$$");
        let stack = PastedProject { name: NAME.to_owned(), compose, env: String::new() }
            .load([("SETTINGS".to_owned(), settings)].into(), BTreeMap::new())?;
        let application = Application::new(stack);
        let is_detached = self.wait.detached();
        if let Err(failure) = deploy(client, application, &Settings { yes: true, ..Settings::new(self.wait) }).await {
            if let Err(left) = revoke_if_unused(client, &token_name, &failure).await {
                print::status(&format!("warning: the token {token_name} may remain until the next publication: {}", left.what));
            }
            return Err(failure);
        }
        if is_detached {
            print::status(&format!("The dashboard will be at {origin} if the release succeeds: see cluster history -p {NAME}"));
            return Ok(());
        }
        check_in_effect(client, &token_name).await?;
        // The roles may have changed, so everybody signs in again. The leader sees to that, unless it is older.
        let mut tokens = sign_on_tokens(client).await?;
        tokens.retain(|token| old_tokens.iter().any(|old| old.named.id == token.named.id));
        revoke(client, tokens).await?;
        print::status(&format!("The dashboard is at {origin}. For a login token, run: cluster token create --role read NAME"));
        Ok(())
    }

    fn check(&self, client: &Client) -> Result<(), Failure> {
        if self.route.scheme != Scheme::Https || self.route.host.is_empty() || self.route.host.contains('*') || self.route.path.len() > 1 {
            return Err(
                Failure::usage("the dashboard needs a host name of its own, with HTTPS").fix("use a URL such as https://ops.example.com")
            );
        }
        if ![DEFAULT_TARGET_PORT, PORT].contains(&self.route.port) {
            return Err(Failure::usage("the port of the dashboard's container cannot be changed").fix("remove the option `port`"));
        }
        if !cfg!(target_os = "linux") || client.local().is_err() {
            return Err(Failure::usage("the dashboard's image can be built only on a manager").fix("run this command there"));
        }
        Ok(())
    }

    /// Returns the settings for single sign-on, once the provider has responded.
    async fn oidc(&self) -> Result<Option<OidcSettings>, Failure> {
        let (Some(issuer), Some(client_id), Some(secret_file)) = (&self.oidc_issuer, &self.oidc_client_id, &self.oidc_secret_file) else {
            return Ok(None);
        };
        let settings = OidcSettings {
            issuer: issuer.clone(),
            client_id: client_id.clone(),
            client_secret: read_text(secret_file)?,
            ca: self.oidc_ca_file.as_deref().map(read_text).transpose()?,
            grants: self.oidc_allow.clone(),
            groups_claim: self.oidc_groups_claim.clone(),
            scopes: self.oidc_scope.clone(),
            issuing_token: String::new(),
        };
        let provider = settings.discover().await.map_err(|failure| failure.note("Nothing was changed."))?;
        // This is only a warning, because a provider may respond alike to any invalid code.
        if let Some(refusal) = provider.client_refusal(&format!("https://{}/", self.route.host)).await {
            print::status(&format!("warning: check the client ID and secret, or nobody may be able to sign on: {}", refusal.what));
        }
        Ok(Some(settings))
    }
}

/// Returns whether the dashboard's current settings are those with this issuing token.
async fn is_in_effect(client: &Client, token_name: &str) -> Result<bool, Failure> {
    let services = client.all::<ServiceView>().await?;
    let service = services.iter().find(|service| service.name() == format!("{NAME}-web"));
    Ok(service.is_some_and(|service| service.spec().labels.get(ISSUING_TOKEN_LABEL).map_or("", String::as_str) == token_name))
}

/// Revokes the issuing token of a publication that was refused. After a lost connection, its release may still begin.
async fn revoke_if_unused(client: &Client, token_name: &str, failure: &Failure) -> Result<(), Failure> {
    if token_name.is_empty()
        || matches!(failure.exit, Exit::Unavailable | Exit::Timeout | Exit::Interrupted)
        || is_in_effect(client, token_name).await?
    {
        return Ok(());
    }
    let mut tokens = sign_on_tokens(client).await?;
    tokens.retain(|token| token.name() == token_name);
    revoke(client, tokens).await
}

/// Fails if another publication has replaced this one. A deploy does not, because they differ only in a secret.
async fn check_in_effect(client: &Client, token_name: &str) -> Result<(), Failure> {
    if is_in_effect(client, token_name).await? {
        return Ok(());
    }
    let failure = Failure::new("E0305", "these settings are not in effect, because another publication has replaced them");
    Err(failure.exit(Exit::RolledBack).fix(format!("see who made it, and publish again if needed: cluster history -p {NAME}")))
}

/// Returns the address of the container's own host, which stays valid when the managers change, and
/// those of the current managers.
async fn manager_addresses(client: &Client) -> Result<Vec<String>, Failure> {
    let addresses = Vec::from_iter(client.all::<NodeView>().await?.into_iter().filter_map(|view| Some(view.node.manager?.address)));
    let own = format!("manager.internal:{}", addresses.first().map_or(DEFAULT_PORT, |address| address.port()));
    Ok([own].into_iter().chain(addresses.iter().map(ToString::to_string)).collect())
}

fn compose_file(image: &str, route: &Route, token_name: &str) -> Value {
    json!({
        "services": { "web": {
            "image": image,
            "command": ["dashboard", "serve", "/run/secrets/settings"],
            "healthcheck": { "test": ["CMD", "/cluster", "dashboard", "check"], "start_period": "1m", "start_interval": "1s" },
            "secrets": ["settings"],
            "extra_hosts": ["manager.internal:host-gateway"],
            "read_only": true,
            "cap_drop": ["ALL"],
            "restart": "always",
            "deploy": {
                "mode": "global",
                "labels": { ISSUING_TOKEN_LABEL: token_name },
                "placement": { "constraints": ["node.role==manager"] },
                "resources": { "limits": { "memory": "512m" } },
            },
            "x-route": route.to_string(),
        } },
        "secrets": { "settings": { "environment": "SETTINGS" } },
    })
}

pub(super) async fn unpublish(client: &Client) -> Result<(), Failure> {
    revoke(client, sign_on_tokens(client).await?).await?;
    down::remove(client, NAME, &[], true).await
}

/// Returns the issuing tokens, and the tokens that they have created.
async fn sign_on_tokens(client: &Client) -> Result<Vec<TokenView>, Failure> {
    let mut tokens = client.all::<TokenView>().await?;
    tokens.retain(|token| token.name().starts_with(ISSUING_TOKEN_PREFIX) || token.named.author.by.contains(ISSUING_TOKEN_PREFIX));
    Ok(tokens)
}

async fn revoke(client: &Client, tokens: Vec<TokenView>) -> Result<(), Failure> {
    for token in tokens {
        let request = pb::RemoveNamedRequest { reference: token.named.id.to_string(), request_id: request_id() };
        call_with_timeout(client.control().remove_token(request)).await?;
    }
    Ok(())
}
