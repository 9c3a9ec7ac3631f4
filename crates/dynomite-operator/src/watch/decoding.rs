//! Decodes each watched object separately, so that one undecodable object does not stop the whole
//! watch. It only stops the reconciles of its own ring.
//!
//! The API server accepts values that this program cannot decode: a time out of range,
//! or a value that only a newer operator writes.

use std::borrow::Cow;

use dynomite_api::annotations::LABEL_INSTANCE;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube_runtime::watcher::Event;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Deserializer};
use serde_json::Value;

use crate::cluster_key::ClusterKey;

/// The prefix of all our annotations and finalizers.
pub(crate) const OURS: &str = "dynomite.io/";

/// A decoded object, or the identity of an undecodable one.
#[derive(Clone, Debug)]
pub struct Decoded<K>(pub Result<K, Box<Undecodable>>);

/// The identity of an object that cannot be decoded.
#[derive(Clone, Debug)]
pub struct Undecodable {
    /// Its namespace, name, UID and version, and no more.
    pub metadata: ObjectMeta,
    pub cluster: Option<ClusterKey>,
    /// Whether it is a backup or restore that has not begun. The cluster can then be
    /// reconciled without it.
    pub has_not_begun: bool,
    pub why: String,
}

impl Undecodable {
    /// Whether this undecodable object blocks the cluster's reconciles, because the cluster's plan
    /// depends on it.
    pub(crate) fn freezes(&self, cluster: &ClusterKey) -> bool {
        !self.has_not_begun && self.cluster.as_ref() == Some(cluster)
    }

    fn new(kind: &str, object: &Value, why: String) -> Self {
        let metadata = &object["metadata"];
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let (namespace, name) = (text(&metadata["namespace"]), text(&metadata["name"]));
        let (cluster, has_not_begun) = match kind {
            "DynomiteCluster" => (name.clone(), false),
            "DynomiteBackup" | "DynomiteRestore" => {
                (text(&object["spec"]["cluster"]), is_untouched(object))
            }
            _ => (text(&metadata["labels"][LABEL_INSTANCE]), false),
        };
        let cluster = namespace.clone().zip(cluster);
        Self {
            cluster: cluster.map(|(namespace, name)| ClusterKey { namespace, name }),
            metadata: ObjectMeta {
                namespace,
                name,
                uid: text(&metadata["uid"]),
                resource_version: text(&metadata["resourceVersion"]),
                ..ObjectMeta::default()
            },
            has_not_begun,
            why,
        }
    }
}

/// Whether the object has no status, and no annotation or finalizer of ours.
fn is_untouched(object: &Value) -> bool {
    let metadata = &object["metadata"];
    let finalizers = metadata["finalizers"].as_array().into_iter().flatten();
    let annotations = metadata["annotations"].as_object().into_iter().flatten();
    let mut marks = finalizers
        .filter_map(Value::as_str)
        .chain(annotations.map(|(name, _)| name.as_str()));
    object["status"].is_null() && !marks.any(|mark| mark.starts_with(OURS))
}

impl<'de, K> Deserialize<'de> for Decoded<K>
where
    K: Resource<DynamicType = ()> + DeserializeOwned,
{
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let mut object = Value::deserialize(deserializer)?;
        let metadata = object.get_mut("metadata").and_then(Value::as_object_mut);
        if let Some(metadata) = metadata {
            // Drop the managed fields, because they are large and the operator does not use them.
            metadata.remove("managedFields");
        }
        let decoded = K::deserialize(&object);
        Ok(Self(decoded.map_err(|error| {
            let kind = K::kind(&());
            Box::new(Undecodable::new(&kind, &object, error.to_string()))
        })))
    }
}

impl<K: Resource> Resource for Decoded<K> {
    type DynamicType = K::DynamicType;
    type Scope = K::Scope;

    fn kind(of: &Self::DynamicType) -> Cow<'_, str> {
        K::kind(of)
    }

    fn group(of: &Self::DynamicType) -> Cow<'_, str> {
        K::group(of)
    }

    fn version(of: &Self::DynamicType) -> Cow<'_, str> {
        K::version(of)
    }

    fn plural(of: &Self::DynamicType) -> Cow<'_, str> {
        K::plural(of)
    }

    fn meta(&self) -> &ObjectMeta {
        match &self.0 {
            Ok(object) => object.meta(),
            Err(unreadable) => &unreadable.metadata,
        }
    }

    fn meta_mut(&mut self) -> &mut ObjectMeta {
        match &mut self.0 {
            Ok(object) => object.meta_mut(),
            Err(unreadable) => &mut unreadable.metadata,
        }
    }
}

/// Separates events of decoded objects from events of undecodable objects.
pub fn sorted<K>(event: Event<Decoded<K>>) -> Result<Event<K>, Event<Box<Undecodable>>> {
    match event {
        Event::Init => Ok(Event::Init),
        Event::InitDone => Ok(Event::InitDone),
        Event::InitApply(Decoded(object)) => object.map(Event::InitApply).map_err(Event::InitApply),
        Event::Apply(Decoded(object)) => object.map(Event::Apply).map_err(Event::Apply),
        Event::Delete(Decoded(object)) => object.map(Event::Delete).map_err(Event::Delete),
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::crd::DynomiteRestore;
    use serde_json::json;

    use super::*;

    #[test]
    fn an_undecodable_object_names_its_cluster() {
        let mut restore = json!({
            "apiVersion": "dynomite.io/v1alpha1", "kind": "DynomiteRestore",
            "metadata": {"namespace": "db", "name": "back", "uid": "1", "resourceVersion": "7",
                "managedFields": [{"manager": "somebody", "time": "9999-12-31T23:59:59Z"}]},
            "spec": {"cluster": "ring", "from": {"latest": true}},
        });
        let decode = |object: &Value| {
            let decoded: Decoded<DynomiteRestore> =
                serde_json::from_value(object.clone()).expect("it is an object");
            decoded
        };
        let read = decode(&restore).0.expect("it can be read");
        assert_eq!(read.spec.cluster, "ring");

        restore["spec"]["from"] = json!({"asOf": "9999-12-31T23:59:59Z"});
        let decoded = decode(&restore);
        assert_eq!(decoded.meta().resource_version.as_deref(), Some("7"));
        let unreadable = decoded.0.expect_err("there is no such time");
        let cluster = unreadable.cluster.expect("it names one");
        assert_eq!(cluster.to_string(), "db/ring");
        assert!(unreadable.has_not_begun);

        restore["status"] = json!({"phase": "Loading"});
        let unreadable = decode(&restore).0.expect_err("there is no such time");
        assert!(!unreadable.has_not_begun, "it has begun");
    }
}
