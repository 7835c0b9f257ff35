//! `cluster route maintenance`: sets, turns on and lists maintenance pages.

use std::io::Read as _;
use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args};
use cluster_api::pb;
use cluster_client::{Client, Failure};
use cluster_types::route::{MAX_PAGE_BYTES, MaintenanceScope, parse_addresses};
use serde_json::{Value, json};

use super::settings::{get_routing, set_routing};
use crate::print;
use crate::render::output::Format;
use crate::render::table::table;

/// Arguments of `cluster route maintenance`.
#[derive(Debug, Args)]
#[command(group = ArgGroup::new("change").multiple(true).requires("route"), after_help = "\
A route that has a page shows it whenever no replica answers, even while the page is off.

Examples:
  # Give all routes of a host name a page
  cluster route maintenance --page sorry.html shop.example.com

  # Show it to everyone but the office, and later stop doing so
  cluster route maintenance --on --allow 192.0.2.0/24 shop.example.com
  cluster route maintenance --off shop.example.com

  # List the pages
  cluster route maintenance")]
pub(crate) struct Maintenance {
    /// Host name of the routes, and optionally the path that they are at or below
    #[arg(value_name = "HOST[/PATH]")]
    route: Option<MaintenanceScope>,
    /// Show the page instead of the service, with the status 503
    #[arg(long, group = "change", conflicts_with = "off")]
    on: bool,
    /// Show the page only if no replica answers
    #[arg(long, group = "change")]
    off: bool,
    /// HTML file of at most 64 KiB to show instead of the built-in page
    #[arg(long, value_name = "FILE", group = "change")]
    page: Option<PathBuf>,
    /// Addresses and subnets that still reach the service while the page is on, or none
    #[arg(long, value_name = "ADDRESSES", value_delimiter = ',', group = "change")]
    allow: Option<Vec<String>>,
    /// Remove the page
    #[arg(long, group = "change", conflicts_with_all = ["on", "off", "page", "allow"])]
    rm: bool,
    /// Output format
    #[arg(long, value_enum, default_value_t, hide_default_value = true, env = "CLUSTER_FORMAT")]
    format: Format,
}

impl Maintenance {
    /// Applies any change, and prints the pages of the route's host name or else all pages.
    pub(super) async fn run(self, client: &Client) -> Result<(), Failure> {
        let (mut routing, version) = get_routing(client).await?;
        let before = routing.maintenance.take().unwrap_or_default().pages;
        let mut pages = before.clone();
        if let Some(scope) = &self.route {
            self.change(scope, &mut pages)?;
        }
        if pages != before {
            set_routing(client, pb::Routing { maintenance: Some(pb::MaintenancePages { pages: pages.clone() }), ..routing }, version)
                .await?;
        }
        pages.retain(|page| self.route.as_ref().is_none_or(|scope| page.scope.split('/').next() == Some(&scope.host)));
        print::data(&match self.format {
            Format::Table => table(&["ROUTES", "STATE", "PAGE", "ALLOWED"], &pages.iter().map(row).collect::<Vec<_>>()),
            Format::Json => pages.iter().map(|page| format!("{}\n", object(page))).collect(),
        })
    }

    fn change(&self, scope: &MaintenanceScope, pages: &mut Vec<pb::MaintenancePage>) -> Result<(), Failure> {
        let scope = scope.to_string();
        if !(self.on || self.off || self.rm || self.page.is_some() || self.allow.is_some()) {
            return Ok(());
        }
        let is_below = |page: &&pb::MaintenancePage| scope.strip_prefix(&page.scope).is_some_and(|rest| rest.starts_with('/'));
        let broader = pages.iter().filter(is_below).max_by_key(|page| (page.is_on, page.scope.len())).cloned().unwrap_or_default();
        let stored = pages.iter().position(|page| page.scope == scope).map(|index| pages.remove(index));
        if self.off && broader.is_on && !stored.as_ref().is_some_and(|page| page.is_on) {
            let failure = Failure::usage(format!("the page is on for all of {}, so it cannot be off for a part", broader.scope));
            return Err(failure.fix(format!("turn it off there: cluster route maintenance --off {}", broader.scope)));
        }
        if self.rm {
            let unknown = || Failure::usage(format!("{scope} has no maintenance page")).fix("list the pages: cluster route maintenance");
            return stored.map(drop).ok_or_else(unknown);
        }
        let mut page = stored.unwrap_or(pb::MaintenancePage { scope, is_on: false, ..broader });
        page.is_on = self.on || (page.is_on && !self.off);
        if let Some(path) = &self.page {
            page.page = read_page(path)?;
        }
        if let Some(allowed) = &self.allow {
            let allowed: Vec<String> = allowed.iter().filter(|word| *word != "none").cloned().collect();
            page.allowed = parse_addresses(&allowed).map_err(Failure::usage)?.iter().map(ToString::to_string).collect();
        }
        pages.push(page);
        pages.sort_by(|one, other| one.scope.cmp(&other.scope));
        Ok(())
    }
}

fn read_page(path: &Path) -> Result<String, Failure> {
    let (mut bytes, name) = (Vec::new(), path.display());
    let read = std::fs::File::open(path).and_then(|file| file.take(MAX_PAGE_BYTES as u64 + 1).read_to_end(&mut bytes));
    match read.map_err(|error| Failure::usage(format!("cannot read {name}: {error}")).fix("name an HTML file"))? {
        0 => Err(Failure::usage(format!("{name} is empty")).fix("write the page into it, or leave out --page")),
        1..=MAX_PAGE_BYTES => String::from_utf8(bytes).map_err(|_| Failure::usage(format!("{name} is not text")).fix("save it as UTF-8")),
        _ => {
            Err(Failure::usage(format!("{name} is larger than {} KiB", MAX_PAGE_BYTES >> 10)).fix("load its images from another host name"))
        }
    }
}

fn row(page: &pb::MaintenancePage) -> Vec<String> {
    let size = if page.page.is_empty() { "built-in".to_owned() } else { format!("{} bytes", page.page.len()) };
    vec![page.scope.clone(), if page.is_on { "on" } else { "off" }.to_owned(), size, page.allowed.join(",")]
}

fn object(page: &pb::MaintenancePage) -> Value {
    json!({ "Routes": page.scope, "On": page.is_on, "Page": page.page, "Allowed": page.allowed })
}
