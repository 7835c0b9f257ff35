//! The compact form of the blocks that peers have gained. Blocks are allocated in order, so most take only the one or
//! two bytes of their owner's number.

use cluster_types::{AddedBlock, Subnet};

use crate::{FieldError, pb};

impl pb::BlockRuns {
    /// Packs blocks that are sorted by address.
    pub(crate) fn pack(blocks: &[AddedBlock]) -> Self {
        let run = |run: &[AddedBlock]| pb::BlockRun {
            address: run[0].block.base().into(),
            prefix_length: run[0].block.prefix().into(),
            owners: run.iter().map(|added| added.peer.into()).collect(),
        };
        Self { runs: blocks.chunk_by(|one, next| following(one.block) == Some(next.block)).map(run).collect() }
    }

    pub(super) fn unpack(self) -> Result<Vec<AddedBlock>, FieldError> {
        let mut blocks = Vec::new();
        for run in self.runs {
            let mut next = u8::try_from(run.prefix_length).ok().and_then(|length| Subnet::containing(run.address.into(), length));
            for owner in run.owners {
                let block = next.ok_or_else(|| FieldError::new("block_runs", "has a block that is not a valid subnet"))?;
                let peer = owner.try_into().map_err(|_| FieldError::new("block_runs", "has an invalid node number"))?;
                blocks.push(AddedBlock { peer, block });
                next = following(block);
            }
        }
        Ok(blocks)
    }
}

fn following(block: Subnet) -> Option<Subnet> {
    Subnet::containing(block.range().end().to_bits().checked_add(1)?.into(), block.prefix())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn adjacent_blocks_share_a_run_and_invalid_runs_are_rejected() {
        let blocks = [(7, "10.1.0.0/26"), (u16::MAX, "10.1.0.64/26"), (2, "10.1.0.128/25"), (3, "10.2.0.0/25")]
            .map(|(peer, block)| AddedBlock { peer, block: block.parse().unwrap() });
        let packed = pb::BlockRuns::pack(&blocks);
        assert_eq!((packed.runs.len(), packed.unpack().unwrap()), (3, blocks.to_vec()));
        for (address, prefix_length, owners) in [(0, 33, vec![1]), (u32::MAX, 24, vec![1, 2]), (0, 24, vec![1 << 16])] {
            assert!(pb::BlockRuns { runs: vec![pb::BlockRun { address, prefix_length, owners }] }.unpack().is_err());
        }
    }
}
