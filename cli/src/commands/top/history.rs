//! `cluster top --since`: shows past usage as sparklines.

use std::cmp::Reverse;

use cluster_api::pb::{self, HistoryPoint, SeriesKind};
use cluster_client::spec::timestamp::TimeArg;
use cluster_client::{Client, Failure, history};

use super::{Sort, Top, TopResource};
use crate::print;
use crate::render::age;
use crate::render::row::{RouteHistoryRow, UsageHistoryRow};

impl Top {
    pub(super) async fn show_history(&self, client: &Client, since: TimeArg) -> Result<(), Failure> {
        let (filters, now) = (self.list.filters(&["name"])?, age::now());
        let kind = match self.what {
            TopResource::Nodes => SeriesKind::Node,
            TopResource::Services => SeriesKind::Service,
            TopResource::Tasks => SeriesKind::Replica,
            TopResource::Routes => SeriesKind::Route,
        };
        let (since_ms, until_ms) = (since.resolve(now).0, Some(self.until.map_or(now, |until| until.resolve(now)).0));
        let request = pb::HistoryRequest { kind: kind.into(), names: Vec::new(), since_ms, until_ms, points: self.points };
        let mut all = history::query(client, request).await?;
        if all.is_empty() {
            print::status("There is no history in this range. It is sampled every 10 seconds, and that of tasks is kept for 6 hours.");
        }
        let matches = |name: &str, wanted: &str| if kind == SeriesKind::Route { name.contains(wanted) } else { name.starts_with(wanted) };
        all.retain(|series| filters.values().all(|names| names.iter().any(|wanted| matches(&series.name, wanted))));
        all.sort_by_key(|series| Reverse(self.weight(&series.total)));
        match kind {
            SeriesKind::Route => self.list.show(&Vec::from_iter(all.into_iter().map(RouteHistoryRow))),
            SeriesKind::Node | SeriesKind::Service | SeriesKind::Replica => {
                self.list.show(&Vec::from_iter(all.into_iter().map(UsageHistoryRow)))
            }
        }
    }

    fn weight(&self, total: &HistoryPoint) -> u64 {
        match self.sort {
            Sort::Name => 0,
            _ if self.what == TopResource::Routes => total.responses().count(),
            Sort::Cpu => total.cpu_us,
            Sort::Memory => total.peak_memory,
            Sort::Network => total.received.saturating_add(total.sent),
            Sort::Disk => total.read.saturating_add(total.written),
        }
    }
}
