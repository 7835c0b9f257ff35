//! Chooses the image of each service: the one that runs, whatever its tag stands for by now.

use std::collections::BTreeSet;

use cluster_types::ImageRef;
use cluster_types::image::without_pin;

use super::ImageCopy;
use super::draft::{Planner, Subject};
use crate::json::{items, text};

impl Planner<'_> {
    pub(super) fn add_image(&mut self, subject: &Subject<'_>) {
        let reference = &subject.spec.task.container.image;
        let of_container = subject.member.newest().and_then(|(host, container)| Some((host, host.images.get(text(&container["Image"]))?)));
        let found = of_container.or_else(|| self.survey.hosts.iter().find_map(|host| Some((host, host.images.get(reference)?))));
        let Some((host, image)) = found else {
            return self.note(subject, format!("no host has its image, so the cluster will pull {reference} when it needs it"));
        };
        if subject.member.running().any(|(_, container)| container["Image"] != image["Id"]) {
            self.note(subject, format!("its replicas run different images; all get that of the newest one, on {}", host.name));
        }
        let (id, is_id) =
            (text(&image["Id"]), text(&image["Id"]).trim_start_matches("sha256:").starts_with(reference.trim_start_matches("sha256:")));
        let fallback = || cluster_compose::stack::service_name(&subject.unit.stack(), subject.key);
        let name = if is_id { fallback() } else { without_pin(reference).to_owned() };
        let Ok(parsed) = name.parse::<ImageRef>() else { return self.refuse(subject, format!("{name} is not a valid image name")) };
        let has_tag = items(&image["RepoTags"]).iter().any(|tag| text(tag).parse::<ImageRef>().is_ok_and(|tag| tag == parsed));
        if subject.member.service.is_some() && !has_tag && !is_id && !reference.contains('@') {
            self.note(subject, format!("the tag {name} now names another image on {}, which Swarm would start after a return", host.name));
        }
        let (images, name) = (&mut self.draft.plan.images, parsed.familiar());
        let position = images.iter().position(|known| (&*known.id, &known.name) == (id, &name)).unwrap_or_else(|| {
            // The same tag can stand for different images on two hosts.
            let takes_tag =
                has_tag && items(&image["RepoDigests"]).is_empty() && images.iter().all(|known| known.name != name || !known.takes_tag);
            let (hosts, users, digest) = (BTreeSet::from([host.node]), Vec::new(), String::new());
            images.push(ImageCopy { id: id.to_owned(), name, takes_tag, source: host.node, hosts, users, digest });
            images.len() - 1
        });
        images[position].hosts.extend(subject.member.containers.iter().map(|(host, _)| host.node));
        images[position].users.extend((!subject.is_replaced).then(|| (subject.unit.stack(), subject.key.to_owned())));
    }
}
