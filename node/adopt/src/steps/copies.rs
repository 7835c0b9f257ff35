//! Copies labels, networks, secrets, configs, certificates and images to the cluster while Docker serves.
//! The content of a secret reaches only the managers' encrypted state.

use anyhow::{Context as _, Result, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD as BASE64;
use cluster_api::pb;
use cluster_client::{
    Cause, Config, Exit, NetworkView, Secret, ServiceView, VersionedFileResource, VersionedFileView, call_with_timeout, request_id,
};
use cluster_types::{FileKind, ImageRef, NetworkSpec, NodeId};
use futures::future::try_join_all;
use serde_json::{Value, json};

use super::{Work, until};
use crate::host::Operation;
use crate::hosts::failed;
use crate::json::{text, text_map};
use crate::plan::{ADOPTION_LABEL, ImageCopy, Plan, Source, ValueCopy, certificates_in};

impl Work<'_> {
    /// Returns the plan with the digests of the images, and with the secrets that exist only in containers.
    pub(super) async fn copy_objects(&self) -> Result<Plan> {
        let client = &self.hosts.client;
        for (node, labels) in &self.plan.labels {
            let (reference, labels_set) = (node.to_string(), labels.clone().into_iter().collect());
            let request = pb::UpdateNodeRequest { reference, labels_set, request_id: request_id(), ..Default::default() };
            call_with_timeout(client.control().update_node(request)).await.map_err(failed)?;
        }
        let known = client.all::<NetworkView>().await.map_err(failed)?;
        for network in self.plan.networks.iter().filter(|network| known.iter().all(|view| view.name() != network.name)) {
            let spec = NetworkSpec { labels: self.marked(network.labels.clone()).collect(), ..network.clone() };
            let request = pb::CreateNetworkRequest { spec: Some((&spec).into()), request_id: request_id() };
            call_with_timeout(client.control().create_network(request)).await.map_err(failed)?;
        }
        for value in &self.plan.values {
            self.copy_value(value).await.with_context(|| format!("cannot copy the {} {}", value.kind.noun(), value.name))?;
        }
        for (source, paths) in &self.plan.certificates {
            self.import_certificates(source, paths).await.context("cannot import Traefik's certificates")?;
        }
        let mut plan = self.plan.clone();
        for image in &mut plan.images {
            self.copy_image(image).await.with_context(|| format!("cannot copy the image {}", image.name))?;
        }
        for container in &mut plan.containers {
            let source = Source::Container(container.node, container.name.clone());
            for (path, content) in &mut container.secrets {
                *content = BASE64.encode(self.read(&source, path).await?.with_context(|| format!("{} lacks {path}", container.name))?);
            }
        }
        Ok(plan)
    }

    /// Without Docker's stack label, a deploy never prunes the object.
    fn marked(&self, labels: impl IntoIterator<Item = (String, String)>) -> impl Iterator<Item = (String, String)> {
        labels.into_iter().filter(|(key, _)| key != cluster_types::STACK_LABEL).chain([(ADOPTION_LABEL.to_owned(), self.name.to_owned())])
    }

    async fn copy_image(&self, image: &mut ImageCopy) -> Result<()> {
        image.digest = self.hosts.ask(image.source, Operation::ImportImage { id: image.id.clone(), name: image.name.clone() }).await?;
        image.takes_tag = image.takes_tag && !self.is_tag_in_use(image).await?;
        if image.takes_tag {
            cluster_client::build::publish(&self.hosts.client, &image.name.parse()?, &image.digest, "").await.map_err(failed)?;
        }
        // The scheduler may choose any host, and a pull must not happen while connections wait.
        let hosts = self.plan.hosts.keys().filter(|_| !image.users.is_empty());
        try_join_all(hosts.map(|node| self.fetch(*node, image))).await.map(drop)
    }

    /// Returns whether a service runs another image under this name. Its next deploy would get this one with the tag.
    async fn is_tag_in_use(&self, image: &ImageCopy) -> Result<bool> {
        let (name, services): (ImageRef, _) = (image.name.parse()?, self.hosts.client.all::<ServiceView>().await.map_err(failed)?);
        let mut used = services.iter().filter_map(|view| view.spec().task.container.image.parse::<ImageRef>().ok());
        Ok(used.any(|it| it.digest.as_ref() != Some(&image.digest) && ImageRef { digest: None, ..it }.familiar() == name.familiar()))
    }

    async fn fetch(&self, node: NodeId, image: &ImageCopy) -> Result<()> {
        let pull = async {
            let request = pb::PullImageRequest { reference: image.pinned(), credentials: String::new() };
            let mut progress =
                self.hosts.daemon(node).await?.pull_image(request).await.map_err(|status| failed(status.into()))?.into_inner();
            while progress.message().await.map_err(|status| failed(status.into()))?.is_some() {}
            anyhow::Ok(())
        };
        // Another host may have another architecture.
        pull.await.or_else(|error| if image.hosts.contains(&node) { Err(error.context(self.hosts.name(node).to_owned())) } else { Ok(()) })
    }

    async fn copy_value(&self, value: &ValueCopy) -> Result<()> {
        let (spec, data) = self.read_value(value).await?;
        let data = match data {
            Some(data) => data,
            None => self.read_unmounted(value).await?,
        };
        if self.has_value(value, &data).await? {
            return Ok(());
        }
        let (kind, name, labels) =
            (pb::ValueKind::from(value.kind).into(), value.name.clone(), self.marked(text_map(&spec["Labels"])).collect());
        let request = pb::CreateValueRequest { kind, name, labels, data, is_template: is_template(&spec), request_id: request_id() };
        call_with_timeout(self.hosts.client.control().create_value(request)).await.map(drop).map_err(failed)
    }

    /// Returns why secrets and configs cannot be copied, as far as that shows without a change in Docker.
    pub(crate) async fn value_refusals(&self) -> Vec<String> {
        let mut refusals = Vec::new();
        for value in &self.plan.values {
            let check = async {
                let Some(data) = self.read_value(value).await?.1 else { return Ok(false) };
                self.has_value(value, &data).await
            };
            refusals.extend(check.await.err().map(|error| format!("the {} {} cannot be copied: {error:#}", value.kind.noun(), value.name)));
        }
        refusals
    }

    /// Returns its spec in the swarm, and its content unless it is a secret that no container has.
    async fn read_value(&self, value: &ValueCopy) -> Result<(Value, Option<Vec<u8>>)> {
        let spec = match &value.id[..] {
            "" => Value::Null,
            id => self.hosts.get(self.swarm_manager().await?, &format!("/{}s/{id}", value.kind.noun())).await?["Spec"].take(),
        };
        let data = match (value.kind, &value.mounted) {
            (FileKind::Config, _) => Some(BASE64.decode(text(&spec["Data"]))?),
            _ if is_template(&spec) => bail!("it is a template, and Docker reveals only what one task has made of it"),
            (_, Some((source, path))) => {
                Some(self.read(source, path).await?.with_context(|| format!("the container does not have {path}"))?)
            }
            (_, None) => None,
        };
        Ok((spec, data))
    }

    /// Returns whether the cluster has it already. Fails if that one has other content.
    async fn has_value(&self, ValueCopy { kind, name, .. }: &ValueCopy, data: &[u8]) -> Result<bool> {
        let (noun, kind) = (kind.noun(), pb::ValueKind::from(*kind).into());
        let request = pb::WriteValueRequest { kind, reference: name.clone(), data: data.to_vec(), plan_only: true, ..Default::default() };
        match call_with_timeout(self.hosts.client.control().write_value(request)).await {
            Ok(found) if found.is_new => bail!("the cluster has one with other content; remove it: cluster {noun} rm {name}"),
            Ok(_) => Ok(true),
            Err(failure) if failure.exit == Exit::NotFound => Ok(false),
            Err(failure) => Err(failed(failure)),
        }
    }

    /// Reads a file of a running container.
    async fn read(&self, source: &Source, path: &str) -> Result<Option<Vec<u8>>> {
        let (node, name) = match source {
            Source::Container(node, name) => (*node, name.clone()),
            Source::Service(id) => self.find_container(id).await?,
        };
        let pid = self.hosts.get(node, &format!("/containers/{name}/json")).await?["State"]["Pid"].as_u64().unwrap_or_default();
        let content: Option<String> = self.hosts.ask(node, Operation::ReadFile { pid, path: path.to_owned() }).await?;
        Ok(content.map(|content| BASE64.decode(content)).transpose()?)
    }

    async fn find_container(&self, service: &str) -> Result<(NodeId, String)> {
        for node in self.plan.hosts.keys() {
            if let Some(container) = self.containers_of(*node, service).await.unwrap_or_default().first() {
                return Ok((*node, text(&container["Id"]).to_owned()));
            }
        }
        bail!("no running container has it")
    }

    /// Swarm reveals a secret only to a task, so this runs one that does nothing.
    async fn read_unmounted(&self, value: &ValueCopy) -> Result<Vec<u8>> {
        let (manager, name) = (self.swarm_manager().await?, format!("cluster-adopt-{}", value.id));
        let secret =
            json!({ "SecretID": value.id, "SecretName": value.name, "File": { "Name": "value", "UID": "0", "GID": "0", "Mode": 0o400 } });
        let container = json!({ "Image": value.image, "Command": ["sleep", "600"], "Secrets": [secret], "Healthcheck": { "Test": ["NONE"] }, "StopGracePeriod": 1 });
        let template = json!({ "ContainerSpec": container, "RestartPolicy": { "Condition": "none" } });
        self.hosts.delete(manager, &format!("/services/{name}")).await?;
        let created = self
            .hosts
            .post(manager, "/services/create", json!({ "Name": name, "Mode": { "Global": {} }, "TaskTemplate": template }))
            .await?;
        let source = Source::Service(text(&created["ID"]).to_owned());
        let content =
            until(self.plan.timeout, || async { self.read(&source, "/run/secrets/value").await?.context("it was not mounted") }).await;
        self.hosts.delete(manager, &format!("/services/{name}")).await?;
        content.with_context(|| format!("`sleep` did not run in {}; start a service that mounts the secret", value.image))
    }

    async fn import_certificates(&self, source: &Source, paths: &[String]) -> Result<()> {
        for path in paths {
            for (chain, key) in certificates_in(&self.read(source, path).await?.unwrap_or_default()) {
                let request = pb::ImportCertificateRequest { request_id: request_id(), chain, key };
                match call_with_timeout(self.hosts.client.control().import_certificate(request)).await {
                    // Traefik never removes a certificate that has expired.
                    Err(failure) if matches!(failure.causes[..], [Cause::Field(_)]) => {
                        tracing::warn!(adoption = self.name, "skipping a certificate of Traefik: {:#}", failed(failure));
                    }
                    result => result.map(drop).map_err(failed)?,
                }
            }
        }
        Ok(())
    }

    /// Removes the networks, secrets and configs that this adoption has created, unless others use them by now.
    pub(super) async fn remove_copies(&self) -> Result<()> {
        let client = &self.hosts.client;
        for NetworkView { network, services, .. } in client.all::<NetworkView>().await.map_err(failed)? {
            if network.spec.labels.get(ADOPTION_LABEL).is_some_and(|name| name == self.name) && services.is_empty() {
                let request = pb::RemoveNetworkRequest { reference: network.id.to_string(), request_id: request_id() };
                call_with_timeout(client.control().remove_network(request)).await.map_err(failed)?;
            }
        }
        self.remove_values::<Secret>().await?;
        self.remove_values::<Config>().await
    }

    async fn remove_values<K: VersionedFileResource>(&self) -> Result<()> {
        for view in self.hosts.client.all::<VersionedFileView<K>>().await.map_err(failed)? {
            // A version that a user has added exists nowhere else.
            let is_copy = view.named.labels.get(ADOPTION_LABEL).is_some_and(|name| name == self.name) && view.latest_version() == 1;
            if is_copy
                && view.users.is_empty()
                && self.plan.values.iter().any(|value| (value.kind, &value.name) == (K::KIND, &view.named.name))
            {
                let (kind, reference) = (pb::ValueKind::from(K::KIND).into(), view.named.id.to_string());
                let request = pb::RemoveValueRequest { kind, reference, request_id: request_id() };
                call_with_timeout(self.hosts.client.control().remove_value(request)).await.map_err(failed)?;
            }
        }
        Ok(())
    }
}

fn is_template(spec: &Value) -> bool {
    !text(&spec["Templating"]["Name"]).is_empty()
}
