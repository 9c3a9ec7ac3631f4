//! Finds, reads and patches the DynomiteCluster that a command refers to.

use anyhow::{Context as _, Result, bail, ensure};
use dynomite_api::annotations::{APP_NAME, LABEL_INSTANCE, LABEL_NAME};
use dynomite_api::crd::{
    ClusterPhase, DynomiteCluster, DynomiteClusterSpec, DynomiteClusterStatus, EffectiveStatus,
    NodeStatus, RangeStatus, RingFacts,
};
use kube::ResourceExt;
use serde_json::{Value, json};

use crate::arguments::Command;
use crate::kubernetes::{Kubernetes, OURS, if_missing};

/// A ring's DynomiteCluster as it was last read, with the API client to read it again or patch it.
#[derive(Clone)]
pub(crate) struct Ring {
    api: Kubernetes,
    resource: DynomiteCluster,
}

pub(crate) async fn all(api: &Kubernetes) -> Result<Vec<DynomiteCluster>> {
    let sentence = "this Kubernetes cluster does not have the DynomiteCluster CRD: install the operator, or check --context";
    api.list(OURS, "dynomiteclusters")
        .await
        .map_err(|error| if_missing(error, sentence.to_owned()))
}

pub(crate) fn nodes(resource: &DynomiteCluster) -> impl Iterator<Item = &NodeStatus> {
    resource
        .status
        .iter()
        .flat_map(|status| &status.racks)
        .flat_map(|rack| &rack.nodes)
}

impl Ring {
    pub(crate) async fn find(api: Kubernetes, command: &Command) -> Result<Self> {
        if let Some(name) = &command.target().ring {
            return Self::read(api, name).await;
        }
        let (mut rings, namespace) = (all(&api).await?, api.namespace());
        if let Some(name) = command.node()
            && rings.len() > 1
        {
            rings.retain(|ring| nodes(ring).any(|node| node.name == name));
            ensure!(
                !rings.is_empty(),
                "no ring of namespace {namespace} has a node {name}: `kubectl get pods` lists the nodes"
            );
        }
        if rings.len() > 1 {
            let names: Vec<_> = rings.iter().map(ResourceExt::name_any).collect();
            bail!(
                "namespace {namespace} has several rings: name one of {}",
                names.join(", ")
            );
        }
        let resource = rings.pop().with_context(|| {
            format!("namespace {namespace} has no ring: `kubectl get dyn -A` lists all rings")
        })?;
        Ok(Self { api, resource })
    }

    pub(crate) async fn read(api: Kubernetes, name: &str) -> Result<Self> {
        let resource = api.get(OURS, &format!("dynomiteclusters/{name}")).await.map_err(|error| {
            if_missing(error, format!("namespace {} has no ring named {name}: `kubectl get dyn -A` lists all rings", api.namespace()))
        })?;
        Ok(Self { api, resource })
    }

    pub(crate) async fn read_again(&self) -> Result<Self> {
        Self::read(self.api.clone(), &self.name()).await
    }

    pub(crate) fn api(&self) -> &Kubernetes {
        &self.api
    }

    pub(crate) fn resource(&self) -> &DynomiteCluster {
        &self.resource
    }

    pub(crate) fn name(&self) -> String {
        self.resource.name_any()
    }

    pub(crate) fn spec(&self) -> &DynomiteClusterSpec {
        &self.resource.spec
    }

    pub(crate) fn status(&self) -> Option<&DynomiteClusterStatus> {
        self.resource.status.as_ref()
    }

    /// The status, if the operator has written it for the current generation of the spec.
    pub(crate) fn current_status(&self) -> Option<&DynomiteClusterStatus> {
        self.status()
            .filter(|it| it.observed_generation == self.resource.metadata.generation)
    }

    /// The consistency and recovery settings that apply. An operator of 0.6 does not report them.
    pub(crate) fn effective(&self) -> EffectiveStatus {
        let reported = self.status().and_then(|it| it.effective.clone());
        reported.unwrap_or_else(|| {
            self.spec().effective(&RingFacts {
                awaits_upgrade: true,
                ..RingFacts::default()
            })
        })
    }

    pub(crate) fn is_in(&self, phase: ClusterPhase) -> bool {
        self.current_status()
            .is_some_and(|it| it.phase == Some(phase))
    }

    pub(crate) fn nodes(&self) -> impl Iterator<Item = &NodeStatus> {
        nodes(&self.resource)
    }

    /// The ring's token ranges, sorted by their end. During a rescale, some nodes have no range.
    pub(crate) fn ranges(&self) -> Vec<RangeStatus> {
        let mut ranges = self.status().map_or_default(|it| it.ranges.clone());
        if ranges.is_empty() {
            ranges.extend(self.nodes().map(|node| RangeStatus {
                end: node.token,
                token: node.token,
            }));
        }
        ranges.sort_unstable_by_key(|it| it.end);
        ranges.dedup();
        ranges
    }

    pub(crate) fn node(&self, name: &str) -> Result<&NodeStatus> {
        self.nodes()
            .find(|node| node.name == name)
            .with_context(|| {
                format!(
                    "ring {} has no node {name}: `kubectl dynomite status` shows its nodes",
                    self.name()
                )
            })
    }

    /// The URL query with the label selector for the ring's own Kubernetes objects.
    pub(crate) fn selector(&self) -> String {
        format!(
            "labelSelector={LABEL_NAME}%3D{APP_NAME},{LABEL_INSTANCE}%3D{}",
            self.name()
        )
    }

    /// Fails if a hibernation has stopped all pods.
    pub(crate) fn ensure_awake(&self) -> Result<()> {
        ensure!(
            !self.spec().hibernated || self.nodes().any(|node| node.pod_uid.is_some()),
            "ring {} is hibernated: run `kubectl dynomite resume` first",
            self.name()
        );
        Ok(())
    }

    /// Fails if the ring is paused or hibernated. Otherwise the operator would leave the user's
    /// request pending, and carry it out at an unexpected time.
    pub(crate) fn ensure_active(&self) -> Result<()> {
        for (is_set, state) in [
            (self.spec().paused, "paused"),
            (self.spec().hibernated, "hibernated"),
        ] {
            ensure!(
                !is_set,
                "ring {} is {state}: run `kubectl dynomite resume` first",
                self.name()
            );
        }
        Ok(())
    }

    /// Patches this ring. The UID is a precondition, so a recreated ring of the same name is never
    /// changed.
    pub(crate) async fn patch(&self, mut patch: Value) -> Result<Value> {
        patch["metadata"]["uid"] = json!(self.resource.uid());
        self.api
            .patch(OURS, &format!("dynomiteclusters/{}", self.name()), &patch)
            .await
    }

    /// Sets an annotation, or removes it for `None`.
    pub(crate) async fn annotate(&self, key: &str, value: Option<String>) -> Result<()> {
        self.patch(json!({"metadata": {"annotations": {key: value}}}))
            .await
            .map(drop)
    }
}
