//! Maps the groups and the verified address of a person to a role.

use std::str::FromStr;

use cluster_client::Failure;
use cluster_types::AccessLevel;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::dashboard::error::denied;

/// Gives a role to some people.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Grant(People, AccessLevel);

#[derive(Debug, Clone, Serialize, Deserialize)]
enum People {
    Group(String),
    Email(String),
    Domain(String),
}

impl FromStr for Grant {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let help = "use group:NAME=ROLE, email:ADDRESS=ROLE or domain:DOMAIN=ROLE, with the role read, deploy or operator";
        let (people, role) = text.rsplit_once('=').ok_or(help)?;
        let people = match people.split_once(':').filter(|(_, name)| !name.is_empty()).ok_or(help)? {
            ("group", name) => People::Group(name.to_owned()),
            ("email", address) => People::Email(address.to_owned()),
            ("domain", domain) => People::Domain(domain.to_owned()),
            _ => return Err(help.to_owned()),
        };
        Ok(Self(people, role.parse().map_err(|_| help)?))
    }
}

fn verified_email(claims: &Value) -> Option<&str> {
    claims["email"].as_str().filter(|_| claims["email_verified"] == true || claims["email_verified"] == "true")
}

/// Returns the name and the highest role of the person whom these sets of claims describe.
pub(super) fn identify(grants: &[Grant], claims: &[Value]) -> Result<(String, AccessLevel), Failure> {
    let email = claims.iter().find_map(verified_email);
    let applies = |grant: &&Grant| match &grant.0 {
        People::Group(name) => claims.iter().filter_map(|claims| claims["groups"].as_array()).flatten().any(|group| group == name),
        People::Email(address) => email.is_some_and(|email| email.eq_ignore_ascii_case(address)),
        People::Domain(domain) => email.and_then(|email| email.rsplit_once('@')).is_some_and(|(_, own)| own.eq_ignore_ascii_case(domain)),
    };
    let name = email.or(claims.iter().find_map(|claims| claims["sub"].as_str())).unwrap_or_default();
    let role = grants.iter().filter(applies).map(|grant| grant.1).max();
    let refusal =
        || denied(format!("{name} has no role in this cluster")).fix("ask an operator to allow your group or your verified address");
    Ok((name.to_owned(), role.ok_or_else(refusal)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_groups_and_verified_addresses_give_a_role() {
        let grants = ["domain:a.test=read", "email:ci@a.test=deploy", "group:cn=ops=operator"].map(|text| text.parse().unwrap());
        for (email, is_verified, group, expected) in [
            ("CI@a.test", true, "other", Some(AccessLevel::Deploy)),
            ("ci@a.test", false, "cn=ops", Some(AccessLevel::Operator)),
            ("ci@a.test", false, "ops", None),
            ("x@a.test@evil-a.test", true, "", None),
        ] {
            let claims = json!({ "email": email, "email_verified": is_verified, "groups": [group] });
            assert_eq!(identify(&grants, &[claims]).ok().map(|(_, role)| role), expected, "{email}");
        }
    }
}
