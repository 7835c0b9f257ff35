//! The compact encoding of the address blocks that peers have gained.

use cluster_types::{AddedBlock, NodeId, Subnet};

use super::FieldError;
use crate::pb;

impl pb::AddedBlocks {
    pub(crate) fn pack(blocks: &[AddedBlock]) -> Self {
        Self {
            nodes: blocks.iter().flat_map(|added| added.node.bits().to_be_bytes()).collect(),
            addresses: blocks.iter().map(|added| added.block.base().into()).collect(),
            prefix_lengths: blocks.iter().map(|added| added.block.prefix()).collect(),
        }
    }

    pub(super) fn unpack(self) -> Result<Vec<AddedBlock>, FieldError> {
        let (nodes, rest) = self.nodes.as_chunks();
        if !rest.is_empty() || self.addresses.len() != nodes.len() || self.prefix_lengths.len() != nodes.len() {
            return Err(FieldError::new("added_blocks", "has lists of different lengths"));
        }
        let mut blocks = Vec::with_capacity(nodes.len());
        for ((node, address), length) in nodes.iter().zip(self.addresses).zip(self.prefix_lengths) {
            let block = Subnet::containing(address.into(), length)
                .ok_or_else(|| FieldError::new("added_blocks", "has a prefix length above 32"))?;
            blocks.push(AddedBlock { node: NodeId::from_bits(u128::from_be_bytes(*node)), block });
        }
        Ok(blocks)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn blocks_survive_packing_and_inconsistent_lists_are_rejected() {
        let blocks = [(1, "10.1.0.64/26"), (u128::MAX - 1, "10.2.0.0/24")]
            .map(|(node, block)| AddedBlock { node: NodeId::from_bits(node), block: block.parse().unwrap() });
        let packed = pb::AddedBlocks::pack(&blocks);
        assert_eq!(packed.clone().unpack().unwrap(), blocks);
        assert!(pb::AddedBlocks { nodes: vec![0; 33], ..packed.clone() }.unpack().is_err());
        assert!(pb::AddedBlocks { addresses: vec![0], ..packed.clone() }.unpack().is_err());
        assert!(pb::AddedBlocks { prefix_lengths: vec![24, 33], ..packed }.unpack().is_err());
    }
}
