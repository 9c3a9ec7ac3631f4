//! Reads which release of Redis or Valkey each store runs, and which store image a pending rolling
//! restart will bring.

use dynomite_api::contract::DatacenterId;
use dynomite_protocol::store::{Modules, Release};
use k8s_openapi::api::core::v1::PodSpec;

use super::write_order::facts;
use super::{Node, Ring};
use crate::observed::pod_status::same_shape;
use crate::reason;
use crate::wait::Notice;

impl Node<'_> {
    /// The release of the node's store, if the store has reported it.
    pub(crate) fn release(&self) -> Option<Release> {
        Some(self.store().filter(|it| !it.version.is_empty())?.release())
    }

    /// The oldest store release in another datacenter, as far as the node's engine knows.
    pub(crate) fn release_in(&self, datacenter: DatacenterId) -> Option<Release> {
        Some(self.store_in(datacenter)?.0)
    }

    /// Like [`Self::release_in`], but also returns the Redis modules of that datacenter's stores.
    pub(crate) fn store_in(&self, datacenter: DatacenterId) -> Option<(Release, Modules)> {
        let mut remotes = facts(self)?.home.as_ref()?.remotes.iter();
        let remote = remotes.find(|it| DatacenterId::of(&it.datacenter) == datacenter)?;
        Some((Release::of_rank(remote.store_rank)?, remote.store_modules))
    }
}

impl Ring<'_> {
    pub(crate) fn releases(&self) -> impl Iterator<Item = Release> {
        self.nodes.iter().filter_map(Node::release)
    }

    pub(crate) fn oldest_store(&self) -> Option<Release> {
        self.releases().min_by_key(|it| it.rank())
    }

    /// The store image that new pods get, if some pod still runs a different image.
    pub(crate) fn pending_store_image(&self) -> Option<&str> {
        self.nodes.iter().find_map(|node| {
            let (set, pod) = (node.set?, node.pod?);
            let next = store_image(node.template()?)?;
            // Also require that the pod is from an older template. An admission policy may rewrite
            // images, so even an up-to-date pod may have another image than its template.
            (store_image(pod.spec.as_ref()?)? != next && !same_shape(set, pod)).then_some(next)
        })
    }
}

fn store_image(pod: &PodSpec) -> Option<&str> {
    let store = pod.containers.iter().find(|it| it.name == "store")?;
    store.image.as_deref()
}

pub(crate) fn untested(release: Release) -> Option<Notice> {
    let message = format!(
        "{}. Prefer that release in spec.store.image, or upgrade the operator",
        release.untested()?
    );
    Some(Notice::informs(reason::STORE_UNTESTED, message))
}
