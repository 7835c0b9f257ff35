//! The `--dry-run` and `--check-version` flags. `--dry-run` shows the effect of a change, as
//! computed by the leader. `--check-version` then applies the change only if the service has not
//! been modified since that preview.

use clap::Args;
use cluster_api::mask::mask_fields;
use cluster_api::pb;
use cluster_client::{Client, Exit, Failure, ServiceView};
use cluster_types::ServiceSpec;

use crate::print;
use crate::render::output::Format;
use crate::render::preview;

/// The dry-run flags of the commands that create or change a service.
#[derive(Debug, Clone, Args)]
pub(crate) struct DryRun {
    /// Show what would change and where tasks would be placed, without applying anything
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Output format for --dry-run: table or json
    #[arg(long, value_enum, default_value_t, hide_default_value = true, hide_possible_values = true, env = "CLUSTER_FORMAT")]
    pub(crate) format: Format,
}

/// The dry-run and version-check flags of the commands that change an existing service.
#[derive(Debug, Clone, Args)]
pub(crate) struct CheckedUpdateFlags {
    #[command(flatten)]
    pub(crate) dry: DryRun,
    /// Apply the change only if the service is still at this version, as printed by --dry-run
    #[arg(long, value_name = "VERSION", value_parser = clap::value_parser!(u64).range(1..))]
    pub(crate) check_version: Option<u64>,
}

/// Prints the effect of applying `spec` to a service, or of creating the service if `service` is
/// `None`. `is_private` selects variables to mask besides those that look secret.
pub(super) async fn preview(
    client: &Client,
    service: Option<&ServiceView>,
    spec: &ServiceSpec,
    resolve: pb::Resolve,
    format: Format,
    is_private: impl Fn(&str) -> bool,
) -> Result<(), Failure> {
    let reference = service.map(|service| service.service.id.to_string()).unwrap_or_default();
    let request = pb::PreviewServiceRequest { reference, spec: Some(spec.into()), resolve: resolve.into() };
    let mut previewed = client.read(client.control().preview_service(request)).await?;
    mask_fields(&mut previewed.fields, service.map(|view| &**view.spec()), spec, is_private);
    print::data(&match format {
        Format::Table => preview::text(&spec.name, &previewed),
        Format::Json => format!("{}\n", preview::object(&spec.name, &previewed)),
    })?;
    if previewed.never.is_empty() {
        return Ok(());
    }
    let failure =
        Failure::new("E0308", format!("{} cannot be scheduled on any node: {}", spec.name, previewed.never)).exit(Exit::Placement);
    Err(failure.note("Nothing was changed."))
}
