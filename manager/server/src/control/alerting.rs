//! The `Alerting` service: problems, alerts, notification channels and silences.

mod channel;
mod problems;
mod silence;

use cluster_api::pb;
use cluster_api::pb::alerting_server::Alerting;
use tonic::{Request, Response, Status};

use super::caller::Requester;
use super::{ControlService, response_with_freshness};
use crate::request::IdempotencyKey;

#[tonic::async_trait]
impl Alerting for ControlService {
    async fn list_problems(&self, request: Request<pb::ListProblemsRequest>) -> Result<Response<pb::ListProblemsResponse>, Status> {
        read!(self, problems::list, request)
    }

    async fn list_alerts(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, problems::list_alerts, request)
    }

    async fn add_channel(&self, request: Request<pb::AddChannelRequest>) -> Result<Response<pb::Named>, Status> {
        change_by!(self, channel::add, request, "AddChannel")
    }

    async fn test_channel(&self, request: Request<pb::TestChannelRequest>) -> Result<Response<pb::Named>, Status> {
        change!(self, channel::test, request, "TestChannel")
    }

    async fn remove_channel(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change!(self, channel::remove, request, "RemoveChannel")
    }

    async fn list_channels(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, channel::list, request)
    }

    async fn add_silence(&self, request: Request<pb::AddSilenceRequest>) -> Result<Response<pb::Named>, Status> {
        change_by!(self, silence::add, request, "AddSilence")
    }

    async fn remove_silence(&self, request: Request<pb::RemoveNamedRequest>) -> Result<Response<pb::RemoveNamedResponse>, Status> {
        change_by!(self, silence::remove, request, "RemoveSilence")
    }

    async fn list_silences(&self, request: Request<pb::ListNamedRequest>) -> Result<Response<pb::ListNamedResponse>, Status> {
        read!(self, silence::list, request)
    }
}
