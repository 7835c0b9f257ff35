//! Labels of Traefik's first version. They are refused, with the lines that say the same today.

use super::sheet::{Sheet, list};
use crate::validate::Problem;

/// Files that have the lines of both versions go by the new ones.
pub(super) fn refusal(sheet: &Sheet, service: &str) -> Option<Problem> {
    let keys = sheet.unread("");
    let key = keys.iter().find(|key| key.ends_with(".frontend.rule")).filter(|_| sheet.names("http.routers").is_empty())?;
    let segment = key.strip_prefix("traefik.")?.strip_suffix("frontend.rule")?;
    let rule = rule(sheet.get(&format!("{segment}frontend.rule"))?);
    let port =
        sheet.get(&format!("{segment}port")).map(|port| format!(" and traefik.http.services.{service}.loadbalancer.server.port={port}"));
    let others = Some(sheet.unread("").join(", ")).filter(|others| !others.is_empty());
    let others = others.map(|others| format!("; these need their new form too: {others}")).unwrap_or_default();
    let reason = format!("is of Traefik 1: write traefik.http.routers.{service}.rule={rule}{}{others}", port.unwrap_or_default());
    Some(Problem { field: format!("labels[{key}]"), reason })
}

/// From `Host:a,b;PathPrefix:/c`.
fn rule(old: &str) -> String {
    let part = |part: &str| {
        let (name, values) = part.split_once(':')?;
        let name = name.trim().trim_end_matches("Strip");
        let each: Vec<String> = list(values).iter().map(|value| format!("{name}(`{value}`)")).collect();
        Some(if each.len() > 1 { format!("({})", each.join(" || ")) } else { each.concat() })
    };
    old.split(';').filter_map(part).collect::<Vec<_>>().join(" && ")
}
