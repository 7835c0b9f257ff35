//! Writes the nftables table and detects external changes to it.
//!
//! The kernel counts nftables transactions in a generation number. When that number shows a
//! transaction by another program, we list the table and compare it with a reference listing.
//! Listing thousands of services is slow, so the reference listing is taken only after the rules
//! have been unchanged for a while, and without blocking other work.

use std::hash::{DefaultHasher, Hash as _, Hasher as _};
use std::sync::atomic::Ordering;
use std::time::Duration;

use tokio::time::Instant;

use super::*;
use crate::rules::RulesetStep;
use crate::rules::batch::batch;

/// How long the rules must be unchanged before the reference listing is taken.
const LISTING_DELAY: Duration = Duration::from_secs(10);

/// Identifies the last known correct state of the table.
#[derive(Debug, Default)]
pub(super) struct TableFingerprint {
    /// The nftables generation at which the table was correct.
    generation: Option<u32>,
    /// The time at which the table was written.
    written: Option<Instant>,
    /// The digest of the reference listing, once it has been taken.
    listing: Option<u64>,
}

impl HostNetwork {
    /// Replaces the whole table using `nft`.
    pub(super) async fn replace_table(&self, rules: &Ruleset) -> Result<TableFingerprint, NetworkError> {
        let netfilter = self.shared.rules.lock().await;
        let before = netfilter.generation()?;
        nft::apply(&rules.document()).await?;
        self.shared.transactions.fetch_add(1, Ordering::Relaxed);
        Ok(TableFingerprint::written(Some(before), netfilter.generation()?))
    }

    /// Applies a document for another table of ours, so that it does not count as a foreign transaction.
    pub(super) async fn apply_other_table(&self, state: &mut State, document: &str) -> Result<(), NetworkError> {
        let netfilter = self.shared.rules.lock().await;
        nft::apply(document).await?;
        self.shared.transactions.fetch_add(1, Ordering::Relaxed);
        state.guard.generation = TableFingerprint::written(state.guard.generation, netfilter.generation()?).generation;
        Ok(())
    }

    /// Applies incremental changes to the table. It uses a blocking thread, because the kernel runs
    /// one transaction at a time and a large one is slow.
    pub(super) async fn write_steps(&self, steps: Vec<RulesetStep>, guard: &TableFingerprint) -> Result<TableFingerprint, NetworkError> {
        let (netfilter, table) = (Arc::clone(&self.shared.rules).lock_owned().await, self.shared.places.table.clone());
        let (known, shared) = (guard.generation, Arc::clone(&self.shared));
        let write = move || {
            let batch = batch(&table, &steps);
            netfilter.commit(&batch)?;
            shared.transactions.fetch_add(1, Ordering::Relaxed);
            // An incremental change does not undo earlier external changes. Start from the last
            // generation known to be correct, so that the drift check still detects them.
            Ok(TableFingerprint::written(known, netfilter.generation()?))
        };
        cluster_async::spawn_blocking(write).await.map_err(NetworkError::kernel("updating the nftables rules"))?
    }

    /// Rewrites the rules if they may have changed. Returns whether they had drifted.
    pub(super) async fn repair_rules(&self, state: &mut State) -> Result<bool, NetworkError> {
        if !state.rules.is_written() {
            self.write_rules(state).await?;
            return Ok(false);
        }
        let now = self.shared.rules.lock().await.generation()?;
        if state.guard.generation == Some(now) {
            return Ok(false);
        }
        let had_drifted = self.repair_ipv6_rules(state).await?;
        let found = self.listing_digest().await?;
        if found.is_some() && found == state.guard.listing {
            state.guard.generation = Some(now);
            return Ok(had_drifted);
        }
        let mut guard = self.replace_table(state.rules.rules()).await?;
        guard.listing = self.listing_digest().await?;
        let wrong = guard.listing != found;
        state.guard = guard;
        Ok(wrong || had_drifted)
    }

    /// Takes the reference listing once the rules have been unchanged long enough. The state is not
    /// locked during the listing.
    pub(super) async fn record_rules_digest(&self) -> Result<(), NetworkError> {
        let Some(generation) = self.shared.state.lock().await.guard.generation_to_list() else { return Ok(()) };
        let listing = self.listing_digest().await?;
        let mut state = self.shared.state.lock().await;
        if state.guard.generation == Some(generation) && self.shared.rules.lock().await.generation()? == generation {
            state.guard.listing = listing;
        }
        Ok(())
    }

    async fn listing_digest(&self) -> Result<Option<u64>, NetworkError> {
        let digest = |text: String| {
            let mut hasher = DefaultHasher::new();
            text.hash(&mut hasher);
            hasher.finish()
        };
        Ok(nft::list(&self.shared.places.table).await?.map(digest))
    }
}

impl TableFingerprint {
    /// Returns the fingerprint of rules that were just written, given the generations before and
    /// after the write.
    fn written(before: Option<u32>, after: u32) -> Self {
        // A difference of exactly one means that there was no foreign transaction.
        let generation = Some(after).filter(|after| before == Some(after.wrapping_sub(1)));
        Self { generation, written: Some(Instant::now()), listing: None }
    }

    /// Returns the generation of the rules if their reference listing is due.
    fn generation_to_list(&self) -> Option<u32> {
        let rested = self.written.is_some_and(|written| written.elapsed() >= LISTING_DELAY);
        self.generation.filter(|_| rested && self.listing.is_none())
    }
}
