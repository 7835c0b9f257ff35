//! Docker flags that are recognized but not supported yet. They are hidden from the help, and using
//! one is an error rather than being silently ignored.

use std::fmt;
use std::marker::PhantomData;

use clap::parser::ValueSource;
use clap::{Arg, ArgAction, ArgMatches, Args, Command, FromArgMatches};
use cluster_client::Failure;

/// A flag's name, whether it takes a value, and the start of a sentence that ends in "not supported
/// yet".
type Flag = (&'static str, bool, &'static str);

/// The unsupported flags of a command.
pub(crate) trait UnsupportedFlagSet: Clone + fmt::Debug + Default + Send + Sync + 'static {
    const FLAGS: &'static [Flag];
}

/// The unsupported flags of `service create` and `service update`.
#[derive(Debug, Clone, Default)]
pub(crate) struct ServiceFlagSet;

/// The unsupported flags of `network create`.
#[derive(Debug, Clone, Default)]
pub(crate) struct NetworkFlagSet;

impl UnsupportedFlagSet for ServiceFlagSet {
    const FLAGS: &'static [Flag] = SERVICE_FLAGS;
}

impl UnsupportedFlagSet for NetworkFlagSet {
    const FLAGS: &'static [Flag] = NETWORK_FLAGS;
}

/// The unsupported flags of `docker network create`. Unlike Docker's, our overlay driver takes no
/// options, because packets are routed and subnet sizes are set for the whole cluster.
const NETWORK_FLAGS: &[Flag] = &[
    ("aux-address", true, "auxiliary addresses are"),
    ("config-from", true, "configuration-only networks are"),
    ("config-only", false, "configuration-only networks are"),
    ("gateway", true, "custom gateways are"),
    ("ingress", false, "custom ingress networks are"),
    ("ip-range", true, "allocating from a sub-range of the subnet is"),
    ("ipam-driver", true, "custom IPAM drivers are"),
    ("ipam-opt", true, "IPAM driver options are"),
    ("ipv4", false, "choosing between IPv4 and IPv6 is"),
    ("ipv6", false, "IPv6 networks are"),
    ("scope", true, "choosing a network scope is"),
];

const SERVICE_FLAGS: &[Flag] = &[
    ("credential-spec", true, "credential specs are"),
    ("gpus", true, "GPUs are"),
    ("isolation", true, "Windows isolation is"),
    ("memory-swap", true, "swap limits are"),
    ("memory-swappiness", true, "swap limits are"),
    ("oom-score-adj", true, "adjusting the OOM score is"),
    ("with-registry-auth", false, "sending registry credentials to the nodes is"),
];

/// The first unsupported flag that was given, if any.
#[derive(Debug, Clone, Default)]
pub(crate) struct UnsupportedFlags<C>(Option<(&'static str, &'static str)>, PhantomData<C>);

impl<C> UnsupportedFlags<C> {
    /// Fails if an unsupported flag was given.
    pub(crate) fn check(&self) -> Result<(), Failure> {
        match self.0 {
            None => Ok(()),
            Some((name, what)) => Err(Failure::usage(format!("--{name}: {what} not supported yet"))
                .fix("remove the flag and run the command again")
                .note("Nothing was changed.")),
        }
    }
}

impl<C: UnsupportedFlagSet> Args for UnsupportedFlags<C> {
    fn augment_args(command: Command) -> Command {
        C::FLAGS.iter().fold(command, |command, &(name, takes_value, _)| {
            let action = if takes_value { ArgAction::Append } else { ArgAction::Count };
            command.arg(Arg::new(name).long(name).hide(true).action(action))
        })
    }

    fn augment_args_for_update(command: Command) -> Command {
        Self::augment_args(command)
    }
}

impl<C: UnsupportedFlagSet> FromArgMatches for UnsupportedFlags<C> {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, clap::Error> {
        let given = C::FLAGS.iter().find(|(name, ..)| matches.value_source(name) == Some(ValueSource::CommandLine));
        Ok(Self(given.map(|&(name, _, what)| (name, what)), PhantomData))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}
