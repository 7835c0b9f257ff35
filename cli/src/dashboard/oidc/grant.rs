//! Maps the groups and the verified address of a person to a role.

use std::str::FromStr;

use cluster_client::Failure;
use cluster_types::AccessLevel;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::dashboard::error::denied;

/// How much of the groups a refusal shows.
const MAX_GROUPS_CHARACTERS: usize = 300;
pub(super) const GOOGLE_ISSUER: &str = "accounts.google.com";
const GMAIL_DOMAINS: [&str; 2] = ["gmail.com", "googlemail.com"];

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

impl Grant {
    pub(super) fn is_for_group(&self) -> bool {
        matches!(self.0, People::Group(_))
    }
}

/// Microsoft Entra has no `email_verified`, but the optional claim `xms_edov`.
fn verified_email(claims: &Value) -> Option<&str> {
    let verified = claims.get("email_verified").unwrap_or(&claims["xms_edov"]);
    claims["email"].as_str().filter(|_| *verified == true || matches!(verified.as_str(), Some("true" | "1")))
}

/// Returns whether a claim lists a group. Some providers send a single group without a list.
fn has_group(claim: &Value, name: &str) -> bool {
    claim.as_array().map_or(claim == name, |groups| groups.iter().any(|group| group == name))
}

/// Returns whether the provider vouches that the person still belongs to `domain`. A personal Google
/// account keeps its verified address after the mailbox is gone, and only the claim `hd` tells it
/// from an account that the organization manages.
fn is_member(claims: &[Value], domain: &str) -> bool {
    !is_google(claims) || hosted_domain(claims).is_some_and(|hosted| hosted.eq_ignore_ascii_case(domain))
}

/// Returns whether the provider vouches that the person still owns an address in `domain`.
fn owns_mailbox(claims: &[Value], domain: &str) -> bool {
    !is_google(claims) || hosted_domain(claims).is_some() || GMAIL_DOMAINS.iter().any(|gmail| gmail.eq_ignore_ascii_case(domain))
}

fn is_google(claims: &[Value]) -> bool {
    claims.iter().filter_map(|claims| claims["iss"].as_str()).any(|issuer| issuer.trim_start_matches("https://") == GOOGLE_ISSUER)
}

fn hosted_domain(claims: &[Value]) -> Option<&str> {
    claims.iter().find_map(|claims| claims["hd"].as_str())
}

/// Returns the name and the highest role of the person whom these sets of claims describe.
pub(super) fn identify(grants: &[Grant], claims: &[Value], groups_claim: &str) -> Result<(String, AccessLevel), Failure> {
    let email = claims.iter().find_map(verified_email);
    let own_domain = email.and_then(|email| email.rsplit_once('@')).map_or("", |(_, domain)| domain);
    let applies = |grant: &&Grant| match &grant.0 {
        People::Group(name) => claims.iter().any(|claims| has_group(&claims[groups_claim], name)),
        People::Email(address) => email.is_some_and(|email| email.eq_ignore_ascii_case(address)) && owns_mailbox(claims, own_domain),
        People::Domain(domain) => own_domain.eq_ignore_ascii_case(domain) && is_member(claims, domain),
    };
    let text = |key: &str| claims.iter().find_map(|claims| claims[key].as_str());
    let name = email.or_else(|| ["preferred_username", "email", "sub"].into_iter().find_map(text)).unwrap_or_default();
    let role = grants.iter().filter(applies).map(|grant| grant.1).max();
    let refusal = || {
        let cause = match email {
            _ if grants.iter().all(Grant::is_for_group) => "",
            None => ", and the provider has sent no verified address",
            Some(_) if !owns_mailbox(claims, own_domain) => ", and this is a personal Google account, not one of a Workspace",
            Some(_) if !is_member(claims, own_domain) && hosted_domain(claims).is_some() => ", and the Workspace has another domain",
            Some(_) => "",
        };
        let has_too_many_groups =
            claims.iter().any(|claims| claims["_claim_names"].get(groups_claim).is_some() || claims["hasgroups"] == true);
        let groups = match claims.iter().find_map(|claims| claims.get(groups_claim)) {
            _ if !grants.iter().any(Grant::is_for_group) => String::new(),
            Some(groups) => format!(", and the claim `{groups_claim}` is {:.MAX_GROUPS_CHARACTERS$}", groups.to_string()),
            None if has_too_many_groups => ", and is in more groups than the provider lists in a token".to_owned(),
            None => format!(", and the claim `{groups_claim}` is missing"),
        };
        denied(format!("{name} has no role in this cluster{cause}{groups}"))
            .fix("ask an operator to allow your group or your verified address")
    };
    Ok((name.to_owned(), role.ok_or_else(refusal)?))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_personal_google_account_with_an_address_of_the_organization_has_no_role() {
        let grants = ["domain:a.test=read", "email:ci@a.test=deploy", "email:me@gmail.com=deploy"].map(|text| text.parse().unwrap());
        for (email, hosted, expected) in [
            ("bob@a.test", Some("a.test"), Some(AccessLevel::Read)),
            ("bob+left@a.test", None, None),
            ("bob@a.test", Some("other.test"), None),
            ("ci@a.test", Some("a.test"), Some(AccessLevel::Deploy)),
            ("ci@a.test", None, None),
            ("me@gmail.com", None, Some(AccessLevel::Deploy)),
        ] {
            let claims = json!({ "iss": "https://accounts.google.com", "email": email, "email_verified": true, "hd": hosted });
            assert_eq!(identify(&grants, &[claims], "groups").ok().map(|(_, role)| role), expected, "{email} in {hosted:?}");
        }
    }

    #[test]
    fn a_refusal_names_a_personal_account_and_an_overflow_of_groups() {
        let grants = ["domain:a.test=read", "group:ops=deploy"].map(|text| text.parse().unwrap());
        let claims = json!({ "iss": GOOGLE_ISSUER, "email": "bob@a.test", "email_verified": true, "_claim_names": { "groups": "src1" } });
        let what = identify(&grants, &[claims], "groups").unwrap_err().what.clone();
        assert!(what.contains("a personal Google account") && what.contains("in more groups than"), "{what}");
    }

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
            assert_eq!(identify(&grants, &[claims], "groups").ok().map(|(_, role)| role), expected, "{email}");
        }
    }

    #[test]
    fn the_claims_of_entra_and_auth0_give_a_role_and_a_readable_name() {
        let grants = ["domain:a.test=read", "group:ops=operator"].map(|text| text.parse().unwrap());
        let identify = |more: Value| {
            let mut claims = json!({ "sub": "x7Qz", "email": "ann@a.test", "groups": ["ops"] });
            claims.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
            identify(&grants, &[claims], "https://a.test/teams").map_err(|failure| failure.what.clone())
        };
        assert_eq!(identify(json!({ "xms_edov": true })), Ok(("ann@a.test".to_owned(), AccessLevel::Read)));
        for teams in [json!(["dev", "ops"]), json!("ops")] {
            assert_eq!(identify(json!({ "https://a.test/teams": teams })), Ok(("ann@a.test".to_owned(), AccessLevel::Operator)));
        }
        for claims in [json!({}), json!({ "xms_edov": false }), json!({ "xms_edov": true, "email_verified": false })] {
            assert_eq!(
                identify(claims).unwrap_err(),
                "ann@a.test has no role in this cluster, and the provider has sent no verified address, \
                 and the claim `https://a.test/teams` is missing"
            );
        }
    }
}
