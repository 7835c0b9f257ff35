//! The network mode of `RUN` instructions, set by `--network` for a whole build or for one
//! instruction.

use std::str::FromStr;

/// The network mode of a `RUN` instruction.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Network {
    /// The host's network.
    #[default]
    Host,
    /// No network access.
    None,
    /// A network namespace of its own with outbound access. It is the default in builds that have
    /// no host access.
    Isolated,
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "default" | "host" => Ok(Self::Host),
            "none" => Ok(Self::None),
            other => Err(format!("invalid --network={other}: expected default, host or none, because builds cannot join other networks")),
        }
    }
}

/// Validates the flags of a `RUN` instruction and returns its network mode, or `usual` if it sets
/// none.
pub(crate) fn from_run_flags(flags: &[(String, String)], usual: Network) -> Result<Network, String> {
    let mut network = usual;
    for (flag, value) in flags {
        match (flag.as_str(), value.as_str()) {
            ("mount", _) | ("security", "sandbox") => {}
            ("network", "default") => network = usual,
            ("network", value) => network = value.parse()?,
            ("security", _) => {
                return Err(format!("--security={value} is not supported: build steps never run with more privileges than a service"));
            }
            (other, _) => return Err(format!("unknown flag for RUN: --{other}")),
        }
    }
    Ok(network)
}
