//! Detects Traefik v1 labels, and suggests the equivalent v2 labels.

use super::label_set::{LabelSet, list};
use crate::validate::Problem;

/// Returns a problem if a service has only v1 rules. If it has both versions, the newer labels are
/// used.
pub(super) fn check(label_set: &LabelSet, service: &str) -> Option<Problem> {
    let keys = label_set.unread("");
    let key = keys.iter().find(|key| key.ends_with(".frontend.rule")).filter(|_| label_set.names("http.routers").is_empty())?;
    let segment = key.strip_prefix("traefik.")?.strip_suffix("frontend.rule")?;
    let rule = convert_rule(label_set.get(&format!("{segment}frontend.rule"))?);
    let port = label_set
        .get(&format!("{segment}port"))
        .map(|port| format!(" and traefik.http.services.{service}.loadbalancer.server.port={port}"));
    let others = Some(label_set.unread("").join(", ")).filter(|others| !others.is_empty());
    let others = others.map(|others| format!("; these labels must be converted too: {others}")).unwrap_or_default();
    let reason = format!(
        "no route is created from this Traefik v1 label: use traefik.http.routers.{service}.rule={rule}{}{others}",
        port.unwrap_or_default()
    );
    Some(Problem { field: key.clone(), reason })
}

/// Converts a v1 rule such as `Host:a,b;PathPrefix:/c`.
fn convert_rule(old: &str) -> String {
    let part = |part: &str| {
        let (name, values) = part.split_once(':')?;
        let name = name.trim().trim_end_matches("Strip");
        let each: Vec<String> = list(values).iter().map(|value| format!("{name}(`{value}`)")).collect();
        Some(if each.len() > 1 { format!("({})", each.join(" || ")) } else { each.concat() })
    };
    old.split(';').filter_map(part).collect::<Vec<_>>().join(" && ")
}
