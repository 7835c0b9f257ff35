//! Converts Traefik middlewares to route options.

use cluster_types::route::{COOKIE_PREFIX, Middleware};

use super::label_set::LabelSet;
use super::{LabelReader, without_provider};

/// The maximum number of middlewares that one name may expand to through nested chains.
const MAX_CHAIN_LENGTH: usize = 64;
/// Options of `headers` that set one response header, either to the fixed value given here or to
/// the option's value.
const HEADERS: [(&str, &str, Option<&str>); 10] = [
    ("framedeny", "x-frame-options", Some("DENY")),
    ("customframeoptionsvalue", "x-frame-options", None),
    ("contenttypenosniff", "x-content-type-options", Some("nosniff")),
    ("browserxssfilter", "x-xss-protection", Some("1; mode=block")),
    ("custombrowserxssvalue", "x-xss-protection", None),
    ("contentsecuritypolicy", "content-security-policy", None),
    ("contentsecuritypolicyreportonly", "content-security-policy-report-only", None),
    ("referrerpolicy", "referrer-policy", None),
    ("permissionspolicy", "permissions-policy", None),
    ("featurepolicy", "feature-policy", None),
];
/// Unsupported options that cannot be ignored without changing who gets access, each with its
/// remedy.
const UNSUPPORTED_SECURITY_OPTIONS: [(&str, &str); 5] = [
    ("usersfile", "copy the lines of the file into basicauth.users"),
    ("headerfield", "read the user name from the Authorization header instead"),
    ("ipstrategy", "list the trusted load balancers instead, with `cluster route settings --trusted-proxies ADDRESS`"),
    ("authresponseheadersregex", "list the headers in authResponseHeaders"),
    ("allowedhosts", "list the hosts in the rule"),
];

/// Route options as keys and values.
type Options = Vec<(&'static str, String)>;

impl<'a> LabelReader<'a> {
    /// Finds the labels that define a middleware. The stack's own labels come first, then the
    /// cluster-wide sets, for which this returns `None`, and then the labels of other services.
    fn definition(&mut self, name: &str) -> Result<Option<&'a LabelSet>, String> {
        let key = without_provider(name).to_lowercase();
        let defines = |label_set: &&LabelSet| !name.ends_with("@file") && !label_set.middleware(&key).is_empty();
        let own = [self.label_set].into_iter().chain(self.siblings).find(defines);
        if own.is_some() || self.routing.chains.contains_key(without_provider(name)) {
            return Ok(own);
        }
        let mut foreign = self.strangers.iter().filter(defines).filter(|label_set| label_set.disabling_value().is_none());
        let Some(first) = foreign.next() else { return Ok(None) };
        if let Some(other) = foreign.find(|other| other.middleware(&key) != first.middleware(&key)) {
            return Err(format!("{} and {} define middleware {name} differently: rename one of them", first.service, other.service));
        }
        self.read.notes.push(format!("middleware {name} is copied from service {}: deploy again after it changes", first.service));
        Ok(Some(first))
    }

    /// Appends a named middleware to `chain`.
    pub(super) fn middleware(&mut self, name: &str, chain: &mut Vec<Middleware>, met: &mut Vec<String>) -> Result<(), String> {
        let front = format!("http.middlewares.{}", without_provider(name).to_lowercase());
        let Some(label_set) = self.definition(name)? else {
            chain.push(Middleware::Use(without_provider(name).to_owned()));
            return Ok(());
        };
        met.push(name.to_owned());
        if met.len() > MAX_CHAIN_LENGTH {
            return Err(format!("middleware {} is a chain that contains itself or more than {MAX_CHAIN_LENGTH} middlewares", met[0]));
        }
        let within = |why: String| format!("middleware {name}: {why}");
        for kind in label_set.names(&front) {
            let part = MiddlewareLabels { label_set, front: format!("{front}.{kind}") };
            if label_set.flag(&part.front) == Some(false) {
                continue;
            }
            if kind == "chain" {
                label_set.list(&part.key("middlewares")).iter().try_for_each(|inner| self.middleware(inner, chain, met))?;
                continue;
            }
            for (key, value) in part.options(&kind, self).map_err(within)? {
                chain.push(Middleware::parse(key, &value).map_err(within)?);
            }
        }
        Ok(())
    }

    /// Returns the address of a Traefik service, which the labels of any service in the stack may
    /// define.
    fn service_address(&self, name: &str) -> String {
        let key = format!("http.services.{}.loadbalancer.server.port", without_provider(name).to_lowercase());
        let found = [self.label_set]
            .into_iter()
            .chain(self.siblings)
            .find_map(|label_set| Some(format!("{}:{}", label_set.service, label_set.get(&key)?)));
        found.unwrap_or_else(|| without_provider(name).to_owned())
    }
}

/// The labels of one middleware.
struct MiddlewareLabels<'a> {
    label_set: &'a LabelSet,
    front: String,
}

impl MiddlewareLabels<'_> {
    fn options(&self, kind: &str, reader: &LabelReader<'_>) -> Result<Options, String> {
        if let Some((option, fix)) =
            UNSUPPORTED_SECURITY_OPTIONS.iter().find(|(option, _)| !self.label_set.unread(&self.key(option)).is_empty())
        {
            return Err(format!("{option} is not supported: {fix}"));
        }
        let replaced = || format!("{} {}", self.text("regex"), self.text("replacement"));
        Ok(match kind {
            "redirectscheme" if self.text("scheme") == "https" => {
                vec![("to-https", if self.is_enabled("permanent") { "permanent" } else { "" }.into())]
            }
            "redirectregex" => vec![(if self.is_enabled("permanent") { "redirect-permanent" } else { "redirect" }, replaced())],
            "replacepathregex" => vec![("rewrite", replaced())],
            "replacepath" => vec![("rewrite", format!("^.* {}", self.text("path")))],
            "stripprefix" => vec![("strip", self.joined_list("prefixes"))],
            "stripprefixregex" => vec![("rewrite", format!("^(?:{})/? /", self.joined_list("regex").replace(' ', "|")))],
            "addprefix" => vec![("prefix", self.text("prefix").into())],
            "basicauth" if self.is_enabled("removeheader") => {
                vec![("basic-auth", self.joined_list("users")), ("request-header", "authorization:".into())]
            }
            "basicauth" => vec![("basic-auth", self.joined_list("users"))],
            "forwardauth" => {
                let cookies = self.label_set.list(&self.key("addauthcookiestoresponse"));
                let cookies: String = cookies.iter().map(|name| format!(" {COOKIE_PREFIX}{name}")).collect();
                vec![("forward-auth", format!("{} {}{cookies}", self.text("address"), self.joined_list("authresponseheaders")))]
            }
            "ipallowlist" | "ipwhitelist" => vec![("allow", self.joined_list("sourcerange"))],
            "buffering" if ["", "0"].contains(&self.text("maxrequestbodybytes")) => Vec::new(),
            "buffering" => vec![("max-body", self.text("maxrequestbodybytes").into())],
            "compress" => vec![("compress", String::new())],
            "errors" => {
                let page =
                    format!("http://{}/{}", reader.service_address(self.text("service")), self.text("query").trim_start_matches('/'));
                vec![("error-page", format!("{page} {}", self.joined_list("status")))]
            }
            "headers" => self.headers(),
            // Routers already retry requests and avoid failing replicas.
            "retry" | "circuitbreaker" | "contenttype" => Vec::new(),
            _ => return Err(format!("{kind} is not supported: remove it from the router's middlewares")),
        })
    }

    fn headers(&self) -> Options {
        let mut options = Options::from_iter(self.is_enabled("sslredirect").then(|| ("to-https", "permanent".to_owned())));
        for (option, key) in [("customrequestheaders.", "request-header"), ("customresponseheaders.", "response-header")] {
            options.extend(self.label_set.with_prefix(&self.key(option)).iter().map(|(name, value)| (key, format!("{name}: {value}"))));
        }
        // Later entries of `HEADERS` must override earlier ones, so that a custom value beats a
        // fixed value. We add them in reverse, because a response passes through the last
        // middleware first.
        for (option, name, fixed) in HEADERS.into_iter().rev() {
            let value = if fixed.is_some() { fixed.filter(|_| self.is_enabled(option)) } else { self.label_set.get(&self.key(option)) };
            options.extend(value.map(|value| ("response-header", format!("{name}: {value}"))));
        }
        if self.is_enabled("stsseconds") {
            let more = [("stsincludesubdomains", "; includeSubDomains"), ("stspreload", "; preload")];
            let more: String = more.into_iter().filter_map(|(option, words)| self.is_enabled(option).then_some(words)).collect();
            options.push(("response-header", format!("strict-transport-security: max-age={}{more}", self.text("stsseconds"))));
        }
        options
    }

    fn key(&self, option: &str) -> String {
        format!("{}.{option}", self.front)
    }

    fn text(&self, option: &str) -> &str {
        self.label_set.get(&self.key(option)).unwrap_or_default()
    }

    fn joined_list(&self, option: &str) -> String {
        self.label_set.list(&self.key(option)).join(" ")
    }

    fn is_enabled(&self, option: &str) -> bool {
        self.label_set.flag(&self.key(option)).unwrap_or_default()
    }
}
