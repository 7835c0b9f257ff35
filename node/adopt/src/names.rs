//! The names of Compose projects, and of the stacks that they become.

pub(crate) const PROJECT_LABEL: &str = "com.docker.compose.project";

/// Converts a name to one that a Compose project can have.
pub(crate) fn stack_name(name: &str) -> String {
    name.to_ascii_lowercase().replace(|c: char| !c.is_ascii_alphanumeric() && c != '_', "-").trim_matches(['-', '_']).to_owned()
}

/// The ports that routes take over from Traefik.
pub(crate) const ROUTE_PORTS: [u16; 2] = [80, 443];
