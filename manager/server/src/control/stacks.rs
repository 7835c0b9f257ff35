//! The `Stacks` service: releases, stored variables, previews and adoptions, and the leader's work on them.

mod adoptions;
mod previews;
mod releases;
mod variables;

use cluster_api::pb;
use cluster_api::pb::stacks_server::Stacks;
use tonic::{Request, Response, Status};

use super::caller::Requester;
use super::{ControlService, response_with_freshness};
use crate::request::IdempotencyKey;

#[tonic::async_trait]
impl Stacks for ControlService {
    async fn list_releases(&self, request: Request<pb::ListReleasesRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, releases::list, request)
    }

    async fn compare_releases(
        &self,
        request: Request<pb::CompareReleasesRequest>,
    ) -> Result<Response<pb::CompareReleasesResponse>, Status> {
        read!(self, releases::compare, request)
    }

    async fn roll_back_stack(&self, request: Request<pb::RollBackStackRequest>) -> Result<Response<pb::DeployStackResponse>, Status> {
        change_by!(self, releases::roll_back, request, "RollBackStack")
    }

    async fn promote_stack(&self, request: Request<pb::PromoteStackRequest>) -> Result<Response<pb::DeployStackResponse>, Status> {
        change_by!(self, releases::promote, request, "PromoteStack")
    }

    async fn set_variables(&self, request: Request<pb::SetVariablesRequest>) -> Result<Response<pb::SetVariablesResponse>, Status> {
        change_by!(self, variables::set, request, "SetVariables")
    }

    async fn list_variables(&self, request: Request<pb::ListVariablesRequest>) -> Result<Response<pb::ListVariablesResponse>, Status> {
        read!(self, variables::list, request)
    }

    async fn list_previews(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, previews::list, request)
    }

    async fn close_preview(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change_by!(self, previews::close, request, "ClosePreview")
    }

    async fn list_adoptions(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, adoptions::list, request)
    }

    async fn write_adoption(&self, request: Request<pb::WriteAdoptionRequest>) -> Result<Response<pb::Named>, Status> {
        change_by!(self, adoptions::write, request, "WriteAdoption")
    }
}

impl ControlService {
    /// Removes expired previews, until the future is dropped. Runs on the leader.
    pub(crate) async fn run_preview_expiry(&self) {
        previews::run_expiry(self).await;
    }
}
