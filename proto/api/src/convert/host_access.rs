//! Conversions for a container's host access and logging options.

use cluster_types::{ConfinementOptions, DeviceMount, HostNamespace, Isolation, LogDriver, Logging, Protection, SecurityOption};

use super::{FieldError, same_values, to_map, variant};
use crate::pb;

same_values!(HostNamespace, pb::Shared: Pid = Pid, Ipc = Ipc, Uts = Uts, Cgroup = Cgroup);
same_values!(Protection, pb::Guard: Seccomp = Seccomp, Paths = Paths);
same_values!(
    LogDriver, pb::LogDriver:
    Local = LogLocal, JsonFile = LogJsonFile, None = LogNone, Syslog = LogSyslog, Journald = LogJournald, Gelf = LogGelf, Fluentd = LogFluentd
);

impl From<&Isolation> for pb::Isolation {
    fn from(isolation: &Isolation) -> Self {
        let Isolation { privileged, devices, device_rules, shares, without, confinement } = isolation;
        let device = |DeviceMount { source, target, access }: &DeviceMount| pb::DeviceMount {
            source: source.clone(),
            target: target.clone(),
            access: access.clone(),
        };
        Self {
            privileged: *privileged,
            devices: devices.iter().map(device).collect(),
            device_rules: device_rules.clone(),
            shares: shares.iter().map(|shared| pb::Shared::from(*shared).into()).collect(),
            without: without.iter().map(|guard| pb::Guard::from(*guard).into()).collect(),
            confinement: confinement.texts().collect(),
        }
    }
}

impl TryFrom<pb::Isolation> for Isolation {
    type Error = FieldError;

    fn try_from(isolation: pb::Isolation) -> Result<Self, FieldError> {
        let pb::Isolation { privileged, devices, device_rules, shares, without, confinement } = isolation;
        let device = |pb::DeviceMount { source, target, access }| DeviceMount { source, target, access };
        Ok(Self {
            privileged,
            devices: devices.into_iter().map(device).collect(),
            device_rules,
            shares: shares.into_iter().map(|number| variant::<pb::Shared, _>("shares", number)).collect::<Result<_, _>>()?,
            without: without.into_iter().map(|number| variant::<pb::Guard, _>("without", number)).collect::<Result<_, _>>()?,
            confinement: confinement_options(&confinement)?,
        })
    }
}

fn confinement_options(texts: &[String]) -> Result<ConfinementOptions, FieldError> {
    let mut options = ConfinementOptions::default();
    for text in texts {
        match SecurityOption::parse(text) {
            Some(SecurityOption::Profile(name)) => options.set_profile(&name),
            Some(SecurityOption::Label(option)) => _ = options.set_label(&option),
            _ => return Err(FieldError::new("confinement", "has an unknown option: use apparmor=NAME or label=OPTION")),
        }
    }
    Ok(options)
}

impl From<&Logging> for pb::Logging {
    fn from(logging: &Logging) -> Self {
        Self { driver: pb::LogDriver::from(logging.driver).into(), options: to_map(&logging.options) }
    }
}

impl TryFrom<pb::Logging> for Logging {
    type Error = FieldError;

    fn try_from(logging: pb::Logging) -> Result<Self, FieldError> {
        Ok(Self { driver: variant::<pb::LogDriver, _>("driver", logging.driver)?, options: logging.options.into_iter().collect() })
    }
}
