//! The faults that are aimed at data: disks that are not mounted or are destroyed, long outages of a
//! database's host, and an unreachable bucket.

use super::statistics::Class;
use crate::client::Operation;
use crate::event::Event;
use crate::fault::{self, Repair};
use crate::host::Volumes;
use crate::world::World;

impl World {
    /// Injects a fault, usually on a host that has data.
    pub(in crate::world) fn inject_data_fault(&mut self) {
        let chance = &mut self.context.chance;
        let holders: Vec<usize> = self.hosts.iter().filter(|host| host.volumes.names().next().is_some()).map(|host| host.index).collect();
        let host = chance.pick(&holders).filter(|_| chance.percent(80)).unwrap_or_else(|| chance.index(self.hosts.len()));
        let (reboot, outage) = (chance.within(800..=2_500), chance.within(15_000..=45_000));
        match chance.below(10) {
            _ if !self.hosts[host].is_on => {}
            0..=2 if self.hosts[host].unmounted.is_none() => {
                self.lose_power(host, reboot, fault::Class::Reboot);
                self.hosts[host].unmounted = Some(std::mem::take(&mut self.hosts[host].volumes));
                self.count(Class::MissingDisk);
                self.context.after_random(3_000..=45_000, Event::FaultEnds { ending: Repair::Mount(host) });
            }
            3 => self.destroy_disk(host, reboot),
            4 => {
                self.destroy_disk(host, outage);
                self.prompt(Operation::RemoveNode(self.node(host)));
            }
            5 | 6 => {
                let links: Vec<_> = (0..self.hosts.len()).filter(|it| *it != host).flat_map(|it| [(host, it), (it, host)]).collect();
                links.iter().for_each(|(from, to)| self.context.links.cut(*from, *to));
                self.context.log(&format!("host {host} is cut off for {outage} ms"));
                self.count(Class::IsolatedHost);
                self.context.after(outage, Event::FaultEnds { ending: Repair::RestoreLinks(links) });
            }
            7 | 8 => {
                self.lose_power(host, outage, fault::Class::NodeLoss);
                self.count(Class::LostHost);
            }
            _ => {
                self.context.is_bucket_down = true;
                self.count(Class::BucketOutage);
                self.context.after(outage, Event::FaultEnds { ending: Repair::Bucket });
            }
        }
    }

    /// Cuts a host's power for `millis` milliseconds, after which it has an empty disk for its volumes.
    fn destroy_disk(&mut self, host: usize, millis: u64) {
        self.lose_power(host, millis, fault::Class::NodeLoss);
        let machine = &mut self.hosts[host];
        let disks = [Some(std::mem::take(&mut machine.volumes)), machine.unmounted.take()];
        self.count(Class::DestroyedDisk);
        disks.iter().flatten().for_each(|disk| self.write_off(disk));
    }

    /// Reboots a host with the disk that it lacked. The mount hides what was written in its place, which
    /// the cluster cannot tell from the loss of a disk.
    pub(in crate::world) fn mount_disk(&mut self, host: usize) {
        let Some(disk) = self.hosts[host].unmounted.take() else { return };
        self.lose_power(host, 1_500, fault::Class::Reboot);
        let hidden = std::mem::replace(&mut self.hosts[host].volumes, disk);
        self.count(Class::MountedDisk);
        if hidden.records().next().is_some() {
            self.count(Class::Hidden);
            self.write_off(&hidden);
        }
    }

    fn write_off(&mut self, disk: &Volumes) {
        let listed = self.listed_records(&self.committed_view());
        self.scenario.iter_mut().for_each(|scenario| scenario.model.release(&disk.records().collect(), &listed));
    }
}
