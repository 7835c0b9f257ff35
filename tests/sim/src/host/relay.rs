//! Models how the agent and the runtime handle relay requests for volumes.

use super::Host;
use super::volumes::{Content, Records};
use crate::context::Context;
use crate::event::Event;
use crate::fault::Class;
use crate::relay::{RelayId, RelayMessage, VolumeAction};

/// A volume transfer in progress.
pub(super) enum Transfer {
    /// The directory is being read.
    Exporting(String, Content),
    /// The directories are being stored in the bucket.
    Capturing(Vec<Records>),
    /// The import is waiting for data.
    AwaitingData(String),
    /// The data is being written to a temporary directory.
    Importing(String, Content),
}

impl Host {
    /// Handles a connect-back request by connecting to the leader.
    pub(super) fn connect_back(&mut self, relay_id: RelayId, context: &mut Context) {
        context.open_relays.connected(relay_id, self.life);
        context.send_relay(relay_id, false, RelayMessage::Connected);
    }

    /// Handles a message from the manager.
    pub(crate) fn on_relay_message(&mut self, relay_id: RelayId, word: RelayMessage, context: &mut Context) {
        match word {
            RelayMessage::Start => {
                let begun =
                    context.open_relays.ends(relay_id).map(|ends| ends.action.clone()).map(|action| self.begin(relay_id, action, context));
                if let Some(Err(reason)) = begun {
                    context.send_relay(relay_id, false, RelayMessage::Failed(reason));
                }
            }
            RelayMessage::Data(data) => {
                let Some(job) = self.agent.as_mut().and_then(|agent| agent.jobs.get_mut(&relay_id)) else { return };
                if let Transfer::AwaitingData(name) = job {
                    *job = Transfer::Importing(std::mem::take(name), data);
                    self.schedule_copy(relay_id, 1..=4_000, context);
                }
            }
            RelayMessage::Disconnected => self.close_relay(relay_id, context),
            RelayMessage::Connected
            | RelayMessage::Done
            | RelayMessage::Failed(_)
            | RelayMessage::Listed(_)
            | RelayMessage::Captured(_) => {}
        }
    }

    /// Closes a relay connection whose caller has gone.
    pub(crate) fn close_relay(&mut self, relay_id: RelayId, context: &mut Context) {
        context.open_relays.close(relay_id);
        if let Some(agent) = &mut self.agent {
            agent.jobs.remove(&relay_id);
        }
    }

    fn begin(&mut self, relay_id: RelayId, action: VolumeAction, context: &mut Context) -> Result<(), String> {
        let job = match action {
            VolumeAction::CheckAbsent(name) => {
                self.volumes.get(&name).map_or(Ok(()), |_| Err("it has data of an earlier volume"))?;
                context.send_relay(relay_id, false, RelayMessage::Done);
                return Ok(());
            }
            VolumeAction::Delete(name, deletion) => {
                if deletion.covers(self.volumes.generation(&name)) {
                    self.delete_volume(&name, relay_id, context)?;
                }
                self.cancel_imports(&name, context);
                context.send_relay(relay_id, false, RelayMessage::Done);
                return Ok(());
            }
            VolumeAction::Rename(pending, name) => {
                self.rename_volume(&pending, &name, context)?;
                context.send_relay(relay_id, false, RelayMessage::Done);
                return Ok(());
            }
            VolumeAction::Export(expected) => {
                let data = self.volumes.read(&expected).ok_or("it has no data of the volume")?.clone();
                self.schedule_copy(relay_id, 5..=4_000, context);
                Transfer::Exporting(expected.0, data)
            }
            VolumeAction::List => {
                context.send_relay(relay_id, false, RelayMessage::Listed(self.volumes.inventory()));
                return Ok(());
            }
            VolumeAction::Capture(..) | VolumeAction::Download(..) if context.is_bucket_down => {
                return Err("the bucket is unreachable".to_owned());
            }
            VolumeAction::Capture(names, may_be_unused) => {
                let read = |expected| self.volumes.read(expected).map(|it| it.records.clone()).or(may_be_unused.then(Records::new));
                let contents = names.iter().map(read).collect::<Option<_>>().ok_or("it has no data of the volume")?;
                self.schedule_copy(relay_id, 5..=4_000, context);
                Transfer::Capturing(contents)
            }
            VolumeAction::Download(name, backup) => {
                let records = context.bucket.get(&backup).ok_or("the backup was pruned")?.clone();
                self.schedule_copy(relay_id, 1..=4_000, context);
                Transfer::Importing(name, Content::new(records, context))
            }
            VolumeAction::Import(name) => {
                self.check_importable(&name)?;
                Transfer::AwaitingData(name)
            }
        };
        if let Some(agent) = &mut self.agent {
            agent.jobs.insert(relay_id, job);
        }
        Ok(())
    }

    /// Fails the imports into a volume that is being deleted.
    fn cancel_imports(&mut self, name: &str, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let comes = |job: &mut Transfer| matches!(job, Transfer::AwaitingData(of) | Transfer::Importing(of, _) if of == name);
        for (relay_id, _) in agent.jobs.extract_if(.., |_, job| comes(job)) {
            context.send_relay(relay_id, false, RelayMessage::Failed("the volume was removed meanwhile".to_owned()));
        }
    }

    fn schedule_copy(&mut self, relay_id: RelayId, usual: std::ops::RangeInclusive<u64>, context: &mut Context) {
        let much = if context.chance.percent(15) { context.chance.within(2_000..=15_000) } else { 0 };
        let millis = self.operation_delay(usual, context) + much;
        context.after(millis, Event::Copied { host: self.index, life: self.life, relay_id });
    }

    /// Completes an export or import. An imported directory is renamed into place.
    pub(crate) fn copied(&mut self, relay_id: RelayId, context: &mut Context) {
        let Some(job) = self.agent.as_mut().and_then(|agent| agent.jobs.remove(&relay_id)) else { return };
        let word = match job {
            Transfer::Exporting(name, data) if self.volumes.is_same_directory(&name, data.number) => RelayMessage::Data(data),
            Transfer::Exporting(..) => RelayMessage::Failed("its data was removed or replaced meanwhile".to_owned()),
            Transfer::Capturing(contents) => RelayMessage::Captured(contents),
            Transfer::AwaitingData(_) => return,
            Transfer::Importing(name, data) => match self.finish_import(&name, data, context) {
                Ok(()) => RelayMessage::Done,
                Err(reason) => RelayMessage::Failed(reason),
            },
        };
        context.send_relay(relay_id, false, word);
    }

    fn finish_import(&mut self, name: &str, data: Content, context: &mut Context) -> Result<(), String> {
        if !context.conditions.is_fair && context.chance.percent(8) {
            context.fired(Class::DiskFull);
            return Err("there is no space left".to_owned());
        }
        self.check_importable(name)?;
        context.log(&format!("host {} has all of volume {name}", self.index));
        context.watch.copied(self.index, self.node, name, data.number);
        self.volumes.put(name, data, context);
        Ok(())
    }

    /// Checks that data may be imported into a volume's directory.
    fn check_importable(&self, name: &str) -> Result<(), String> {
        if self.uses(name) {
            return Err("a container uses the volume".to_owned());
        }
        self.volumes.get(name).map_or(Ok(()), |_| Err("it has data of such a volume already".to_owned()))
    }
}
