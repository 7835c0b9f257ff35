//! The `History` service, which reads this manager's stored history.

use cluster_api::pb::history_server::History;
use cluster_api::{ApiError, FieldError, pb};
use cluster_decide::planning::scope::Scope;
use futures::stream::BoxStream;
use tonic::{Request, Response, Status};

use super::{ControlService, response_with_freshness};
use crate::history::read_in_background;

/// The maximum number of names in a query.
const MAX_NAMES: usize = 100;

#[tonic::async_trait]
impl History for ControlService {
    type QueryStream = BoxStream<'static, Result<pb::Series, Status>>;

    async fn query(&self, request: Request<pb::HistoryRequest>) -> Result<Response<Self::QueryStream>, Status> {
        let (request, now, (view, freshness)) = (request.into_inner(), self.core.clock.now(), self.core.read().await);
        validate(&request).map_err(ApiError::from)?;
        let limits = crate::scope::limits();
        let series = read_in_background(&self.core, move |history, send| {
            let own = Scope::new(&view, limits);
            history.query(&request, now)?.into_iter().filter(|series| is_visible(&own, request.kind(), &series.name)).try_for_each(send)
        })?;
        Ok(response_with_freshness((series, freshness)))
    }

    type FetchStream = BoxStream<'static, Result<pb::HistoryRecords, Status>>;

    async fn fetch(&self, request: Request<pb::FetchHistoryRequest>) -> Result<Response<Self::FetchStream>, Status> {
        Ok(Response::new(read_in_background(&self.core, move |history, send| history.missing(request.get_ref(), send))?))
    }
}

fn is_visible(own: &Scope<'_>, kind: pb::SeriesKind, name: &str) -> bool {
    match kind {
        pb::SeriesKind::Node => true,
        pb::SeriesKind::Service => own.has_object("service", name),
        pb::SeriesKind::Replica => own.has_object("task", name),
        pb::SeriesKind::Route => own.has_route(name),
    }
}

fn validate(request: &pb::HistoryRequest) -> Result<(), FieldError> {
    pb::SeriesKind::try_from(request.kind).map_err(|_| FieldError::new("kind", "is not a known value"))?;
    if request.names.len() > MAX_NAMES {
        return Err(FieldError::new("names", format!("has more than {MAX_NAMES} entries")));
    }
    if request.until_ms.is_some_and(|until| until < request.since_ms) {
        return Err(FieldError::new("until", "is before the start of the range; give the earlier time first"));
    }
    Ok(())
}
