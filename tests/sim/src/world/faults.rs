//! Fault injection: which faults occur, when, and for how long.

use super::World;
use crate::event::Event;
use crate::fault::{Class, NetworkFault, Repair};

/// An hour, in milliseconds.
const HOUR_MS: u64 = 3_600_000;

impl World {
    /// Injects a random fault and schedules the next.
    pub(super) fn inject_fault(&mut self) {
        if self.context.conditions.is_fair {
            return;
        }
        let millis = if self.context.chance.percent(30) { 20..=400 } else { 400..=12_000 };
        self.context.after_random(millis, Event::Fault);
        self.rejoin();
        if self.scenario.is_some() && self.context.chance.percent(25) {
            return self.inject_data_fault();
        }
        let host = self.context.chance.index(self.hosts.len());
        let manager = self.context.chance.index(self.managers.len());
        match self.context.chance.below(19) {
            0 => self.degrade_network(Class::Loss),
            1 => self.degrade_network(Class::Delay),
            2 => self.degrade_network(Class::Duplicate),
            3 => self.degrade_network(Class::Reorder),
            4 | 5 => self.cut(),
            6 => self.partition(),
            7 => self.kill_leader(),
            8 => {
                let millis = self.context.chance.within(300..=8_000);
                self.kill_manager(manager, millis);
            }
            9 => self.force_step_down(),
            10 => self.slow_disk(manager),
            11 => self.slow_agent(host),
            12 => {
                let millis = self.context.chance.within(50..=4_000);
                self.kill_agent(host, millis);
            }
            13 => {
                let millis = self.context.chance.within(800..=2_500);
                self.lose_power(host, millis, Class::Reboot);
            }
            14 => {
                let millis = self.context.chance.within(6_000..=45_000);
                self.lose_power(host, millis, Class::NodeLoss);
            }
            // The model of the data simulator measures the age of a backup in virtual time.
            15 if self.scenario.is_none() => self.jump_clock(host),
            16 => self.crash_containers(host),
            17 => self.make_containers_unhealthy(host),
            _ => self.close_registry(host),
        }
    }

    fn schedule_repair(&mut self, most: u64, ending: Repair) {
        self.context.after_random(300..=most, Event::FaultEnds { ending });
    }

    fn degrade_network(&mut self, class: Class) {
        let around = self.context.chance.index(self.hosts.len());
        let storm = NetworkFault { class, around: Some(around).filter(|_| self.context.chance.percent(60)) };
        self.context.log(&format!("{}: around {:?}", class.word(), storm.around));
        self.context.conditions.storms.insert(storm);
        self.schedule_repair(8_000, Repair::Clear(storm));
    }

    /// Drops the messages from one machine to another, or to all others.
    fn cut(&mut self) {
        let hosts = self.hosts.len();
        let (from, to) = (self.context.chance.index(hosts), self.context.chance.index(self.managers.len()));
        let (from, to) = if self.context.chance.percent(50) { (from, to) } else { (to, from) };
        let ways: Vec<(usize, usize)> =
            if self.context.chance.percent(40) { (0..hosts).map(|other| (from, other)).collect() } else { vec![(from, to)] };
        self.context.log(&format!("cut: {} ways from {from}", ways.len()));
        self.cut_links(Class::OneWayCut, ways, 12_000);
    }

    /// Isolates a random set of machines from the rest, in both directions.
    fn partition(&mut self) {
        let hosts = self.hosts.len();
        let share = self.context.chance.within(10..=50);
        let inside: Vec<bool> = (0..hosts).map(|_| self.context.chance.percent(share)).collect();
        let across = |from: usize, to: usize| inside[from] != inside[to];
        let ways: Vec<(usize, usize)> =
            (0..hosts).flat_map(|from| (0..hosts).map(move |to| (from, to))).filter(|(from, to)| across(*from, *to)).collect();
        if !ways.is_empty() {
            let cut_off: Vec<usize> = (0..hosts).filter(|host| inside[*host]).collect();
            self.context.log(&format!("partition: {cut_off:?} and the others"));
            self.cut_links(Class::Partition, ways, 20_000);
        }
    }

    fn cut_links(&mut self, class: Class, ways: Vec<(usize, usize)>, most: u64) {
        ways.iter().for_each(|(from, to)| self.context.links.cut(*from, *to));
        self.context.fired(class);
        self.schedule_repair(most, Repair::RestoreLinks(ways));
    }

    fn kill_leader(&mut self) {
        let leader = self.managers.iter().position(|manager| manager.is_up && manager.leader.is_some());
        let millis = self.context.chance.within(300..=8_000);
        if let Some(leader) = leader {
            self.kill_manager(leader, millis);
        }
    }

    fn force_step_down(&mut self) {
        if let Some(leader) = self.managers.iter_mut().find(|manager| manager.is_up && manager.is_leader()) {
            leader.step_down(&mut self.context);
            self.context.fired(Class::StepDown);
        }
    }

    /// Slows one manager's disk, or stalls all of them as shared storage would. A stall can make a
    /// proposal time out.
    fn slow_disk(&mut self, manager: usize) {
        if self.context.chance.percent(40) {
            return self.stall_disks();
        }
        self.managers[manager].sync_millis = self.context.chance.within(50..=1_500);
        self.context.log(&format!("the disk of manager {manager} is slow"));
        self.context.fired(Class::SlowDisk);
        self.schedule_repair(6_000, Repair::Disk(manager));
    }

    fn stall_disks(&mut self) {
        let millis = self.context.chance.within(1_000..=6_000);
        self.context.log(&format!("the managers' disks stand still for {millis} ms"));
        for manager in &mut self.managers {
            manager.stalls_until = self.context.now + millis;
            self.context.fired(Class::SlowDisk);
        }
    }

    fn slow_agent(&mut self, host: usize) {
        self.hosts[host].slowness = self.context.chance.within(50..=3_000);
        self.schedule_repair(15_000, Repair::Agent(host));
    }

    fn jump_clock(&mut self, host: usize) {
        let hour = i64::try_from(HOUR_MS).unwrap_or_default();
        let offset = i64::try_from(self.context.chance.below(2 * HOUR_MS)).unwrap_or_default() - hour;
        self.context.log(&format!("the clock of host {host} is {offset} ms wrong"));
        self.context.fired(Class::ClockJump);
        self.hosts[host].wall.offset = offset;
        if let Some(manager) = self.managers.get_mut(host) {
            manager.wall.offset = offset;
            self.context.watch.clock_set(manager.wall);
        }
    }

    /// Crashes some of a host's containers.
    pub(super) fn crash_containers(&mut self, host: usize) {
        let running: Vec<_> = self.hosts[host].runtime.running().map(|(task, _)| task).collect();
        for task in running {
            if self.context.chance.percent(40) {
                self.context.fired(Class::ContainerCrash);
                self.hosts[host].exit(task, 1, &mut self.context);
            }
        }
    }

    /// Makes some of a host's containers fail their checks, temporarily or until they exit.
    fn make_containers_unhealthy(&mut self, host: usize) {
        for task in self.hosts[host].runtime.checked() {
            if self.context.chance.percent(60) {
                let recovers = self.context.chance.percent(50);
                let until = if recovers { self.context.now + self.context.chance.within(500..=12_000) } else { u64::MAX };
                self.context.fired(Class::Unhealthy);
                self.context.log(&format!("host {host}: container {} is ill", task.short()));
                self.hosts[host].runtime.make_unhealthy(task, until);
            }
        }
    }

    fn close_registry(&mut self, host: usize) {
        self.hosts[host].runtime.has_no_images = true;
        self.schedule_repair(10_000, Repair::Registry(host));
    }

    /// Ends a fault.
    pub(super) fn end_fault(&mut self, ending: Repair) {
        if self.context.conditions.is_fair {
            return;
        }
        match ending {
            Repair::RestoreLinks(ways) => ways.into_iter().for_each(|(from, to)| self.context.links.restore(from, to)),
            Repair::Clear(storm) => drop(self.context.conditions.storms.remove(&storm)),
            Repair::Disk(manager) => self.managers[manager].sync_millis = 1,
            Repair::Agent(host) => self.hosts[host].slowness = 0,
            Repair::Registry(host) => self.hosts[host].runtime.has_no_images = false,
            Repair::Mount(host) => self.mount_disk(host),
            Repair::Bucket => self.context.is_bucket_down = false,
        }
    }

    /// Ends all faults and stops injecting new ones.
    pub(super) fn end_all_faults(&mut self) {
        self.context.log("the faults end");
        self.context.conditions.is_fair = true;
        self.context.conditions.storms.clear();
        self.context.links.restore_all();
        self.managers.iter_mut().for_each(|manager| (manager.sync_millis, manager.stalls_until) = (1, 0));
        for host in &mut self.hosts {
            host.slowness = 0;
            host.runtime.has_no_images = false;
            host.runtime.make_all_healthy();
        }
        self.clients.iter_mut().for_each(|client| client.is_idle = true);
    }
}
