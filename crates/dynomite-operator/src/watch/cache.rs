//! Caches the objects of a watch, indexed by cluster. The cache is never older than the operator's
//! own writes.

use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet, VecDeque};
use std::sync::{Arc, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

use k8s_openapi::apimachinery::pkg::apis::meta::v1::ObjectMeta;
use kube::Resource;
use kube_runtime::watcher::Event;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::compression::{Packed, Packer};
use super::decoding::Undecodable;
use crate::cluster_key::ClusterKey;

/// How many deleted UIDs are remembered, so that the late answer to a write cannot bring
/// a deleted object back.
pub(crate) const DELETED_UIDS_MAX: usize = 1024;

#[derive(Clone, Debug)]
pub enum Change<K> {
    Applied(Arc<K>),
    Deleted(Arc<K>),
}

impl<K> Change<K> {
    pub fn object(&self) -> &Arc<K> {
        match self {
            Self::Applied(object) | Self::Deleted(object) => object,
        }
    }
}

/// `(namespace, name)`; the namespace is empty for kinds without one.
type ObjectKey = (String, String);

pub struct Index<K> {
    cluster_of: fn(&K) -> Option<ClusterKey>,
    pack: fn(&K) -> serde_json::Result<Vec<u8>>,
    unpack: fn(&[u8]) -> serde_json::Result<K>,
    inner: RwLock<Inner>,
}

#[derive(Default)]
struct Inner {
    objects: BTreeMap<Arc<ObjectKey>, CachedObject>,
    by_cluster: HashMap<Arc<ClusterKey>, BTreeSet<Arc<ObjectKey>>>,
    /// For each watch that is listing its objects, the objects that it has listed so far.
    listing: HashMap<Scope, HashSet<ObjectKey>>,
    /// Objects that exist but cannot be decoded.
    unread: BTreeMap<ObjectKey, Undecodable>,
    deleted_uids: VecDeque<String>,
    packer: Packer,
    changes: u64,
}

#[derive(Clone)]
struct CachedObject {
    uid: Option<String>,
    version: Option<String>,
    cluster: Option<Arc<ClusterKey>>,
    object: Packed,
}

/// The part of the API one watch covers: a namespace, or all of them.
pub type Scope = Option<String>;

impl<K: Resource<DynamicType = ()> + Clone> Index<K> {
    /// An empty index; `cluster_of` says which cluster an object belongs to.
    pub fn new(cluster_of: fn(&K) -> Option<ClusterKey>) -> Self
    where
        K: Serialize + DeserializeOwned,
    {
        Self {
            cluster_of,
            pack: |object| serde_json::to_vec(object),
            unpack: |text| serde_json::from_slice(text),
            inner: RwLock::default(),
        }
    }

    pub fn get(&self, namespace: &str, name: &str) -> Option<Arc<K>> {
        let key = (namespace.to_owned(), name.to_owned());
        let held = self.read().objects.get(&key).cloned();
        self.unpacked(&held?)
    }

    /// The object of this name, if it still has this UID.
    pub fn get_exactly(&self, namespace: &str, name: &str, uid: &str) -> Option<Arc<K>> {
        let object = self.get(namespace, name);
        object.filter(|object| object.meta().uid.as_deref() == Some(uid))
    }

    /// Every object of a cluster, by name.
    pub fn of_cluster(&self, cluster: &ClusterKey) -> Vec<Arc<K>> {
        let held: Vec<CachedObject> = {
            let inner = self.read();
            let keys = inner.by_cluster.get(cluster).into_iter().flatten();
            keys.filter_map(|key| inner.objects.get(key).cloned())
                .collect()
        };
        held.iter().filter_map(|held| self.unpacked(held)).collect()
    }

    pub fn all(&self) -> Vec<Arc<K>> {
        let held: Vec<CachedObject> = self.read().objects.values().cloned().collect();
        held.iter().filter_map(|held| self.unpacked(held)).collect()
    }

    /// A counter that grows with every change of the index.
    pub fn changes(&self) -> u64 {
        self.read().changes
    }

    pub fn clusters(&self) -> Vec<ClusterKey> {
        let inner = self.read();
        inner.by_cluster.keys().map(|key| (**key).clone()).collect()
    }

    pub fn len(&self) -> usize {
        self.read().objects.len()
    }

    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    pub fn cluster_of(&self, object: &K) -> Option<ClusterKey> {
        (self.cluster_of)(object)
    }

    /// Applies an event of the watch over `scope`, and returns the changes.
    pub fn handle(&self, scope: &Scope, event: Event<K>) -> Vec<Change<K>> {
        let mut inner = self.write();
        match event {
            Event::Init => {
                inner.listing.insert(scope.clone(), HashSet::new());
                Vec::new()
            }
            Event::InitApply(object) => {
                let key = key_of(object.meta());
                if let Some(seen) = inner.listing.get_mut(scope) {
                    seen.insert(key);
                }
                self.put(&mut inner, object)
            }
            Event::Apply(object) => self.put(&mut inner, object),
            Event::Delete(object) => {
                let gone = inner.remove(&key_of(object.meta()), object.meta().uid.as_deref());
                self.deleted(gone)
            }
            Event::InitDone => {
                let seen = inner.listing.remove(scope).unwrap_or_default();
                let covers =
                    |key: &ObjectKey| scope.as_ref().is_none_or(|namespace| *namespace == key.0);
                inner
                    .unread
                    .retain(|key, _| !covers(key) || seen.contains(key));
                let missing: Vec<Arc<ObjectKey>> = inner
                    .objects
                    .keys()
                    .filter(|key| covers(key) && !seen.contains(&***key))
                    .cloned()
                    .collect();
                missing
                    .iter()
                    .flat_map(|key| self.deleted(inner.remove(key, None)))
                    .collect()
            }
        }
    }

    /// Applies a watch event for an object that cannot be decoded. The last decoded version stays
    /// in the cache, because the object still exists.
    pub fn handle_unread(&self, scope: &Scope, event: Event<Box<Undecodable>>) -> Vec<Change<K>> {
        let mut inner = self.write();
        match event {
            Event::InitApply(object) | Event::Apply(object) => {
                let key = key_of(&object.metadata);
                if let Some(seen) = inner.listing.get_mut(scope) {
                    seen.insert(key.clone());
                }
                // Remove the cached object if its UID differs, because it was then deleted and
                // created again.
                let held = inner.objects.get(&key);
                let other = held.is_some_and(|held| held.uid != object.metadata.uid);
                let gone = other.then(|| inner.remove(&key, None)).flatten();
                inner.unread.insert(key, *object);
                self.deleted(gone)
            }
            Event::Delete(object) => {
                let uid = object.metadata.uid.as_deref();
                let gone = inner.remove(&key_of(&object.metadata), uid);
                self.deleted(gone)
            }
            Event::Init | Event::InitDone => Vec::new(),
        }
    }

    pub fn unread(&self) -> Vec<Undecodable> {
        self.read().unread.values().cloned().collect()
    }

    /// Whether an object that the cluster's plan depends on cannot be decoded.
    pub fn hides(&self, cluster: &ClusterKey) -> bool {
        let inner = self.read();
        let mut unread = inner.unread.values();
        unread.any(|object| object.freezes(cluster))
    }

    /// Stores the result of a write, so that the next reconcile sees at least this
    /// version.
    pub fn absorb(&self, mut object: K) {
        // Drop the managed fields, because they are large and the operator does not use them.
        object.meta_mut().managed_fields = None;
        let mut inner = self.write();
        let uid = object.meta().uid.as_ref();
        let buried = uid.is_some_and(|uid| inner.deleted_uids.contains(uid));
        if !buried {
            self.put(&mut inner, object);
        }
    }

    /// Removes a deleted object from the cache, if the UID matches.
    pub fn forget(&self, namespace: &str, name: &str, uid: &str) {
        let mut inner = self.write();
        let key = (namespace.to_owned(), name.to_owned());
        let held = inner.objects.get(&key);
        if held.is_some_and(|held| held.uid.as_deref() == Some(uid)) {
            inner.remove(&key, None);
        }
    }

    fn put(&self, inner: &mut Inner, object: K) -> Vec<Change<K>> {
        let key = key_of(object.meta());
        let meta = object.meta();
        if let Some(held) = inner.objects.get(&key) {
            let before = (&held.uid, &held.version);
            if !supersedes(before, (&meta.uid, &meta.resource_version)) {
                return Vec::new();
            }
        }
        let text = match (self.pack)(&object) {
            Ok(text) => text,
            Err(error) => {
                // This should not happen, because a decoded object can always be encoded. If it
                // does, keep the previously cached version.
                tracing::error!(kind = %K::kind(&()), name = key.1, %error, "cannot cache an object");
                return Vec::new();
            }
        };
        let held = CachedObject {
            uid: meta.uid.clone(),
            version: meta.resource_version.clone(),
            cluster: (self.cluster_of)(&object).map(Arc::new),
            object: inner.packer.pack(text),
        };
        inner.insert(key, held);
        vec![Change::Applied(Arc::new(object))]
    }

    fn deleted(&self, gone: Option<CachedObject>) -> Vec<Change<K>> {
        let gone = gone.and_then(|held| self.unpacked(&held));
        gone.map(Change::Deleted).into_iter().collect()
    }

    fn unpacked(&self, held: &CachedObject) -> Option<Arc<K>> {
        let text = held.object.text().map_err(|error| error.to_string());
        let object = text.and_then(|text| (self.unpack)(&text).map_err(|error| error.to_string()));
        match object {
            Ok(object) => Some(Arc::new(object)),
            Err(error) => {
                tracing::error!(kind = %K::kind(&()), %error, "a cached object is damaged");
                None
            }
        }
    }

    fn read(&self) -> RwLockReadGuard<'_, Inner> {
        self.inner.read().unwrap_or_else(PoisonError::into_inner)
    }

    fn write(&self) -> RwLockWriteGuard<'_, Inner> {
        self.inner.write().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Inner {
    fn insert(&mut self, key: ObjectKey, mut held: CachedObject) {
        self.changes += 1;
        let of = (&held.uid, &held.version);
        let unread = self.unread.get(&key).map(|unread| &unread.metadata);
        if unread.is_some_and(|it| supersedes((&it.uid, &it.resource_version), of)) {
            self.unread.remove(&key);
        }
        let key = Arc::new(key);
        let before = self.objects.remove(&key).and_then(|before| before.cluster);
        if before != held.cluster {
            self.leave(before.as_deref(), &key);
        }
        if let Some(cluster) = held.cluster.take() {
            let known = self.by_cluster.get_key_value(&cluster);
            let cluster = known.map_or(cluster, |(known, _)| Arc::clone(known));
            let keys = self.by_cluster.entry(Arc::clone(&cluster)).or_default();
            keys.replace(Arc::clone(&key));
            held.cluster = Some(cluster);
        }
        self.objects.insert(key, held);
    }

    fn leave(&mut self, cluster: Option<&ClusterKey>, key: &ObjectKey) {
        let Some(cluster) = cluster else {
            return;
        };
        if let Some(keys) = self.by_cluster.get_mut(cluster) {
            keys.remove(key);
            if keys.is_empty() {
                self.by_cluster.remove(cluster);
            }
        }
    }

    /// Removes the entry under `key`, unless its UID differs from `uid`.
    fn remove(&mut self, key: &ObjectKey, uid: Option<&str>) -> Option<CachedObject> {
        let unread = self.unread.get(key);
        if unread.is_some_and(|it| uid.is_none() || it.metadata.uid.as_deref() == uid) {
            self.unread.remove(key);
        }
        let held = self.objects.get(key)?;
        if uid.is_some() && held.uid.as_deref() != uid {
            return None;
        }
        let gone = self.objects.remove(key)?;
        self.changes += 1;
        if let Some(uid) = gone.uid.clone() {
            if self.deleted_uids.len() == DELETED_UIDS_MAX {
                self.deleted_uids.pop_front();
            }
            self.deleted_uids.push_back(uid);
        }
        self.leave(gone.cluster.as_deref(), key);
        Some(gone)
    }
}

fn key_of(meta: &ObjectMeta) -> ObjectKey {
    (
        meta.namespace.clone().unwrap_or_default(),
        meta.name.clone().unwrap_or_default(),
    )
}

type Version<'a> = (&'a Option<String>, &'a Option<String>);

/// Whether `incoming` is newer than `held`.
///
/// The resource versions of one object grow. If a version is not a number, the order is
/// unknown and `incoming` wins.
fn supersedes(held: Version<'_>, incoming: Version<'_>) -> bool {
    let number = |of: &Option<String>| -> Option<u128> { of.as_ref()?.parse().ok() };
    if held.0 != incoming.0 {
        return true;
    }
    match (number(held.1), number(incoming.1)) {
        (Some(held), Some(incoming)) => incoming > held,
        _ => true,
    }
}

#[cfg(test)]
mod tests {
    use dynomite_api::annotations::LABEL_INSTANCE;
    use k8s_openapi::api::core::v1::ConfigMap;
    use kube::ResourceExt;

    use super::*;

    fn object(namespace: &str, name: &str, uid: &str, version: u32) -> ConfigMap {
        let mut object = ConfigMap::default();
        object.metadata.namespace = Some(namespace.into());
        object.metadata.name = Some(name.into());
        object.metadata.uid = Some(uid.into());
        object.metadata.resource_version = Some(version.to_string());
        object.metadata.labels = Some([(LABEL_INSTANCE.to_owned(), "ring".to_owned())].into());
        object
    }

    fn names(index: &Index<ConfigMap>) -> Vec<String> {
        let key = ClusterKey {
            namespace: "a".into(),
            name: "ring".into(),
        };
        let objects = index.of_cluster(&key);
        objects.iter().map(|o| o.name_any()).collect()
    }

    #[test]
    fn a_relist_removes_what_it_does_not_show_and_only_in_its_scope() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        let scope = Some("a".to_owned());
        for o in [
            object("a", "x", "1", 1),
            object("a", "y", "2", 1),
            object("b", "z", "3", 1),
        ] {
            index.handle(&scope, Event::Apply(o));
        }
        index.handle(&scope, Event::Init);
        index.handle(&scope, Event::InitApply(object("a", "y", "2", 1)));
        let changes = index.handle(&scope, Event::InitDone);
        assert!(matches!(&changes[..], [Change::Deleted(o)] if o.name_any() == "x"));
        assert_eq!(names(&index), ["y"]);
        assert!(index.get("b", "z").is_some());
    }

    #[test]
    fn a_relist_holds_no_object_twice() {
        const OBJECTS: usize = 1000;
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        let of = |i: usize, version| object("a", &format!("x{i}"), &format!("uid{i}"), version);
        for version in 1..=3 {
            index.handle(&None, Event::Init);
            for i in 0..OBJECTS {
                let changes = index.handle(&None, Event::InitApply(of(i, version)));
                assert_eq!(changes.len(), 1);
            }
            assert!(index.handle(&None, Event::InitDone).is_empty());
            assert_eq!((index.len(), names(&index).len()), (OBJECTS, OBJECTS));
        }
        index.handle(&None, Event::Init);
        let changes = index.handle(&None, Event::InitApply(of(0, 3)));
        assert!(changes.is_empty(), "it is held already");
    }

    #[test]
    fn an_object_that_changes_its_cluster_is_found_there_only() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        index.handle(&None, Event::Apply(object("a", "x", "1", 1)));
        let mut moved = object("a", "x", "1", 2);
        moved.metadata.labels = Some([(LABEL_INSTANCE.to_owned(), "other".to_owned())].into());
        index.handle(&None, Event::Apply(moved));
        assert!(names(&index).is_empty());
        let other: Vec<String> = index.clusters().iter().map(ToString::to_string).collect();
        assert_eq!(other, ["a/other"]);
    }

    #[test]
    fn an_event_older_than_our_own_write_changes_nothing() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        index.absorb(object("a", "x", "1", 7));
        assert!(
            index
                .handle(&None, Event::Apply(object("a", "x", "1", 5)))
                .is_empty()
        );
        // A recreated object can have any resource version. Only its UID tells it apart.
        assert_eq!(
            index
                .handle(&None, Event::Apply(object("a", "x", "2", 6)))
                .len(),
            1
        );
    }

    #[test]
    fn an_object_that_becomes_undecodable_stays_cached() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        let ring = ClusterKey {
            namespace: "a".into(),
            name: "ring".into(),
        };
        let unread = |uid: &str, version| {
            Box::new(Undecodable {
                metadata: object("a", "x", uid, version).metadata,
                cluster: Some(ring.clone()),
                has_not_begun: false,
                why: "a test".into(),
            })
        };
        index.handle(&None, Event::Apply(object("a", "x", "1", 1)));
        index.handle_unread(&None, Event::Apply(unread("1", 3)));
        // A late response to an earlier write must not clear the undecodable version.
        index.absorb(object("a", "x", "1", 2));
        assert!(index.hides(&ring));
        index.handle(&None, Event::Init);
        index.handle_unread(&None, Event::InitApply(unread("1", 3)));
        assert!(index.handle(&None, Event::InitDone).is_empty());
        assert_eq!(names(&index), ["x"]);

        let changes = index.handle_unread(&None, Event::Apply(unread("2", 4)));
        assert!(matches!(&changes[..], [Change::Deleted(_)]), "another one");
        assert!(names(&index).is_empty() && index.hides(&ring));
        index.handle(&None, Event::Apply(object("a", "x", "2", 5)));
        assert!(!index.hides(&ring), "it was corrected");
    }

    #[test]
    fn a_late_answer_does_not_bring_a_deleted_object_back() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        index.handle(&None, Event::Apply(object("a", "x", "1", 1)));
        index.handle(&None, Event::Delete(object("a", "x", "1", 3)));
        index.absorb(object("a", "x", "1", 2));
        assert!(names(&index).is_empty());
    }

    #[test]
    fn a_stale_delete_spares_the_successor() {
        let index = Index::new(ClusterKey::of_child::<ConfigMap>);
        index.handle(&None, Event::Apply(object("a", "x", "2", 9)));
        assert!(
            index
                .handle(&None, Event::Delete(object("a", "x", "1", 3)))
                .is_empty()
        );
        index.forget("a", "x", "1");
        assert_eq!(names(&index), ["x"]);
        index.forget("a", "x", "2");
        assert!(names(&index).is_empty());
    }
}
