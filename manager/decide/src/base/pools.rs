//! IP address allocation: picks a free address for a task or service, and claims a block for its
//! owner if necessary.
//!
//! The allocator lives for one pass. It loads a network on first use and tracks its own allocations
//! from then on. Addresses that are in use in the view stay in use until the next pass. Allocation
//! is atomic: a task gets an address in all of its networks or in none.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fmt;
use std::net::Ipv4Addr;
use std::ops::Range;
use std::sync::Arc;

use cluster_state::View;
use cluster_types::{BlockOwner, Change, Network, NetworkId, NetworkStep, TaskAddress, bug};

/// The threshold for switching from scans to an index. A network's blocks are scanned once for each
/// of the first few owners that are looked up. The next lookup indexes the blocks of all owners.
const MAX_SINGLE_OWNER_SCANS: usize = 4;

/// The address allocator of one pass. Holds the networks loaded so far and an ordered list of block
/// claims and releases, which must be applied before any change that uses those blocks.
#[derive(Default)]
pub(crate) struct Pools {
    networks: BTreeMap<NetworkId, Pool>,
    changes: Vec<Change>,
}

/// The reason why an address could not be allocated.
#[derive(Debug, Clone)]
pub(crate) enum AddressError {
    /// The network no longer exists.
    NetworkGone(NetworkId),
    /// All blocks are in use, and the requester's own blocks are full.
    Exhausted(Arc<Network>),
    /// The requested address is in use, or is in a block that a node uses for its tasks.
    Taken(Arc<Network>, Ipv4Addr),
}

/// The allocation state of one network.
struct Pool {
    network: Arc<Network>,
    /// The blocks that this pass claims or releases.
    changed: BTreeMap<u32, Option<BlockOwner>>,
    /// The sorted blocks of each owner looked up so far, or of all owners if `knows_all` is set.
    owned: BTreeMap<BlockOwner, Vec<u32>>,
    knows_all: bool,
    /// A bitmap of used addresses for each block loaded so far.
    used: BTreeMap<u32, u64>,
    /// A range that contains every unowned block.
    free: Range<u32>,
    /// Whether no more blocks are available. Cached for the rest of the pass.
    is_spent: bool,
}

/// A free address and its position in its block.
struct FreeAddress {
    address: TaskAddress,
    block: u32,
    bit: u64,
    /// Whether the block already belongs to the requester.
    is_claimed: bool,
}

impl Pools {
    /// Allocates an address in each network from the owner's blocks. `seed` determines where the
    /// search starts. Callers derive the seed from an ID, which makes it unlikely that a freed
    /// address is reused soon.
    pub(crate) fn take(
        &mut self,
        view: &View,
        networks: impl IntoIterator<Item = NetworkId>,
        owner: BlockOwner,
        seed: u128,
    ) -> Result<Vec<TaskAddress>, AddressError> {
        let mut choices: Vec<FreeAddress> = Vec::new();
        for network in networks {
            if choices.iter().all(|choice| choice.address.network != network) {
                choices.push(self.pool(view, network)?.choose(view, owner, seed)?);
            }
        }
        choices.iter().for_each(|choice| self.commit(choice, owner));
        Ok(choices.into_iter().map(|choice| choice.address).collect())
    }

    /// Allocates a specific address for a service.
    pub(crate) fn take_exactly(&mut self, view: &View, desired: TaskAddress) -> Result<TaskAddress, AddressError> {
        let pool = self.pool(view, desired.network)?;
        let choice =
            pool.choose_exact(view, desired.address).ok_or_else(|| AddressError::Taken(Arc::clone(&pool.network), desired.address))?;
        self.commit(&choice, BlockOwner::Services);
        Ok(choice.address)
    }

    /// Claims a block for an owner that has none.
    pub(crate) fn take_block(&mut self, view: &View, network: NetworkId, owner: BlockOwner) -> Result<(), AddressError> {
        self.take(view, [network], owner, 0).map(drop)
    }

    /// Returns the error that an allocation for this owner would fail with, without allocating.
    pub(crate) fn allocation_error(&mut self, view: &View, networks: &[NetworkId], owner: BlockOwner) -> Option<AddressError> {
        let choose = |network: &NetworkId| self.pool(view, *network)?.choose(view, owner, 0).map(drop);
        networks.iter().map(choose).find_map(Result::err)
    }

    /// Returns an error for the first network that does not exist.
    pub(crate) fn missing_network(view: &View, networks: &[NetworkId]) -> Option<AddressError> {
        networks.iter().find(|network| view.network(**network).is_none()).map(|network| AddressError::NetworkGone(*network))
    }

    /// Releases an unused block.
    pub(crate) fn release(&mut self, view: &View, network: NetworkId, block: u32) {
        if let Ok(pool) = self.pool(view, network) {
            pool.free(block);
            self.changes.push(Change::Network(network, NetworkStep::Release(block)));
        }
    }

    /// Removes and returns the block changes made so far.
    pub(crate) fn drain(&mut self) -> Vec<Change> {
        std::mem::take(&mut self.changes)
    }

    fn pool(&mut self, view: &View, id: NetworkId) -> Result<&mut Pool, AddressError> {
        match self.networks.entry(id) {
            Entry::Occupied(pool) => Ok(pool.into_mut()),
            Entry::Vacant(place) => Ok(place.insert(Pool::new(view.network(id).ok_or(AddressError::NetworkGone(id))?))),
        }
    }

    fn commit(&mut self, choice: &FreeAddress, owner: BlockOwner) {
        let (id, block) = (choice.address.network, choice.block);
        let Some(pool) = self.networks.get_mut(&id) else { return };
        if !choice.is_claimed {
            if pool.owner(block).is_some() {
                pool.free(block);
                self.changes.push(Change::Network(id, NetworkStep::Release(block)));
            }
            pool.claim(block, owner);
            self.changes.push(Change::Network(id, NetworkStep::Claim(block, owner)));
        }
        *pool.used.entry(block).or_default() |= choice.bit;
    }
}

impl Pool {
    fn new(network: &Arc<Network>) -> Self {
        let (changed, owned, used) = (BTreeMap::new(), BTreeMap::new(), BTreeMap::new());
        let free = 0..u32::try_from(network.block_count()).unwrap_or(u32::MAX);
        Self { network: Arc::clone(network), changed, owned, knows_all: false, used, free, is_spent: false }
    }

    fn owner(&self, block: u32) -> Option<BlockOwner> {
        self.changed.get(&block).copied().unwrap_or_else(|| self.network.blocks.get(&block).copied())
    }

    /// Returns all owned blocks, in no particular order.
    fn blocks(&self) -> impl Iterator<Item = (u32, BlockOwner)> {
        let kept = self.network.blocks.iter().filter(|(block, _)| !self.changed.contains_key(block)).map(|(block, owner)| (*block, *owner));
        kept.chain(self.changed.iter().filter_map(|(block, owner)| Some((*block, (*owner)?))))
    }

    /// Returns an owner's blocks, sorted. The first few lookups scan for one owner each; after
    /// that, one scan indexes all owners.
    fn owned(&mut self, owner: BlockOwner) -> &mut Vec<u32> {
        if !self.knows_all && !self.owned.contains_key(&owner) {
            self.knows_all = self.owned.len() >= MAX_SINGLE_OWNER_SCANS;
            let mut found: BTreeMap<BlockOwner, Vec<u32>> = BTreeMap::new();
            for (block, has) in self.blocks().filter(|(_, has)| self.knows_all || *has == owner) {
                found.entry(has).or_default().push(block);
            }
            found.values_mut().for_each(|blocks| blocks.sort_unstable());
            self.owned.extend(found);
        }
        self.owned.entry(owner).or_default()
    }

    /// Finds a free address in one of the owner's blocks, or in a block that the owner must claim.
    fn choose(&mut self, view: &View, owner: BlockOwner, seed: u128) -> Result<FreeAddress, AddressError> {
        let own = self.owned(owner).len();
        let start = start_index(seed >> 64, own);
        for turn in 0..own {
            let block = self.owned(owner)[(start + turn) % own];
            if let Some(choice) = self.free_address(view, block, seed, true) {
                return Ok(choice);
            }
        }
        let block = self.spare_block(view, owner);
        let choice = block.and_then(|block| self.free_address(view, block, seed, false));
        choice.ok_or_else(|| AddressError::Exhausted(Arc::clone(&self.network)))
    }

    /// Returns the address that a service requested, if it is free and no other owner uses its
    /// block.
    fn choose_exact(&mut self, view: &View, address: Ipv4Addr) -> Option<FreeAddress> {
        let number = self.network.block_of(address)?;
        let bit = 1 << self.network.block(number)?.index(address)?;
        let (used, is_claimed) = (self.used(view, number), self.owner(number) == Some(BlockOwner::Services));
        let is_free = if is_claimed { used & bit == 0 } else { used == 0 && !self.owner(number).is_some_and(BlockOwner::is_leased) };
        is_free.then_some(FreeAddress { address: TaskAddress { network: self.network.id, address }, block: number, bit, is_claimed })
    }

    fn free_address(&mut self, view: &View, number: u32, seed: u128, is_claimed: bool) -> Option<FreeAddress> {
        let block = self.network.block(number)?;
        let (used, size) = (self.used(view, number), block.size());
        let start = start_index(seed, usize::try_from(size).unwrap_or(1)) as u64;
        let index = (0..size).map(|turn| (start + turn) % size).find(|index| used & (1 << index) == 0)?;
        let address = TaskAddress { network: self.network.id, address: block.address(index)? };
        Some(FreeAddress { address, block: number, bit: 1 << index, is_claimed })
    }

    /// Returns the bitmap of a block's used addresses. A block has at most 64 addresses.
    fn used(&mut self, view: &View, number: u32) -> u64 {
        if let Some(used) = self.used.get(&number) {
            return *used;
        }
        let Some(block) = self.network.block(number) else { return u64::MAX };
        let indexes = view.addresses_within(block).filter_map(|(address, _)| block.index(address));
        let used = if bug!(AddressTwice) { 0 } else { indexes.fold(0, |used, index| used | (1 << index)) };
        self.used.insert(number, used);
        used
    }

    /// Finds an unowned block, or else an unused block to reclaim: first from a removed node, then
    /// from an owner with other blocks, then from any owner. Leased blocks are never reclaimed,
    /// because the managers cannot tell whether they are in use.
    fn spare_block(&mut self, view: &View, requester: BlockOwner) -> Option<u32> {
        if let Some(block) = self.unowned(requester) {
            return Some(block);
        }
        if self.is_spent {
            return None;
        }
        let mut owned: Vec<(u32, BlockOwner)> = self.blocks().filter(|(_, owner)| *owner != requester && !owner.is_leased()).collect();
        owned.retain(|(block, _)| self.used(view, *block) == 0);
        let idle = owned.into_iter().min_by_key(|(block, owner)| (self.reclaim_cost(view, *owner), *block));
        self.is_spent = idle.is_none();
        idle.map(|(block, _)| block)
    }

    /// Finds an unowned block. If the user chose the subnet, nodes get blocks from its end, because
    /// users tend to pick low addresses for their services.
    fn unowned(&mut self, requester: BlockOwner) -> Option<u32> {
        while !self.free.is_empty() && self.owner(self.free.start).is_some() {
            self.free.start += 1;
        }
        while !self.free.is_empty() && self.owner(self.free.end - 1).is_some() {
            self.free.end -= 1;
        }
        let is_from_end = requester != BlockOwner::Services && self.network.spec.subnet.is_some();
        (!self.free.is_empty()).then_some(if is_from_end { self.free.end.saturating_sub(1) } else { self.free.start })
    }

    /// Ranks how much it costs an owner to lose an unused block: 0 for a removed node, 1 for an
    /// owner with other blocks, and 2 for an owner's only block.
    fn reclaim_cost(&mut self, view: &View, owner: BlockOwner) -> u8 {
        let is_gone = matches!(owner, BlockOwner::Node(node) if view.node(node).is_none());
        if is_gone { 0 } else { 2 - u8::from(self.owned(owner).len() > 1) }
    }

    fn claim(&mut self, block: u32, owner: BlockOwner) {
        let owned = self.owned(owner);
        owned.insert(owned.partition_point(|other| *other < block), block);
        self.changed.insert(block, Some(owner));
    }

    fn free(&mut self, block: u32) {
        if let Some(owner) = self.owner(block) {
            self.owned(owner).retain(|owned| *owned != block);
            self.changed.insert(block, None);
        }
        self.free = if self.free.is_empty() { block..block + 1 } else { self.free.start.min(block)..self.free.end.max(block + 1) };
        self.is_spent = false;
    }
}

/// Returns the index below `count` at which a search starts.
fn start_index(seed: u128, count: usize) -> usize {
    usize::try_from(seed % u128::try_from(count.max(1)).unwrap_or(1)).unwrap_or(0)
}

impl fmt::Display for AddressError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NetworkGone(network) => write!(f, "network {network} no longer exists"),
            Self::Taken(network, address) => {
                write!(f, "address {address} in network {} is already in use or reserved for a node's tasks", network.spec.name)
            }
            Self::Exhausted(network) => {
                let (name, subnet, blocks) = (&network.spec.name, network.subnet, network.block_count());
                let size = subnet.size() / blocks.max(1);
                write!(f, "network {name} ({subnet}) has no free address: all {blocks} blocks of {size} addresses are in use")
            }
        }
    }
}
