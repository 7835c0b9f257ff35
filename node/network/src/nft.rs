//! Runs `nft` to replace a whole table in one transaction and to list a table. Incremental changes
//! use netlink directly (`rules/batch.rs`), because starting `nft` costs more than the change
//! itself.

use std::process::{Output, Stdio};

use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use crate::NetworkError;

/// Applies a document atomically.
///
/// # Errors
/// Fails if `nft` is missing or rejects the document.
pub(crate) async fn apply(document: &str) -> Result<(), NetworkError> {
    check_status(run(&["-f", "-"], document).await?)
}

fn check_status(output: Output) -> Result<(), NetworkError> {
    if output.status.success() { Ok(()) } else { Err(NetworkError::Rules(String::from_utf8_lossy(&output.stderr).trim().to_owned())) }
}

/// Checks a document without applying it.
///
/// # Errors
/// Fails if `nft` is missing or rejects the document.
pub(crate) async fn check(document: &str) -> Result<(), NetworkError> {
    check_status(run(&["-c", "-f", "-"], document).await?)
}

/// Lists a table in a form that does not depend on creation order. Returns `None` if the table does
/// not exist.
///
/// # Errors
/// Fails if `nft` cannot be run.
pub(crate) async fn list(table: &str) -> Result<Option<String>, NetworkError> {
    list_in("ip", table).await
}

/// Like [`list`], for a table of any family.
pub(crate) async fn list_in(family: &str, table: &str) -> Result<Option<String>, NetworkError> {
    let output = run(&["--stateless", "list", "table", family, table], "").await?;
    Ok(output.status.success().then(|| normalize_listing(&String::from_utf8_lossy(&output.stdout))))
}

async fn run(arguments: &[&str], input: &str) -> Result<Output, NetworkError> {
    let mut child = Command::new("nft")
        .args(arguments)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| NetworkError::Rules(format!("cannot run nft ({error}); install the nftables package")))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A broken pipe means that nft exited early. Its error message is collected below.
        let _ = stdin.write_all(input.as_bytes()).await;
    }
    child.wait_with_output().await.map_err(|error| NetworkError::Rules(error.to_string()))
}

/// Sorts the sets and chains of a listing, and the elements of each set.
fn normalize_listing(listing: &str) -> String {
    let mut blocks: Vec<String> = listing.split("\n\t}\n").map(|block| sort_elements(block.trim_start())).collect();
    blocks.sort_unstable();
    blocks.join("\n\t}\n")
}

fn sort_elements(block: &str) -> String {
    const BEGIN: &str = "elements = {";
    let parts = block.split_once(BEGIN).and_then(|(head, rest)| Some((head, rest.split_once('}')?)));
    let Some((head, (elements, tail))) = parts else { return block.to_owned() };
    let mut elements: Vec<&str> = elements.split(',').map(str::trim).collect();
    elements.sort_unstable();
    format!("{head}{BEGIN} {} }}{tail}", elements.join(", "))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn normalized_listings_do_not_depend_on_creation_order() {
        let (set, chain) = ("\tset a {\n\t\telements = { 1,\n\t\t\t     2 }\n\t}\n", "\tchain b {\n\t\tdrop\n\t}\n");
        let turned = "\tset a {\n\t\telements = { 2, 1 }\n\t}\n";
        let listing = |one: &str, other: &str| normalize_listing(&format!("table ip t {{\n\tset z {{\n\t}}\n{one}{other}}}\n"));
        assert_eq!(listing(set, chain), listing(chain, turned));
        assert_ne!(listing(set, chain), listing(chain, "\tset a {\n\t\telements = { 1 }\n\t}\n"));
    }
}
