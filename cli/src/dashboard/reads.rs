//! The lists, the history, the events and the diagnosis that pages request.

use std::collections::VecDeque;

use axum::Json;
use axum::extract::{Path, Query};
use cluster_api::pb;
use cluster_client::alerts::{AlertView, ChannelView, SilenceView};
use cluster_client::history::SeriesView;
use cluster_client::{
    BackupTargetView, BackupView, CertificateView, Client, Config, Events, Exit, Failure, Secret, ServiceView, UsagePoller,
    VersionedFileView, VolumeView, event_json,
};
use serde::Deserialize;
use serde_json::Value;

use super::error::JsonResult;
use super::{User, stacks};
use crate::render::row::{ImageRow, RouteRow, Row};
use crate::render::{age, why};

/// The number of events that a page receives. These are the newest in its range.
const MAX_EVENTS: usize = 2_000;

/// The query string of a read. Times are in milliseconds since the epoch.
#[derive(Default, Deserialize)]
#[serde(default)]
pub(super) struct Selection {
    name: Option<String>,
    node: Option<String>,
    /// The names of services, separated by commas.
    service: String,
    /// The actions of events, separated by commas.
    actions: String,
    since: u64,
    until: Option<u64>,
    points: u32,
}

fn rows<R: Row>(rows: impl IntoIterator<Item = R>) -> Value {
    rows.into_iter().map(|row| row.json()).collect()
}

fn split(list: &str) -> Vec<String> {
    list.split_terminator(',').map(str::to_owned).collect()
}

fn unknown(what: &str) -> Failure {
    Failure::usage(format!("there is no such {what}")).exit(Exit::NotFound)
}

pub(super) async fn list(user: User, Path(resource): Path<String>, Query(selection): Query<Selection>) -> JsonResult {
    let client = &user.reader();
    Ok(Json(match resource.as_str() {
        "alerts" => rows(client.all::<AlertView>().await?),
        "channels" => rows(client.all::<ChannelView>().await?),
        "silences" => rows(client.all::<SilenceView>().await?),
        "certificates" => rows(client.all::<CertificateView>().await?),
        "secrets" => rows(client.all::<VersionedFileView<Secret>>().await?.into_iter().filter(|view| view.named.variable().is_none())),
        "configs" => rows(client.all::<VersionedFileView<Config>>().await?),
        "targets" => rows(client.all::<BackupTargetView>().await?),
        "volumes" => rows(VolumeView::all_with_standalone(client).await?),
        "measured-volumes" => {
            let mut volumes = client.all::<VolumeView>().await?;
            VolumeView::fetch_sizes(client, &mut volumes).await?;
            rows(volumes)
        }
        "releases" => stacks::history(client, &selection.name.unwrap_or_default()).await?,
        "variables" => rows(cluster_client::variables::list(client, &selection.name.unwrap_or_default()).await?),
        "backups" => rows(BackupView::all(client, &selection.name.unwrap_or_default()).await?),
        "images" => {
            rows(ImageRow::merged(Vec::new(), client.read(client.images().show_images(pb::ShowImagesRequest {})).await?.images, age::now()))
        }
        "routes" => routes(client).await?,
        _ => return Err(unknown("list").into()),
    }))
}

async fn routes(client: &Client) -> Result<Value, Failure> {
    let (services, certificates) = (client.all::<ServiceView>().await?, client.all::<CertificateView>().await?);
    let traffic = UsagePoller::sample_routes(client, Vec::new()).await;
    let routes = services.iter().flat_map(|service| service.spec().routes.iter().map(move |route| (service, route)));
    let describe = |(service, route)| {
        let mut row = RouteRow::new(service, route, &certificates, &traffic).json();
        // The options of a route can have secrets, such as the value of a header.
        row["Spec"].take();
        row
    };
    Ok(routes.map(describe).collect())
}

pub(super) async fn history(user: User, Path(kind): Path<String>, Query(selection): Query<Selection>) -> JsonResult {
    let kind = pb::SeriesKind::from_str_name(&format!("SERIES_KIND_{}", kind.to_uppercase())).ok_or_else(|| unknown("history"))?;
    let Selection { name, service, since, until, points, .. } = selection;
    let names = name.into_iter().chain(split(&service)).collect();
    let request = pb::HistoryRequest { kind: kind.into(), names, since_ms: since, until_ms: until, points };
    Ok(Json(cluster_client::history::query(&user.reader(), request).await?.iter().map(SeriesView::json).collect()))
}

pub(super) async fn events(user: User, Query(selection): Query<Selection>) -> JsonResult {
    let Selection { node, service, actions, since, until, .. } = selection;
    let filter =
        pb::EventFilter { nodes: Vec::from_iter(node), services: split(&service), actions: split(&actions), ..pb::EventFilter::default() };
    let request = pb::EventsRequest {
        since: Some(pb::events_request::Since::SinceMs(since)),
        until_ms: until,
        past_only: true,
        filter: Some(filter),
    };
    let (mut stream, mut newest) = (Events::open(&user.reader(), request).await?, VecDeque::new());
    while let Some(events) = stream.next().await? {
        newest.extend(events);
        newest.drain(..newest.len().saturating_sub(MAX_EVENTS));
    }
    Ok(Json(newest.iter().rev().map(event_json).collect()))
}

pub(super) async fn why(user: User, Path(service): Path<String>) -> JsonResult {
    Ok(Json(why::object(&cluster_client::diagnose::investigate(&user.reader(), &service, age::now()).await?)))
}
