//! The control API, which serves user requests. It runs on the leader, and `forward` routes
//! requests there.
//!
//! Each method converts its message to domain types, resolves references, validates, proposes, and
//! responds from a view that includes its own changes. Decisions are left to `cluster-decide`.
//! There is one submodule per resource.

#[macro_use]
mod handlers;

mod alerting;
mod backup;
mod backup_process;
mod backups;
mod blocking;
mod caller;
mod certificate;
mod cluster;
mod conflicts;
mod connect_back;
mod diagnosis;
mod events;
mod explain;
mod history;
mod image_volumes;
mod images;
mod join_tokens;
mod logs;
mod named;
mod network;
mod node;
mod page;
mod pin;
mod preview;
mod rebalance;
mod reference;
mod rollout;
mod routing;
mod scale;
mod service;
mod stack;
mod stacks;
mod task;
mod token;
mod usage;
mod versioned_file;
mod volume;
mod watch;
mod what_if;

use std::sync::Arc;

use cluster_api::pb::control_server::Control;
use cluster_api::rpc_routing::STALE_HEADER;
use cluster_api::{ApiError, Caller, pb};
use futures::stream::BoxStream;
use tonic::metadata::MetadataValue;
use tonic::{Request, Response, Status, Streaming};

use self::backups::BackupLocks;
use self::caller::Requester;
use self::volume::migration::{self, ActiveMoves};
use crate::authors::acting_as;
use crate::core::{Core, Freshness};
use crate::event_history::EventHistory;
use crate::logs::LogBroker;
use crate::relay::{self, Relay};
use crate::request::IdempotencyKey;

/// The control service of one manager.
#[derive(Clone)]
pub(crate) struct ControlService {
    pub(crate) core: Arc<Core>,
    pub(crate) logs: Arc<LogBroker>,
    pub(crate) relay: Arc<Relay>,
    pub(crate) chronicle: Arc<EventHistory>,
    pub(crate) moves: Arc<ActiveMoves>,
    pub(crate) backups: Arc<BackupLocks>,
}

/// Builds a response, and marks it if it may be stale.
fn response_with_freshness<T>((message, freshness): (T, Freshness)) -> Response<T> {
    let mut response = Response::new(message);
    match freshness {
        Freshness::Current => {}
        Freshness::Stale => drop(response.metadata_mut().insert(STALE_HEADER, MetadataValue::from_static("true"))),
    }
    response
}

#[tonic::async_trait]
impl Control for ControlService {
    async fn get_cluster(&self, request: Request<pb::GetClusterRequest>) -> Result<Response<pb::GetClusterResponse>, Status> {
        read!(self, cluster::get, request)
    }

    async fn get_join_token(&self, request: Request<pb::GetJoinTokenRequest>) -> Result<Response<pb::GetJoinTokenResponse>, Status> {
        change!(self, join_tokens::get, request, "GetJoinToken")
    }

    async fn update_cluster(&self, request: Request<pb::UpdateClusterRequest>) -> Result<Response<pb::UpdateClusterResponse>, Status> {
        change!(self, cluster::update, request, "UpdateCluster")
    }

    async fn get_unlock_key(&self, request: Request<pb::GetUnlockKeyRequest>) -> Result<Response<pb::GetUnlockKeyResponse>, Status> {
        change!(self, cluster::unlock_key, request, "GetUnlockKey")
    }

    type BackupStream = BoxStream<'static, Result<pb::BackupResponse, Status>>;

    async fn backup(&self, request: Request<pb::BackupRequest>) -> Result<Response<Self::BackupStream>, Status> {
        tracing::info!(target: "audit", method = "Backup", caller = %Requester::of(&self.core, &request)?, "control");
        Ok(response_with_freshness(backup::take(&self.core).await?))
    }

    async fn list_nodes(&self, request: Request<pb::ListNodesRequest>) -> Result<Response<pb::ListNodesResponse>, Status> {
        read!(self, node::list, request)
    }

    async fn update_node(&self, request: Request<pb::UpdateNodeRequest>) -> Result<Response<pb::UpdateNodeResponse>, Status> {
        change!(self, node::update, request, "UpdateNode")
    }

    async fn remove_node(&self, request: Request<pb::RemoveNodeRequest>) -> Result<Response<pb::RemoveNodeResponse>, Status> {
        change!(self, node::remove, request, "RemoveNode")
    }

    async fn create_service(&self, request: Request<pb::CreateServiceRequest>) -> Result<Response<pb::CreateServiceResponse>, Status> {
        change_by!(self, service::create, request, "CreateService")
    }

    async fn update_service(&self, request: Request<pb::UpdateServiceRequest>) -> Result<Response<pb::UpdateServiceResponse>, Status> {
        change_by!(self, service::update, request, "UpdateService")
    }

    async fn scale_service(&self, request: Request<pb::ScaleServiceRequest>) -> Result<Response<pb::ScaleServiceResponse>, Status> {
        change_by!(self, scale::scale, request, "ScaleService")
    }

    async fn get_rollout(&self, request: Request<pb::GetRolloutRequest>) -> Result<Response<pb::GetRolloutResponse>, Status> {
        read!(self, rollout::get, request)
    }

    async fn roll_back_service(
        &self,
        request: Request<pb::RollBackServiceRequest>,
    ) -> Result<Response<pb::RollBackServiceResponse>, Status> {
        change_by!(self, service::roll_back, request, "RollBackService")
    }

    async fn control_update(&self, request: Request<pb::ControlUpdateRequest>) -> Result<Response<pb::ControlUpdateResponse>, Status> {
        change_by!(self, service::control_update, request, "ControlUpdate")
    }

    async fn remove_service(&self, request: Request<pb::RemoveServiceRequest>) -> Result<Response<pb::RemoveServiceResponse>, Status> {
        change_by!(self, service::remove, request, "RemoveService")
    }

    async fn list_services(&self, request: Request<pb::ListServicesRequest>) -> Result<Response<pb::ListServicesResponse>, Status> {
        read!(self, service::list, request)
    }

    async fn preview_service(&self, request: Request<pb::PreviewServiceRequest>) -> Result<Response<pb::PreviewServiceResponse>, Status> {
        read!(self, preview::preview, request)
    }

    async fn what_if(&self, request: Request<pb::WhatIfRequest>) -> Result<Response<pb::WhatIfResponse>, Status> {
        read!(self, what_if::what_if, request)
    }

    async fn explain(&self, request: Request<pb::ExplainRequest>) -> Result<Response<pb::ExplainResponse>, Status> {
        read!(self, explain::explain, request)
    }

    async fn rebalance(&self, request: Request<pb::RebalanceRequest>) -> Result<Response<pb::RebalanceResponse>, Status> {
        change!(self, rebalance::rebalance, request, "Rebalance")
    }

    async fn get_drain(&self, request: Request<pb::GetDrainRequest>) -> Result<Response<pb::GetDrainResponse>, Status> {
        read!(self, rebalance::drain, request)
    }

    async fn create_network(&self, request: Request<pb::CreateNetworkRequest>) -> Result<Response<pb::CreateNetworkResponse>, Status> {
        change!(self, network::create, request, "CreateNetwork")
    }

    async fn remove_network(&self, request: Request<pb::RemoveNetworkRequest>) -> Result<Response<pb::RemoveNetworkResponse>, Status> {
        change!(self, network::remove, request, "RemoveNetwork")
    }

    async fn list_networks(&self, request: Request<pb::ListNetworksRequest>) -> Result<Response<pb::ListNetworksResponse>, Status> {
        read!(self, network::list, request)
    }

    async fn create_token(&self, request: Request<pb::CreateTokenRequest>) -> Result<Response<pb::CreateTokenResponse>, Status> {
        change_by!(self, token::create, request, "CreateToken")
    }

    async fn remove_token(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, token::remove, request, "RemoveToken")
    }

    async fn list_tokens(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, token::list, request)
    }

    async fn get_routing(&self, request: Request<pb::GetRoutingRequest>) -> Result<Response<pb::GetRoutingResponse>, Status> {
        read!(self, routing::get, request)
    }

    async fn set_routing(&self, request: Request<pb::SetRoutingRequest>) -> Result<Response<pb::SetRoutingResponse>, Status> {
        change_by!(self, routing::set, request, "SetRouting")
    }

    async fn list_certificates(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, certificate::list, request)
    }

    async fn import_certificate(&self, request: Request<pb::ImportCertificateRequest>) -> Result<Response<pb::Named>, Status> {
        change_by!(self, certificate::import, request, "ImportCertificate")
    }

    async fn renew_certificate(&self, request: Request<pb::RenewCertificateRequest>) -> Result<Response<pb::Named>, Status> {
        change_by!(self, certificate::renew, request, "RenewCertificate")
    }

    async fn remove_certificate(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, certificate::remove, request, "RemoveCertificate")
    }

    async fn list_issuers(&self, request: Request<pb::ListIssuersRequest>) -> Result<Response<pb::ListIssuersResponse>, Status> {
        read!(self, certificate::issuers, request)
    }

    async fn set_issuer(&self, request: Request<pb::SetIssuerRequest>) -> Result<Response<pb::SetIssuerResponse>, Status> {
        change_by!(self, certificate::set_issuer, request, "SetIssuer")
    }

    async fn remove_issuer(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, certificate::remove_issuer, request, "RemoveIssuer")
    }

    async fn deploy_stack(&self, request: Request<pb::DeployStackRequest>) -> Result<Response<pb::DeployStackResponse>, Status> {
        audited!(self, request, "DeployStack", key, by, stack::deploy(self, key, &by, request.into_inner()))
    }

    async fn create_value(&self, request: Request<pb::CreateValueRequest>) -> Result<Response<pb::CreateValueResponse>, Status> {
        change_by!(self, versioned_file::create, request, "CreateValue")
    }

    async fn label_value(&self, request: Request<pb::LabelValueRequest>) -> Result<Response<pb::LabelValueResponse>, Status> {
        change!(self, versioned_file::label, request, "LabelValue")
    }

    async fn write_value(&self, request: Request<pb::WriteValueRequest>) -> Result<Response<pb::WriteValueResponse>, Status> {
        change_by!(self, versioned_file::write, request, "WriteValue")
    }

    async fn remove_value(&self, request: Request<pb::RemoveValueRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, versioned_file::remove, request, "RemoveValue")
    }

    async fn list_values(&self, request: Request<pb::ListValuesRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, versioned_file::list, request)
    }

    async fn read_config(&self, request: Request<pb::ReadConfigRequest>) -> Result<Response<pb::ReadConfigResponse>, Status> {
        read!(self, versioned_file::read, request)
    }

    async fn create_volume(&self, request: Request<pb::CreateVolumeRequest>) -> Result<Response<pb::CreateVolumeResponse>, Status> {
        change_by!(self, volume::create, request, "CreateVolume")
    }

    async fn remove_volume(&self, request: Request<pb::RemoveVolumeRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        audited!(self, request, "RemoveVolume", key, by, volume::remove(self, key, &by, request.into_inner()))
    }

    async fn list_volumes(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, volume::list, request)
    }

    type MoveVolumesStream = migration::ProgressStream;

    async fn move_volumes(&self, request: Request<pb::MoveVolumesRequest>) -> Result<Response<Self::MoveVolumesStream>, Status> {
        let by = Requester::of(&self.core, &request)?;
        let request = request.into_inner();
        tracing::info!(target: "audit", method = "MoveVolumes", caller = %by, volumes = ?request.references, node = request.node, "control");
        Ok(Response::new(acting_as(by.name(), migration::open(self, &by, request)).await?))
    }

    async fn take_over_volume(&self, request: Request<pb::TakeOverVolumeRequest>) -> Result<Response<pb::TakeOverVolumeResponse>, Status> {
        change_by!(self, volume::standby::requests::take_over, request, "TakeOverVolume")
    }

    async fn update_volume(&self, request: Request<pb::UpdateVolumeRequest>) -> Result<Response<pb::UpdateVolumeResponse>, Status> {
        change_by!(self, backups::requests::update_volume, request, "UpdateVolume")
    }

    type SetBackupTargetStream = backups::ProgressStream;

    async fn set_backup_target(
        &self,
        request: Request<pb::SetBackupTargetRequest>,
    ) -> Result<Response<Self::SetBackupTargetStream>, Status> {
        let by = self.audit("SetBackupTarget", &request, &request.get_ref().name)?;
        Ok(Response::new(acting_as(by.name(), backups::target::set(self, &by, request.into_inner())).await?))
    }

    async fn remove_backup_target(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, backups::target::remove, request, "RemoveBackupTarget")
    }

    async fn list_backup_targets(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, backups::list::targets, request)
    }

    async fn list_backups(&self, request: Request<pb::ListBackupsRequest>) -> Result<Response<pb::ListBackupsResponse>, Status> {
        read!(self, backups::list::backups, request)
    }

    async fn list_backup_problems(
        &self,
        request: Request<pb::ListBackupProblemsRequest>,
    ) -> Result<Response<pb::ListBackupProblemsResponse>, Status> {
        read!(self, backups::list::problems, request)
    }

    type BackUpVolumeStream = backups::ProgressStream;

    async fn back_up_volume(&self, request: Request<pb::BackUpVolumeRequest>) -> Result<Response<Self::BackUpVolumeStream>, Status> {
        let by = self.audit("BackUpVolume", &request, &request.get_ref().volume)?;
        Ok(Response::new(acting_as(by.name(), backups::requests::back_up(self, request.into_inner())).await?))
    }

    type VerifyBackupStream = backups::ProgressStream;

    async fn verify_backup(&self, request: Request<pb::VerifyBackupRequest>) -> Result<Response<Self::VerifyBackupStream>, Status> {
        let by = self.audit("VerifyBackup", &request, request.get_ref().backup.as_ref().map_or("", |backup| &backup.volume))?;
        Ok(Response::new(acting_as(by.name(), backups::requests::verify(self, request.into_inner())).await?))
    }

    type RestoreVolumeStream = backups::ProgressStream;

    async fn restore_volume(&self, request: Request<pb::RestoreVolumeRequest>) -> Result<Response<Self::RestoreVolumeStream>, Status> {
        let by = self.audit("RestoreVolume", &request, request.get_ref().backup.as_ref().map_or("", |backup| &backup.volume))?;
        Ok(Response::new(acting_as(by.name(), backups::requests::restore(self, by, request.into_inner())).await?))
    }

    type ReadBackupFileStream = backups::ProgressStream;

    async fn read_backup_file(&self, request: Request<pb::ReadBackupFileRequest>) -> Result<Response<Self::ReadBackupFileStream>, Status> {
        self.audit("ReadBackupFile", &request, request.get_ref().backup.as_ref().map_or("", |backup| &backup.volume))?;
        Ok(Response::new(backups::requests::read_file(self, request.into_inner()).await?))
    }

    async fn confirm_recovery(
        &self,
        request: Request<pb::ConfirmRecoveryRequest>,
    ) -> Result<Response<pb::ConfirmRecoveryResponse>, Status> {
        audited!(self, request, "ConfirmRecovery", key, _by, backups::recovery::confirm(self, key, request.into_inner()))
    }

    async fn list_tasks(&self, request: Request<pb::ListTasksRequest>) -> Result<Response<pb::ListTasksResponse>, Status> {
        read!(self, task::list, request)
    }

    type WatchStream = BoxStream<'static, Result<pb::WatchResponse, Status>>;

    async fn watch(&self, request: Request<pb::WatchRequest>) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(watch::open(&self.core, &request.into_inner()).await?))
    }

    type EventsStream = events::EventStream;

    async fn events(&self, request: Request<pb::EventsRequest>) -> Result<Response<Self::EventsStream>, Status> {
        Ok(response_with_freshness(events::open(&self.core, &self.chronicle, request.into_inner()).await?))
    }

    type LogsStream = BoxStream<'static, Result<pb::LogsResponse, Status>>;

    async fn logs(&self, request: Request<pb::LogsRequest>) -> Result<Response<Self::LogsStream>, Status> {
        Ok(Response::new(logs::open(&self.core, &self.logs, &request.into_inner()).await?))
    }

    type UsageStream = BoxStream<'static, Result<pb::UsageResponse, Status>>;

    async fn usage(&self, request: Request<pb::UsageRequest>) -> Result<Response<Self::UsageStream>, Status> {
        Ok(Response::new(usage::open(&self.core, &request.into_inner()).await?))
    }

    type RelayStream = BoxStream<'static, Result<pb::FromNode, Status>>;

    async fn relay(&self, request: Request<Streaming<pb::ToNode>>) -> Result<Response<Self::RelayStream>, Status> {
        let caller = Caller::from_request(&request)?;
        let request_connection = async |id: &str, relay_request| connect_back::request_via_leader(self, caller, id, relay_request).await;
        Ok(Response::new(relay::open(&self.relay, request.into_inner(), request_connection).await?))
    }

    async fn summon(&self, request: Request<pb::SummonRequest>) -> Result<Response<pb::SummonResponse>, Status> {
        let by = Requester::of(&self.core, &request)?;
        let request = request.into_inner();
        let reference = request.request.as_ref().map(|relay_request| relay_request.reference.as_str()).unwrap_or_default();
        tracing::info!(target: "audit", method = "Summon", caller = %by, reference, "control");
        Ok(Response::new(connect_back::request_connect_back(&self.core, &by, request).await?))
    }
}

impl ControlService {
    /// Records the start of a streaming method in the audit log, and returns its caller.
    fn audit<T>(&self, method: &str, request: &Request<T>, reference: &str) -> Result<Requester, Status> {
        let by = Requester::of(&self.core, request)?;
        tracing::info!(target: "audit", method, caller = %by, reference, "control");
        Ok(by)
    }

    /// Cleans up after volume moves, manages the standbys, and compares the volumes with the nodes' disks, until the future is
    /// dropped. Runs on the leader.
    pub(crate) async fn clean_up_volumes(&self) {
        tokio::select! {
            () = migration::run_cleanup(self) => {}
            () = volume::inventory::run(self) => {}
            () = volume::standby::run(self) => {}
        }
    }
}

/// Returns the value of a required field, or an error if it is missing.
pub(crate) fn required<T>(field: &str, value: Option<T>) -> Result<T, ApiError> {
    value.ok_or_else(|| cluster_api::FieldError::new(field, "is missing").into())
}
