//! HTTP basic authentication against entries in `htpasswd` format.
//!
//! Password hashes are deliberately slow. The digest of verified credentials is therefore cached,
//! and only one password is hashed at a time, on a blocking thread. An attacker who guesses
//! passwords uses at most one CPU and does not delay authenticated users.

use std::collections::HashMap;

use aws_lc_rs::constant_time::verify_slices_are_equal;
use aws_lc_rs::digest::{Digest, SHA1_FOR_LEGACY_USE_ONLY, SHA256, digest};
use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use http::{HeaderMap, header};
use md5::{Digest as _, Md5};
use parking_lot::Mutex;
use tokio::sync::Semaphore;

/// The maximum length of the username and password together. It is limited because the older hash
/// algorithms get slower with each byte.
const MAX_CREDENTIALS_BYTES: usize = 512;
static HASH_PERMIT: Semaphore = Semaphore::const_new(1);

/// Each user's password hash and the digest of the last verified credentials, by username.
pub(crate) struct BasicAuthUsers(HashMap<String, (String, Mutex<Option<Digest>>)>);

impl BasicAuthUsers {
    pub(super) fn of(lines: &[String]) -> Self {
        Self(
            lines
                .iter()
                .filter_map(|line| line.split_once(':'))
                .map(|(name, hash)| (name.into(), (hash.into(), Mutex::default())))
                .collect(),
        )
    }

    pub(super) async fn authenticate(&self, headers: &HeaderMap) -> Option<()> {
        let (scheme, said) = headers.get(header::AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
        let said = BASE64_STANDARD
            .decode(said.trim())
            .ok()
            .filter(|said| scheme.eq_ignore_ascii_case("basic") && said.len() <= MAX_CREDENTIALS_BYTES)?;
        let (sum, (name, password)) = (digest(&SHA256, &said), str::from_utf8(&said).ok()?.split_once(':')?);
        let user = self.0.get(name);
        let is_in = || user.and_then(|(_, known)| *known.lock()).is_some_and(|known| constant_time_eq(known.as_ref(), sum.as_ref()));
        if is_in() {
            return Some(());
        }
        let turn = HASH_PERMIT.acquire().await.ok()?;
        // For an unknown username, check the password against another user's hash, so that the
        // response time does not reveal which users exist.
        let (hash, password) = (user.or(self.0.values().next())?.0.clone(), password.to_owned());
        let is_right = is_in() || cluster_async::spawn_blocking(move || (verify(password.as_bytes(), &hash), turn).0).await.ok()?;
        user.filter(|_| is_right).map(|(_, known)| *known.lock() = Some(sum))
    }
}

fn constant_time_eq(one: &[u8], other: &[u8]) -> bool {
    verify_slices_are_equal(one, other).is_ok()
}

fn verify(password: &[u8], hash: &str) -> bool {
    match (hash.strip_prefix("{SHA}"), &hash.split('$').collect::<Vec<_>>()[..]) {
        (Some(sum), _) => constant_time_eq(BASE64_STANDARD.encode(digest(&SHA1_FOR_LEGACY_USE_ONLY, password)).as_bytes(), sum.as_bytes()),
        (None, ["", kind @ ("apr1" | "1"), salt, sum]) => constant_time_eq(&md5_crypt(password, kind, salt.as_bytes()), sum.as_bytes()),
        (None, _) => bcrypt::verify(password, hash).unwrap_or_default(),
    }
}

/// Computes an MD5-crypt hash, which is the default of `htpasswd`.
fn md5_crypt(password: &[u8], kind: &str, salt: &[u8]) -> Vec<u8> {
    const DIGITS: &[u8] = b"./0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz";
    const ORDER: [&[usize]; 6] = [&[0, 6, 12], &[1, 7, 13], &[2, 8, 14], &[3, 9, 15], &[4, 10, 5], &[11]];
    let mut first = [password, b"$", kind.as_bytes(), b"$", salt].concat();
    first.extend(Md5::digest([password, salt, password].concat()).iter().cycle().take(password.len()));
    let bits = std::iter::successors(Some(password.len()), |bits| Some(bits / 2)).take_while(|bits| *bits > 0);
    first.extend(bits.map(|bits| if bits % 2 == 1 { 0 } else { password[0] }));
    let sum = (0..1_000).fold(Md5::digest(first), |sum, round| {
        let (front, back) = if round % 2 == 1 { (password, &sum[..]) } else { (&sum[..], password) };
        Md5::digest([front, if round % 3 == 0 { b"" } else { salt }, if round % 7 == 0 { b"" } else { password }, back].concat())
    });
    let digits = |places: &[usize]| {
        let number = places.iter().fold(0, |number, place| number << 8 | usize::from(sum[*place]));
        (0..=places.len()).map(move |digit| DIGITS[number >> (6 * digit) & 63])
    };
    ORDER.into_iter().flat_map(digits).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The hashes were generated with openssl and the C library.
    #[test]
    fn all_htpasswd_hash_formats_are_supported() {
        for hash in [
            "$apr1$m2JMsSAy$YrUphhGo03VnYSjdhH0cw.",
            "$1$GIKBDTl5$VUuA10Cs7duhd7uMGIYNN/",
            "$2y$04$abcdefghijklmnopqrstuuMldIk045H4ieKKa9LMRaElqnj44U.sq",
            "{SHA}zNktil/Z2OZYj1TuhevHHchq4k8=",
        ] {
            assert!(verify(b"a password of some length", hash) && !verify(b"", hash), "{hash}");
        }
    }
}
