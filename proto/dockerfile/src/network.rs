//! What commands reach while they run: `--network` of a build, or of one RUN.

use std::str::FromStr;

/// See the module.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub enum Network {
    /// What the host reaches.
    #[default]
    Host,
    /// Themselves alone.
    None,
}

impl FromStr for Network {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        match text {
            "default" | "host" => Ok(Self::Host),
            "none" => Ok(Self::None),
            other => Err(format!("--network={other}: it is default, host or none")),
        }
    }
}

/// What a command reaches by its flags, where the build says something else.
pub(crate) fn of(flags: &[(String, String)], usual: Network) -> Result<Network, String> {
    let mut network = usual;
    for (flag, value) in flags {
        match (flag.as_str(), value.as_str()) {
            ("mount", _) | ("security", "sandbox") => {}
            ("network", value) => network = value.parse()?,
            ("security", _) => {
                return Err(format!("--security={value}: commands of a build never have more rights than those of a service"));
            }
            (other, _) => return Err(format!("RUN has no flag --{other}")),
        }
    }
    Ok(network)
}
