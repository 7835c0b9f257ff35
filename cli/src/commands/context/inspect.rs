//! `cluster context inspect`: prints contexts as JSON.

use clap::Args;
use cluster_client::Failure;

use crate::contexts::{Contexts, DEFAULT};
use crate::print;
use crate::render::row::{ContextRow, Row as _};
use crate::render::template::{OutputFormat, parse_format};

/// Arguments of `cluster context inspect`.
#[derive(Debug, Args)]
pub(crate) struct Inspect {
    /// Output format: json (one object per line) or a template such as '{{.Host}}' [default:
    /// indented JSON array]
    #[arg(short, long, value_parser = parse_format, default_value = "table", hide_default_value = true)]
    format: OutputFormat,
    /// Names of the contexts [default: the current context]
    #[arg(value_name = "NAME")]
    names: Vec<String>,
}

impl Inspect {
    /// Prints the contexts. Prints nothing if any of them cannot be read.
    pub(crate) fn run(self, used: Option<&str>) -> Result<(), Failure> {
        let contexts = Contexts::for_current_user()?;
        let names = if self.names.is_empty() { vec![used.unwrap_or(DEFAULT).to_owned()] } else { self.names };
        let row = |name: String| Ok(ContextRow { context: Ok(contexts.get(&name)?), used: used == Some(&name), name }.json());
        print::data(&self.format.print(&names.into_iter().map(row).collect::<Result<Vec<_>, Failure>>()?))
    }
}
