//! Resolves `extends`: a service inherits the configuration of another service, from the same file
//! or another one.

use std::sync::Arc;

use super::{Resolver, Scope};
use crate::diagnostic::{Diagnostic, Location};
use crate::limits::MAX_EXTENDS_DEPTH;
use crate::merge::merge;
use crate::node::{Map, Node, Value};
use crate::path::parent;
use crate::schema::SERVICE;
use crate::suggest;

/// A file's services, as candidates for `extends`.
struct ServiceSource {
    file: String,
    documents: Arc<Vec<Node>>,
    scope: Scope,
    /// Whether the services are already normalized. The services of a file that `extends` refers to
    /// are not: each is normalized only if it is actually extended.
    read: bool,
}

impl ServiceSource {
    /// Returns the services of each document, the last document first.
    fn services(&self) -> impl Iterator<Item = &Map> {
        self.documents.iter().rev().filter_map(|document| document.get("services")?.map())
    }
}

impl Resolver<'_> {
    /// Resolves `extends` in all services of a normalized file.
    pub(super) fn extend(&mut self, file: &mut Map, path: &str, scope: &Scope) {
        let Some(services) = file.get("services") else { return };
        let extending = services.map().into_iter().flatten().filter(|(_, service)| service.get("extends").is_some());
        let extending: Vec<String> = extending.map(|(name, _)| name.clone()).collect();
        let document = services.child(Value::Map(Map::from([("services".to_owned(), services.clone())])));
        let origin = ServiceSource { file: path.to_owned(), documents: Arc::new(vec![document]), scope: scope.clone(), read: true };
        for name in extending {
            if self.report.is_too_large() || self.report.is_full() {
                return;
            }
            let whole = self.resolve_service(&name, &origin, &mut Vec::new());
            let Some(Value::Map(services)) = file.get_mut("services").map(|node| &mut node.value) else { return };
            services.extend(whole.map(|service| (name, service)));
        }
    }

    /// Returns a service merged over everything that it extends.
    fn resolve_service(&mut self, name: &str, origin: &ServiceSource, chain: &mut Vec<(String, String)>) -> Option<Node> {
        let raw = origin.services().find_map(|services| services.get(name))?.clone();
        let mut service = if origin.read { raw } else { self.reader(&origin.scope).read(raw, &SERVICE, &format!("services.{name}")) };
        let extends = service.map_mut().and_then(|service| service.remove("extends"));
        let Some((extends, base)) = extends.and_then(|extends| extends.get("service").cloned().map(|base| (extends, base))) else {
            return Some(service);
        };
        let base = base.text()?.to_owned();
        let other = extends.get("file").and_then(Node::text).and_then(|file| self.load_source(file, &origin.scope, &extends.location()));
        if extends.get("file").is_some() && other.is_none() {
            return Some(service);
        }
        let other = other.as_ref().unwrap_or(origin);
        chain.push((origin.file.clone(), name.to_owned()));
        if let Some(what) = detect_cycle(chain, &other.file, &base) {
            self.report.error(Diagnostic::new(what).at(extends.location()).with_path(&format!("services.{name}.extends")));
            return Some(service);
        }
        let Some(earlier) = self.resolve_service(&base, other, chain) else {
            let help = suggest::did_you_mean(&base, other.services().flat_map(Map::keys).map(String::as_str));
            let what =
                format!("services.{name} extends the service \"{base}\", which is not defined in {}", self.disk.display_name(&other.file));
            self.report.error(Diagnostic::new(what).at(extends.location()).help(help).with_path(&format!("services.{name}.extends")));
            return Some(service);
        };
        let fits = self.report.charge(earlier.size().under(name), &extends);
        Some(if fits { merge(earlier, service, &SERVICE) } else { service })
    }

    /// Loads the services of another file. Their relative paths are resolved against that file's
    /// directory.
    fn load_source(&mut self, file: &str, scope: &Scope, asked: &Location) -> Option<ServiceSource> {
        let documents = self.open(file, Some(asked))?;
        let scope = Scope { base: scope.base.with_dir(parent(file)), ..scope.clone() };
        Some(ServiceSource { file: file.to_owned(), documents, scope, read: false })
    }
}

/// Returns an error message if adding `service` to the chain makes it cyclic or too long.
fn detect_cycle(chain: &[(String, String)], file: &str, service: &str) -> Option<String> {
    let known = chain.iter().position(|(other, name)| other == file && name == service);
    if let Some(begin) = known {
        let names: Vec<&str> = chain.iter().skip(begin).map(|(_, name)| name.as_str()).chain([service]).collect();
        return Some(format!("extends cycle detected: {}", names.join(" -> ")));
    }
    (chain.len() > MAX_EXTENDS_DEPTH).then(|| format!("the chain of extends is longer than {MAX_EXTENDS_DEPTH} services"))
}
