//! Replaces Traefik with the cluster's routes, which the managers derive from the labels of the other services.

use base64::Engine as _;
use cluster_types::{ContainerSpec, ImageRef};
use serde_json::Value;

use super::draft::{Planner, Subject};
use crate::json::{entries, items, text};
use crate::names::ROUTE_PORTS;
use crate::units::Member;

const ENABLE_LABEL: &str = "traefik.enable";
const STORE_NAME: &str = "acme.json";

pub(super) fn is_traefik(member: &Member<'_>) -> bool {
    let of_service = member.service.map(|service| &service["Spec"]["TaskTemplate"]["ContainerSpec"]["Image"]);
    let image = of_service.or(member.newest().map(|(_, container)| &container["Config"]["Image"]));
    image.and_then(|image| text(image).parse::<ImageRef>().ok()).is_some_and(|image| image.repository.rsplit('/').next() == Some("traefik"))
}

/// Returns the chains and the keys in one of Traefik's certificate stores.
pub(crate) fn certificates_in(store: &[u8]) -> Vec<(String, String)> {
    let store: Value = serde_json::from_slice(store).unwrap_or_default();
    let decode = |value: &Value| String::from_utf8(base64::engine::general_purpose::STANDARD.decode(text(value)).ok()?).ok();
    let all = entries(&store).flat_map(|(_, resolver)| items(&resolver["Certificates"]));
    all.filter_map(|entry| decode(&entry["certificate"]).zip(decode(&entry["key"]))).collect()
}

/// Returns the flags and the variables of a Traefik container, with their values.
fn settings(container: &ContainerSpec) -> impl Iterator<Item = (&str, &str)> {
    container.args.iter().chain(container.command.iter().flatten()).chain(&container.env).filter_map(|setting| setting.split_once('='))
}

impl Planner<'_> {
    /// The cluster converts all labels, but Traefik may have been told to ignore services that are not enabled.
    fn keep_disabled(&mut self) {
        for (stack, file) in &mut self.draft.plan.files {
            for (key, service) in file["services"].as_object_mut().into_iter().flatten() {
                for labels in ["/labels", "/deploy/labels"] {
                    let Some(labels) = service.pointer_mut(labels).filter(|labels| labels.get(ENABLE_LABEL).is_none()) else { continue };
                    let has_labels = entries(labels).any(|(label, _)| label.starts_with("traefik."));
                    match (has_labels, self.requires_enable) {
                        (true, true) => labels[ENABLE_LABEL] = "false".into(),
                        (true, false) => {
                            self.draft.notes.push(format!("{stack}: {key} gets routes, although it has no label {ENABLE_LABEL}"))
                        }
                        (false, _) => {}
                    }
                }
            }
        }
    }

    pub(super) fn replace_traefik(&mut self, subject: &Subject<'_>) {
        let container = &subject.spec.task.container;
        let stores = settings(container)
            .filter(|(key, _)| key.to_ascii_lowercase().replace('_', ".").ends_with(".acme.storage"))
            .map(|(_, path)| path);
        // A configuration file may name the store instead, which is then in one of the mounts.
        let mounts = container.mounts.iter().filter(|mount| !cluster_types::host_use::is_docker_socket(&mount.target));
        let mounted = mounts.flat_map(|mount| [mount.target.clone(), format!("{}/{STORE_NAME}", mount.target)]);
        let mut paths = Vec::from_iter(stores.map(str::to_owned).chain(mounted.filter(|path| path.ends_with(STORE_NAME))));
        paths.sort();
        paths.dedup();
        self.draft.plan.certificates.extend(subject.source().map(|source| (source, paths)));
        let ports = subject.spec.ports.iter().filter(|port| ROUTE_PORTS.contains(&port.published));
        self.draft.plan.routed.extend(ports.map(|port| (port.published, port.protocol)));
        let is_off =
            |(key, value): (&str, &str)| key.to_ascii_lowercase().ends_with("exposedbydefault") && value.eq_ignore_ascii_case("false");
        self.requires_enable |= settings(container).any(is_off);
        let name = &subject.name;
        self.draft
            .notes
            .push(format!("{name}: routes take its place; its own labels, configuration files and other certificates are not converted"));
        for port in subject.spec.ports.iter().filter(|port| !ROUTE_PORTS.contains(&port.published)) {
            self.draft.notes.push(format!("{name}: its port {} closes, because routes use only the ports 80 and 443", port.published));
        }
    }

    pub(super) fn check_traefik(&mut self, is_replaced: bool) {
        if is_replaced {
            self.keep_disabled();
        }
        let has_traefik = self.group.iter().flat_map(|unit| unit.members.values()).any(is_traefik);
        let services = self.draft.plan.files.values().flat_map(|file| entries(&file["services"])).map(|(_, service)| service);
        let mut labels = services.flat_map(|service| entries(&service["labels"]).chain(entries(&service["deploy"]["labels"])));
        match (is_replaced, has_traefik, labels.any(|(key, _)| key.starts_with("traefik.http.routers."))) {
            (true, false, _) => self.draft.refusals.push("--replace-traefik was given, but no service runs Traefik".to_owned()),
            (true, true, false) => {
                self.draft.refusals.push("Traefik cannot be replaced, because no service has the labels of an HTTP router".to_owned())
            }
            (false, true, true) => {
                self.draft.notes.push("Traefik stays; to let the cluster's routes take its place, add --replace-traefik".to_owned())
            }
            _ => {}
        }
    }
}
