//! Checks the invariants that must hold in every state. Tests and the simulator run the check after
//! each entry, and [`State::decode`] runs it on every decoded snapshot. It scans the entire state.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster_types::{BlockOwner, DesiredState, Object, PublishedPort, Task, TaskState, limits};

use crate::State;
use crate::addresses::{self, Addresses};
use crate::generic::{self, GenericResources};
use crate::image_locality::ImageLocality;
use crate::index::{ByName, Unique};
use crate::node_usage::UsageIndex;
use crate::record::Record;
use crate::revisions::{RevisionKey, Revisions};
use crate::table::Table;

impl State {
    /// Returns a description of every violated invariant. The list is empty if the state is
    /// consistent.
    #[must_use]
    pub fn check(&self) -> Vec<String> {
        let mut problems = Vec::new();
        self.check_table(&self.clusters, &mut problems);
        self.check_table(&self.nodes, &mut problems);
        self.check_table(&self.services, &mut problems);
        self.check_table(&self.tasks, &mut problems);
        self.check_table(&self.networks, &mut problems);
        self.check_table(&self.named, &mut problems);
        check_names(&self.networks, &mut problems);
        check_names(&self.named, &mut problems);
        if self.clusters.len() > 1 {
            problems.push(format!("there are {} clusters", self.clusters.len()));
        }
        self.check_services(&mut problems);
        self.check_keys(&mut problems);
        self.tasks.rows().for_each(|task| self.check_task(task, &mut problems));
        self.check_revisions(&mut problems);
        self.check_loads(&mut problems);
        self.check_values(&mut problems);
        self.check_volumes(&mut problems);
        self.check_networks(&mut problems);
        self.check_addresses(&mut problems);
        self.check_block_leases(&mut problems);
        self.check_generics(&mut problems);
        if !self.requests.is_consistent() {
            problems.push("the request deduplication cache is inconsistent or exceeds its limit".to_owned());
        }
        if !self.departed.is_consistent() {
            problems.push("the list of removed nodes is inconsistent".to_owned());
        }
        problems
    }

    fn check_table<R: Record>(&self, table: &Table<R>, problems: &mut Vec<String>) {
        if table.rebuilt_index() != *table.index() {
            problems.push(format!("an index does not match its rows: {:?}", table.index()));
        }
        let newer = table.rows().filter(|row| row.meta().version > self.index);
        problems.extend(newer.map(|row| format!("{} is newer than the state", R::key(row.id()))));
    }

    fn check_services(&self, problems: &mut Vec<String>) {
        for service in self.services.rows() {
            let (id, name) = (service.id, &service.spec.name);
            if self.services.index().get(name) != Some(id) {
                problems.push(format!("service {id}: another service is also named `{name}`"));
            }
            if self.revisions.get(id, service.spec_version) != Some(&service.spec) {
                problems.push(format!("service {id}: its spec does not match stored spec version {}", service.spec_version.0));
            }
            if service.spec_version > service.meta.version {
                problems.push(format!("service {id}: its spec version is newer than its object version"));
            }
            let numbers = service.history.iter().map(|revision| (revision.number, revision.spec_version));
            if !numbers.is_sorted_by(|one, other| one.0 < other.0 && one.1 < other.1) || service.history.len() > limits::REVISION_HISTORY {
                problems.push(format!("service {id}: its history is out of order or too long"));
            }
            if service.history.last().map(|revision| revision.spec_version) != Some(service.spec_version) {
                problems.push(format!("service {id}: its history does not end with its spec {}", service.spec_version.0));
            }
            let gone = service.history.iter().find(|revision| self.revisions.get(id, revision.spec_version).is_none());
            problems.extend(gone.map(|revision| format!("service {id}: the spec of revision {} is missing", revision.number)));
        }
    }

    /// Checks that node numbers and ingress ports are unique and indexed under their owners.
    fn check_keys(&self, problems: &mut Vec<String>) {
        for node in self.nodes.rows() {
            if node.number.is_some_and(|number| number == 0 || self.nodes.index().numbered(number) != Some(node.id)) {
                problems.push(format!("node {}: its number is 0 or is also used by another node", node.id));
            }
        }
        for service in self.services.rows() {
            let shared = |port: &&PublishedPort| self.services.index().publishing(port.published, port.protocol) != Some(service.id);
            let shared = service.endpoint.ports.iter().find(shared);
            problems
                .extend(shared.map(|port| format!("service {}: port {} is also published by another service", service.id, port.published)));
        }
    }

    fn check_task(&self, task: &Task, problems: &mut Vec<String>) {
        let (id, state) = (task.id, task.status.state);
        if self.revisions.get(task.service, task.spec_version).is_none() {
            problems.push(format!("task {id}: the spec it was created from is missing"));
        }
        if state >= TaskState::Assigned && task.node.is_none() {
            problems.push(format!("task {id}: it is {state} but has no node"));
        }
        if task.not_before.is_some() && task.desired != DesiredState::Ready {
            problems.push(format!("task {id}: it has an earliest start time, but its desired state is {}", task.desired));
        }
    }

    fn check_loads(&self, problems: &mut Vec<String>) {
        let mut counted = UsageIndex::default();
        self.tasks.rows().for_each(|task| counted.restore(task, &self.revisions));
        if counted != self.loads {
            problems.push(format!("the node usage index does not match the tasks: found {:?}, expected {counted:?}", self.loads));
        }
        let mut known = ImageLocality::default();
        self.tasks.rows().for_each(|task| known.add(task, &self.revisions));
        if known != self.stock {
            problems.push(format!("the image locality index does not match the tasks: found {:?}, expected {known:?}", self.stock));
        }
    }

    /// Checks that subnets do not overlap and that allocated blocks exist. A removed node keeps its
    /// blocks until its tasks are abandoned, so block owners are not checked.
    fn check_networks(&self, problems: &mut Vec<String>) {
        let networks: Vec<_> = self.networks.rows().collect();
        for (place, network) in networks.iter().enumerate() {
            let id = network.id;
            let shared = networks[place + 1..].iter().find(|other| other.subnet.overlaps(network.subnet));
            problems.extend(shared.map(|other| format!("network {id}: its subnet overlaps the subnet of network {}", other.id)));
            for number in network.blocks.keys() {
                if network.block(*number).is_none() {
                    problems.push(format!("network {id}: block {number} is out of range"));
                }
            }
        }
    }

    /// Checks that the address index matches one rebuilt from the objects, that no address is
    /// allocated twice, and that every task address is in a block of the task's node.
    fn check_addresses(&self, problems: &mut Vec<String>) {
        let mut counted = Addresses::default();
        let services = self.services.rows().map(|service| Object::Service(Arc::clone(service)));
        let tasks = self.tasks.rows().map(|task| Object::Task(Arc::clone(task)));
        let mut total = 0;
        for object in services.chain(tasks) {
            total += addresses::held(&object).len();
            counted.restore(&object);
        }
        if counted.len() != total {
            problems.push(format!("{total} addresses are in use, but only {} are distinct", counted.len()));
        }
        if counted != self.addresses {
            problems.push("the address index does not match the addresses of tasks and services".to_owned());
        }
        for task in self.tasks.rows().filter(|task| task.holds_resources()) {
            let owner = task.node.map(BlockOwner::Node);
            let outside = task.addresses.iter().find(|has| self.block_owner(has.network, has.address) != owner);
            problems.extend(outside.map(|has| format!("task {}: {} is not in an address block of its node", task.id, has.address)));
        }
    }

    /// Checks that no task or service has an address in a leased block, and that no node exceeds
    /// its lease limit.
    fn check_block_leases(&self, problems: &mut Vec<String>) {
        for network in self.networks.rows() {
            let strays = network.names.keys().filter(|address| network.lease_holder(**address).is_none());
            problems.extend(strays.map(|address| format!("{address} has DNS names, but its block is not leased")));
            for (number, node, _) in network.leases() {
                let used = network.block(number).and_then(|block| self.addresses.within(block).next());
                problems.extend(used.map(|(address, _)| format!("{address} is allocated, but its block is leased")));
                if network.lease_count(node) > network.lease_limit() {
                    problems.push(format!("node {node} has leased too many blocks of network {}", network.id));
                }
            }
        }
    }

    /// Checks that the generic resource index matches the tasks and that no instance is allocated
    /// twice.
    fn check_generics(&self, problems: &mut Vec<String>) {
        let mut counted = GenericResources::default();
        let mut total = 0;
        for task in self.tasks.rows().filter(|task| !task.generic.is_empty()) {
            let object = Object::Task(Arc::clone(task));
            total += generic::held(&object).len();
            counted.restore(&object);
        }
        if counted.len() != total {
            problems.push(format!("{total} generic resource instances are in use, but only {} are distinct", counted.len()));
        }
        if counted != self.generics {
            problems.push("the generic resource index does not match the tasks".to_owned());
        }
    }

    /// Checks that revision reference counts match the objects and that no unreferenced revision is
    /// kept.
    fn check_revisions(&self, problems: &mut Vec<String>) {
        let mut counted = Revisions::default();
        self.revisions.iter().for_each(|(key, revision)| counted.add(*key, &revision.spec));
        self.services.rows().for_each(|service| counted.add_references(&Object::Service(Arc::clone(service))));
        self.tasks.rows().for_each(|task| counted.add_references(&Object::Task(Arc::clone(task))));
        let counted: BTreeMap<RevisionKey, u64> = counted.iter().map(|(key, revision)| (*key, revision.holds)).collect();
        for ((service, version), revision) in self.revisions.iter() {
            let wanted = counted.get(&(*service, *version)).copied().unwrap_or(0);
            if revision.holds != wanted || wanted == 0 {
                problems.push(format!("spec {} of service {service}: reference count is {}, expected {wanted}", version.0, revision.holds));
            }
        }
    }
}

/// Checks that names are unique.
fn check_names<R: Unique + Record<Index = ByName<R>>>(table: &Table<R>, problems: &mut Vec<String>) {
    let shared = table.rows().filter(|row| table.index().get(&row.unique()) != Some(row.id()));
    problems.extend(shared.map(|row| format!("{}: another object is also named {:?}", R::key(row.id()), row.unique())));
}
