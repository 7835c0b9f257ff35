//! Models how the agent and the runtime handle relay requests for volumes.

use super::Host;
use crate::context::Context;
use crate::errand::{Deed, Errand, Word};
use crate::event::Event;
use crate::fault::Class;

/// A volume transfer in progress.
pub(super) enum Job {
    /// The directory is being read.
    Packs(String, u64),
    /// The import is waiting for data.
    Awaits(String),
    /// The data is being written to a temporary directory.
    Writes(String, u64),
}

impl Host {
    /// Handles a connect-back request by connecting to the leader.
    pub(super) fn summoned(&mut self, errand: Errand, context: &mut Context) {
        context.errands.comes(errand, self.life);
        context.tell_errand(errand, false, Word::Comes);
    }

    /// Handles a message from the manager.
    pub(crate) fn hear_errand(&mut self, errand: Errand, word: Word, context: &mut Context) {
        match word {
            Word::Begins => {
                let begun = context.errands.ends(errand).map(|ends| ends.deed.clone()).map(|deed| self.begin(errand, deed, context));
                if let Some(Err(reason)) = begun {
                    context.tell_errand(errand, false, Word::Failed(reason));
                }
            }
            Word::Data(data) => {
                let Some(job) = self.agent.as_mut().and_then(|agent| agent.jobs.get_mut(&errand)) else { return };
                if let Job::Awaits(name) = job {
                    *job = Job::Writes(std::mem::take(name), data);
                    self.work_on(errand, 1..=4_000, context);
                }
            }
            Word::Gone => self.drop_errand(errand, context),
            Word::Comes | Word::Done | Word::Failed(_) => {}
        }
    }

    /// Closes a relay connection whose caller has gone.
    pub(crate) fn drop_errand(&mut self, errand: Errand, context: &mut Context) {
        context.errands.close(errand);
        if let Some(agent) = &mut self.agent {
            agent.jobs.remove(&errand);
        }
    }

    fn begin(&mut self, errand: Errand, deed: Deed, context: &mut Context) -> Result<(), String> {
        let job = match deed {
            Deed::Misses(name) => {
                self.volumes.get(&name).map_or(Ok(()), |_| Err("it has data of an earlier volume"))?;
                context.tell_errand(errand, false, Word::Done);
                return Ok(());
            }
            Deed::Delete(name) => {
                self.delete_volume(&name, errand, context)?;
                self.stop_what_comes(&name, context);
                context.tell_errand(errand, false, Word::Done);
                return Ok(());
            }
            Deed::Export(name) => {
                let data = self.volumes.get(&name).ok_or("it has no data of the volume")?;
                self.work_on(errand, 5..=4_000, context);
                Job::Packs(name, data)
            }
            Deed::Import(name) => {
                self.may_take(&name)?;
                Job::Awaits(name)
            }
        };
        if let Some(agent) = &mut self.agent {
            agent.jobs.insert(errand, job);
        }
        Ok(())
    }

    /// Fails the imports into a volume that is being deleted.
    fn stop_what_comes(&mut self, name: &str, context: &mut Context) {
        let Some(agent) = &mut self.agent else { return };
        let comes = |job: &mut Job| matches!(job, Job::Awaits(of) | Job::Writes(of, _) if of == name);
        for (errand, _) in agent.jobs.extract_if(.., |_, job| comes(job)) {
            context.tell_errand(errand, false, Word::Failed("the volume was removed meanwhile".to_owned()));
        }
    }

    fn work_on(&mut self, errand: Errand, usual: std::ops::RangeInclusive<u64>, context: &mut Context) {
        let much = if context.chance.percent(15) { context.chance.within(2_000..=15_000) } else { 0 };
        let millis = self.takes(usual, context) + much;
        context.after(millis, Event::Copied { host: self.index, life: self.life, errand });
    }

    /// Completes an export or import. An imported directory is renamed into place.
    pub(crate) fn copied(&mut self, errand: Errand, context: &mut Context) {
        let Some(job) = self.agent.as_mut().and_then(|agent| agent.jobs.remove(&errand)) else { return };
        let word = match job {
            Job::Packs(name, data) if self.volumes.has_stayed(&name, data) => Word::Data(data),
            Job::Packs(..) => Word::Failed("its data was removed or replaced meanwhile".to_owned()),
            Job::Awaits(_) => return,
            Job::Writes(name, data) => match self.take(&name, data, context) {
                Ok(()) => Word::Done,
                Err(reason) => Word::Failed(reason),
            },
        };
        context.tell_errand(errand, false, word);
    }

    fn take(&mut self, name: &str, data: u64, context: &mut Context) -> Result<(), String> {
        if !context.weather.is_fair && context.chance.percent(8) {
            context.fired(Class::DiskFull);
            return Err("there is no space left".to_owned());
        }
        self.may_take(name)?;
        self.volumes.put(name, data);
        context.say(&format!("host {} has all of volume {name}", self.index));
        context.watch.copied(self.index, self.node, name, data);
        Ok(())
    }

    /// Checks that data may be imported into a volume's directory.
    fn may_take(&self, name: &str) -> Result<(), String> {
        if self.uses(name) {
            return Err("a container uses the volume".to_owned());
        }
        self.volumes.get(name).map_or(Ok(()), |_| Err("it has data of such a volume already".to_owned()))
    }
}
