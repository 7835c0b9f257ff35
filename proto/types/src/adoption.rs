//! The record of an adoption, which moves running stacks from Docker to the cluster, or back.
//!
//! Each step is recorded before it acts and can be repeated, so any leader can continue it.
//! `cluster-adopt` performs the steps. This module decides their order.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use crate::Payload;
use crate::route::words;

/// Marks the objects that an adoption has created, and the services that it has stopped in Docker.
pub const ADOPTION_LABEL: &str = "cluster.adoption";

/// The state of an adoption.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Adoption {
    /// The step that runs now, or the state in which the adoption rests.
    pub step: Step,
    /// The stacks that move together.
    pub stacks: BTreeSet<String>,
    /// The volumes that were Docker's. They are not deleted while they may have to return.
    pub volumes: BTreeSet<String>,
    /// The failure after which the adoption has turned around by itself, or empty.
    pub reversed_by: String,
    /// Why the current step keeps failing, or what Docker has started since the switch, or empty.
    pub error: String,
    /// What was found in Docker and what becomes of it, as JSON. It may contain passwords.
    pub plan: Payload,
    /// The services that need their host, by name. Unlike the plan, they are kept after the finish.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub homes: BTreeMap<String, Home>,
}

/// The host on which Docker ran a service, and what the service had there.
#[derive(Debug, Clone, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Home {
    /// The name of the host.
    pub host: String,
    /// The paths that it mounted, each with whether it could write there.
    pub paths: BTreeMap<String, bool>,
    /// Whether another container found it through the Docker socket, which lists only the containers of its host.
    pub is_observed: bool,
}

/// A step of an adoption. Those of each direction are in order.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
pub enum Step {
    /// Copies labels, networks, secrets, configs and images while Docker serves.
    #[default]
    Prepare,
    /// Moves the volumes out of Docker's directory, where Docker can still use but not delete them.
    Protect,
    /// Makes new connections wait, and lets the open ones finish.
    Hold,
    /// Stops Docker's containers.
    StopDocker,
    /// Takes the volumes from Docker.
    TakeVolumes,
    /// Deploys the stacks, and waits until they serve.
    Start,
    /// Lets the waiting connections through.
    Release,
    /// The cluster serves, and the way back is open.
    Switched,
    /// Restores the images and networks that Docker has lost, while the cluster serves.
    PrepareReturn,
    /// Like `Hold`, on the way back.
    HoldReturn,
    /// Removes the stacks from the cluster.
    Stop,
    /// Gives the volumes to Docker.
    ReturnVolumes,
    /// Starts Docker's containers, and waits until they serve.
    StartDocker,
    /// Like `Release`, on the way back.
    ReleaseReturn,
    /// Moves the volumes into Docker's directory, and removes the copies of its objects.
    CleanUp,
    /// Docker serves, and the adoption is over.
    Returned,
    /// Removes Docker's stopped stacks.
    Finish,
    /// The cluster serves, and the adoption is over.
    Finished,
}

words!(Step, "step": Prepare = "prepare", Protect = "protect", Hold = "hold", StopDocker = "stop-docker", TakeVolumes = "take-volumes",
    Start = "start", Release = "release", Switched = "switched", PrepareReturn = "prepare-return", HoldReturn = "hold-return", Stop = "stop",
    ReturnVolumes = "return-volumes", StartDocker = "start-docker", ReleaseReturn = "release-return", CleanUp = "clean-up",
    Returned = "returned", Finish = "finish", Finished = "finished");

impl Step {
    /// Returns the step that follows a success, or `None` if the adoption rests here.
    #[must_use]
    pub fn next(self) -> Option<Self> {
        Some(match self {
            Self::Prepare => Self::Protect,
            Self::Protect => Self::Hold,
            Self::Hold => Self::StopDocker,
            Self::StopDocker => Self::TakeVolumes,
            Self::TakeVolumes => Self::Start,
            Self::Start => Self::Release,
            Self::Release => Self::Switched,
            Self::PrepareReturn => Self::HoldReturn,
            Self::HoldReturn => Self::Stop,
            Self::Stop => Self::ReturnVolumes,
            Self::ReturnVolumes => Self::StartDocker,
            Self::StartDocker => Self::ReleaseReturn,
            Self::ReleaseReturn => Self::CleanUp,
            Self::CleanUp => Self::Returned,
            Self::Finish => Self::Finished,
            Self::Switched | Self::Returned | Self::Finished => return None,
        })
    }

    /// Returns the step that undoes this one, whatever part of it has been done. From the last steps, no way
    /// leads to the other side.
    #[must_use]
    pub fn opposite(self) -> Option<Self> {
        Some(match self {
            Self::Prepare | Self::Protect => Self::CleanUp,
            Self::Hold => Self::ReleaseReturn,
            // The cluster may still run the stacks, if this follows a return that was turned around.
            Self::StopDocker | Self::TakeVolumes | Self::Start => Self::Stop,
            Self::Release | Self::Switched => Self::PrepareReturn,
            Self::PrepareReturn => Self::Switched,
            Self::HoldReturn => Self::Release,
            Self::Stop | Self::ReturnVolumes | Self::StartDocker => Self::StopDocker,
            Self::ReleaseReturn | Self::CleanUp | Self::Returned | Self::Finish | Self::Finished => return None,
        })
    }

    /// Returns whether the step leads to Docker.
    #[must_use]
    pub fn is_return(self) -> bool {
        (Self::PrepareReturn..=Self::Returned).contains(&self)
    }

    /// Returns whether neither side may be serving, so that new connections wait.
    #[must_use]
    pub fn holds_ports(self) -> bool {
        (Self::Hold..=Self::Start).contains(&self) || (Self::HoldReturn..=Self::StartDocker).contains(&self)
    }

    /// Returns whether the adoption is over.
    #[must_use]
    pub fn is_final(self) -> bool {
        matches!(self, Self::Returned | Self::Finished)
    }
}

impl Adoption {
    /// Records that the current step has succeeded.
    pub fn advance(&mut self) {
        self.step = self.step.next().unwrap_or(self.step);
        self.error.clear();
        if self.step.is_final() {
            (self.volumes, self.plan) = Default::default();
        }
        if self.step == Step::Returned {
            self.homes.clear();
        }
    }

    /// Records that the current step has failed. The first failure turns the adoption around. After a second
    /// one, the step is repeated, because turning again would stop and start both sides forever.
    pub fn fail(&mut self, error: String) {
        self.warn(error);
        if let Some(step) = self.step.opposite().filter(|_| self.reversed_by.is_empty()) {
            (self.step, self.reversed_by) = (step, std::mem::take(&mut self.error));
        }
    }

    /// Records a problem without changing the step.
    pub fn warn(&mut self, mut error: String) {
        error.truncate(error.floor_char_boundary(crate::limits::MAX_ERROR_BYTES));
        self.error = error;
    }

    /// Turns the adoption around at a user's request. Returns false if it is too late for that.
    pub fn reverse(&mut self) -> bool {
        let Some(step) = self.step.opposite() else { return false };
        (self.step, self.reversed_by, self.error) = (step, String::new(), String::new());
        true
    }
}

#[cfg(test)]
mod tests;
