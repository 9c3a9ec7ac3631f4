//! Annotates all pods of a ring when the nodes' certificate is renewed.

use dynomite_api::annotations::ANNOTATION_CERTIFICATE_ISSUED;
use dynomite_api::crd::DynomiteCluster;
use futures::FutureExt as _;
use jiff::Timestamp;
use k8s_openapi::api::core::v1::Pod;
use kube::ResourceExt;
use kube::api::{Api, Patch, PatchParams};
use serde_json::json;

use crate::apply::{ApplyError, at_once};
use crate::context::Context;
use crate::watch_cache::ClusterKey;

/// Gets the nodes' new certificate into their pods within seconds. Otherwise kubelet takes up to two
/// minutes, and after a new CA the nodes refuse the operator for that long.
pub(crate) async fn hurry_kubelets(
    ctx: &Context,
    resource: &DynomiteCluster,
    now: Timestamp,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let key = ClusterKey::of_self(resource).unwrap_or_default();
    let api: Api<Pod> = ctx.api(&key.namespace);
    let change =
        Patch::Merge(json!({"metadata": {"annotations": {ANNOTATION_CERTIFICATE_ISSUED: now}}}));
    let (api, change) = (&api, &change);
    let pods = ctx.watches.pods.of_cluster(&key).into_iter();
    let patches = pods.map(|pod| {
        async move {
            if let Err(error) = api.patch(&pod.name_any(), &PatchParams::default(), change).await {
                tracing::warn!(pod = pod.name_any(), %error, "kubelet will renew a certificate in its own time");
            }
        }
        .boxed()
    });
    at_once(patches.collect()).await;
    Ok(())
}
