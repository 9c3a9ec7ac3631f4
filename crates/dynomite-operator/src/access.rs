//! Reads and writes the objects that configure a ring's access control: Secrets, ACL files, the
//! `NetworkPolicy` and cert-manager's Certificate. They are polled by name, never listed or
//! watched.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_api::annotations::ANNOTATION_APPLIED_HASH;
use dynomite_api::contract::Hidden;
use dynomite_planner::{
    AccessSources, AccessWrite, Cluster, Content, Plan, Seen, SourceKind, SourceName, SourceObject,
    password_of,
};
use futures::future::join_all;
use kube::api::{
    Api, ApiResource, DeleteParams, DynamicObject, GroupVersionKind, Patch, Preconditions,
};
use serde_json::{Map, Value, json};
use tokio::time::Instant;

use crate::api::{patch_parameters, post_parameters};
use crate::apply_error::ApplyError;
use crate::authority::inspection;
use crate::authority::{self, KEY_CA, KEY_CERTIFICATE, KEY_PRIVATE};
use crate::certificates::cache::CertificateCache;
use crate::context::Context;

/// How often the objects are read for a ring whose spec uses any of them.
pub(crate) const IN_USE_POLL_INTERVAL: Duration = Duration::from_mins(1);
/// How often they are read for any other ring.
const UNUSED_POLL_INTERVAL: Duration = Duration::from_hours(1);
/// The shortest polling interval while the plan waits for one of the objects. The interval grows
/// the longer the plan waits.
const MIN_AWAITED_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// How long the reads of a credential may fail before the status says so.
const UNREADABLE_GRACE_PERIOD: Duration = Duration::from_secs(30);

/// A cache of one ring's access control objects, as they were last read or written.
#[derive(Debug, Default)]
pub struct AccessCache {
    objects: BTreeMap<SourceName, Seen<Option<SourceObject>>>,
    /// When all objects were last read, with the DynomiteCluster's generation and a digest of its
    /// annotations at that time.
    read: Option<(Instant, i64, String)>,
    /// Since when the plan has waited for one of the objects.
    awaited_since: Option<Instant>,
    /// For each object whose reads fail, the time of the first failure.
    failing_since: BTreeMap<SourceName, Instant>,
}

impl AccessCache {
    pub fn note(&mut self, plan: &Plan, now: Instant) {
        let since = self.awaited_since.unwrap_or(now);
        self.awaited_since = plan.waits_for_sources().then_some(since);
    }

    /// Makes the next reconcile read all objects again.
    pub(crate) fn expire(&mut self) {
        self.read = None;
    }

    /// Records the result of a read. The last content stays in use while the API server is
    /// unreachable. But a credential may have been revoked meanwhile, so it becomes unknown after
    /// [`UNREADABLE_GRACE_PERIOD`].
    fn take(
        &mut self,
        name: &SourceName,
        read: Result<Option<SourceObject>, String>,
        is_credential: bool,
        now: Instant,
    ) {
        let seen = match read {
            Ok(object) => {
                self.failing_since.remove(name);
                Seen::Known(object)
            }
            Err(why) => {
                let since = *self.failing_since.entry(name.clone()).or_insert(now);
                let is_outdated =
                    is_credential && now.duration_since(since) >= UNREADABLE_GRACE_PERIOD;
                if !is_outdated && self.objects.get(name).is_some_and(exists) {
                    return;
                }
                Seen::Unknown(why)
            }
        };
        self.objects.insert(name.clone(), seen);
    }

    fn is_due(&self, cluster: &Cluster, now: Instant) -> bool {
        let is_in_use =
            cluster.has_access() || cluster.has_gateway() || cluster.spec.network_policy.is_some();
        let longest = if is_in_use {
            IN_USE_POLL_INTERVAL
        } else {
            UNUSED_POLL_INTERVAL
        };
        let pause = self.awaited_since.map_or(longest, |since| {
            (now.duration_since(since) / 4).clamp(MIN_AWAITED_POLL_INTERVAL, longest)
        });
        self.read
            .as_ref()
            .is_none_or(|(at, generation, annotations)| {
                *generation != cluster.generation
                    || *annotations != cluster.annotations_digest
                    || now.duration_since(*at) >= pause
            })
    }
}

fn exists(seen: &Seen<Option<SourceObject>>) -> bool {
    matches!(seen, Seen::Known(Some(_)))
}

fn api(ctx: &Context, namespace: &str, kind: SourceKind) -> (Api<DynamicObject>, ApiResource) {
    let (group, kind, plural) = match kind {
        SourceKind::Secret => ("", "Secret", "secrets"),
        SourceKind::ConfigMap => ("", "ConfigMap", "configmaps"),
        SourceKind::NetworkPolicy => ("networking.k8s.io", "NetworkPolicy", "networkpolicies"),
        SourceKind::Certificate => ("cert-manager.io", "Certificate", "certificates"),
    };
    let resource =
        ApiResource::from_gvk_with_plural(&GroupVersionKind::gvk(group, "v1", kind), plural);
    let api = Api::namespaced_with(ctx.client.clone(), namespace, &resource);
    (api, resource)
}

/// Reads the objects that are not cached yet or are due for a poll. Returns all objects.
pub async fn look(
    ctx: &Context,
    cache: &mut AccessCache,
    cluster: &Cluster,
    now: Instant,
) -> AccessSources {
    let mut names = cluster.access_sources();
    // Keep tracking a Certificate that was removed from the spec, because it still has to be
    // deleted.
    let left = |(name, seen): (&SourceName, _)| {
        (name.kind == SourceKind::Certificate && exists(seen)).then(|| name.clone())
    };
    names.extend(cache.objects.iter().filter_map(left));
    cache.objects.retain(|name, _| names.contains(name));
    cache.failing_since.retain(|name, _| names.contains(name));
    if cache.is_due(cluster, now) {
        cache.read = Some((now, cluster.generation, cluster.annotations_digest.clone()));
    } else {
        names.retain(|name| !cache.objects.contains_key(name));
    }
    let namespace = &cluster.id.namespace;
    let reads = names.iter().map(|name| read(ctx, namespace, name));
    let credentials = cluster.credential_sources();
    for (name, read) in names.iter().zip(join_all(reads).await) {
        cache.take(name, read, credentials.contains(name), now);
    }
    let mut sources = AccessSources {
        objects: cache.objects.clone(),
        operator_namespace: ctx.client.default_namespace().to_owned(),
        ..AccessSources::default()
    };
    match (random_text(), random_text()) {
        (Some(password), Some(salt)) => sources.random = [password, salt],
        // Without random numbers no password can be generated. Report no objects, so that the
        // planner does not try.
        _ => sources.objects.clear(),
    }
    sources
}

async fn read(
    ctx: &Context,
    namespace: &str,
    name: &SourceName,
) -> Result<Option<SourceObject>, String> {
    match api(ctx, namespace, name.kind).0.get(&name.name).await {
        Ok(object) => Ok(Some(understood(name.kind, object))),
        Err(kube::Error::Api(status)) if status.code == 404 => Ok(None),
        Err(error) => Err(ctx.failed("observe", &error).message),
    }
}

fn random_text() -> Option<Hidden> {
    let mut bytes = [0; 32];
    let provider = dynomite_tls::provider();
    provider.secure_random.fill(&mut bytes).ok()?;
    Some(password_of(&bytes))
}

fn understood(kind: SourceKind, mut object: DynamicObject) -> SourceObject {
    let text = |value: &Value| match kind {
        SourceKind::Secret => String::from_utf8(STANDARD.decode(value.as_str()?).ok()?).ok(),
        _ => value.as_str().map(str::to_owned),
    };
    let data = object.data["data"].as_object().into_iter().flatten();
    let entries: BTreeMap<String, Hidden> = data
        .filter_map(|(key, value)| Some((key.clone(), text(value)?.into())))
        .collect();
    let entry = |key: &str| entries.get(key).map(|text| text.reveal().as_bytes());
    let authorities = entry(KEY_CA).unwrap_or_default();
    let key = entry(KEY_PRIVATE).unwrap_or_default();
    let certificate =
        entry(KEY_CERTIFICATE).map(|chain| inspection::server_facts(chain, key, authorities));
    let authorities = inspection::authorities(authorities);
    object.metadata.managed_fields = None;
    if let Some(annotations) = &mut object.metadata.annotations {
        annotations.retain(|key, _| key == ANNOTATION_APPLIED_HASH);
    }
    SourceObject {
        metadata: object.metadata,
        entries,
        certificate,
        authorities,
        spec: object.data.get_mut("spec").map_or_default(Value::take),
    }
}

/// Writes or deletes one access control object. After a failure, the next reconcile reads all
/// objects again.
pub async fn write(
    ctx: &Context,
    cache: &mut AccessCache,
    certificates: &CertificateCache,
    write: &AccessWrite,
) -> Result<(), ApplyError> {
    ctx.leadership.check()?;
    let written = send(ctx, cache, certificates, write).await;
    match written {
        Ok(object) => {
            let object = object.map(|object| understood(write.name.kind, object));
            let name = write.name.clone();
            cache.objects.insert(name, Seen::Known(object));
            Ok(())
        }
        Err(error) => {
            cache.expire();
            match error {
                ApplyError::Api(error) => Err(ApplyError::of_write(error)),
                error => Err(error),
            }
        }
    }
}

async fn send(
    ctx: &Context,
    cache: &AccessCache,
    certificates: &CertificateCache,
    write: &AccessWrite,
) -> Result<Option<DynamicObject>, ApplyError> {
    let name = &write.name.name;
    let namespace = write.metadata.namespace.as_deref().unwrap_or_default();
    let (api, resource) = api(ctx, namespace, write.name.kind);
    let fields = match &write.content {
        Content::Entries { kind, entries } => {
            let entries = entries
                .iter()
                .map(|(key, text)| (key, text.reveal().as_bytes()));
            secret_fields(kind, entries)
        }
        Content::Certificate(names) => {
            let ca = certificates.ca().ok_or(ApplyError::Outdated)?;
            let entries = authority::new_server(&ca.secret, names, ctx.now())?;
            let entries = entries.iter().map(|(key, bytes)| (key, bytes.0.as_slice()));
            secret_fields("Opaque", entries)
        }
        Content::Spec(spec) => json!({"spec": spec}),
        Content::Nothing => {
            let seen = Preconditions {
                uid: write.seen.as_ref().map(|seen| seen.uid.clone()),
                resource_version: None,
            };
            api.delete(name, &DeleteParams::default().preconditions(seen))
                .await?;
            return Ok(None);
        }
    };
    let mut object = DynamicObject::new(name, &resource).data(fields);
    object.metadata.clone_from(&write.metadata);
    let Some(seen) = &write.seen else {
        return Ok(Some(api.create(&post_parameters(), &object).await?));
    };
    object.metadata.resource_version = Some(seen.version.clone());
    // Leave `type` out of the patch, because a Secret's type cannot be changed.
    object
        .data
        .as_object_mut()
        .map(|fields| fields.remove("type"));
    if let Some(Seen::Known(Some(held))) = cache.objects.get(&write.name) {
        let entries = held.entries.keys().map(|key| (key.clone(), Value::Null));
        let held = json!({"data": entries.collect::<Map<_, _>>(), "spec": held.spec});
        for part in ["data", "spec"] {
            if let Some(wanted) = object.data.get_mut(part) {
                remove_the_rest(wanted, &held[part]);
            }
        }
    }
    let patch = Patch::Merge(&object);
    Ok(Some(api.patch(name, &patch_parameters(), &patch).await?))
}

fn secret_fields<'a>(kind: &str, entries: impl Iterator<Item = (&'a String, &'a [u8])>) -> Value {
    let encoded = entries.map(|(key, bytes)| (key.clone(), Value::from(STANDARD.encode(bytes))));
    json!({"type": kind, "data": encoded.collect::<Map<_, _>>()})
}

/// Adds `null` to the merge patch `wanted` for each field that only the existing object (`held`)
/// has, so that the patch removes those fields.
fn remove_the_rest(wanted: &mut Value, held: &Value) {
    let (Some(wanted), Some(held)) = (wanted.as_object_mut(), held.as_object()) else {
        return;
    };
    for (key, held) in held {
        remove_the_rest(wanted.entry(key).or_insert(Value::Null), held);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_patch_removes_what_is_no_longer_wanted_at_any_depth() {
        let mut wanted = json!({"selector": {"a": "1"}, "ingress": [1]});
        let held = json!({"selector": {"a": "2", "b": "3"}, "ingress": [2, 3], "egress": [4]});
        remove_the_rest(&mut wanted, &held);
        let patch = json!({"selector": {"a": "1", "b": null}, "ingress": [1], "egress": null});
        assert_eq!(wanted, patch);
    }

    #[test]
    fn a_credential_that_stays_unreadable_becomes_unknown() {
        let (name, begin) = (SourceName::secret("users"), Instant::now());
        for is_credential in [true, false] {
            let mut cache = AccessCache::default();
            let mut is_known_after = |minutes: u32, can_read: bool| {
                let read = can_read.then(|| Some(SourceObject::default()));
                let read = read.ok_or_else(|| "forbidden".to_owned());
                cache.take(
                    &name,
                    read,
                    is_credential,
                    begin + IN_USE_POLL_INTERVAL * minutes,
                );
                exists(&cache.objects[&name])
            };
            assert!(is_known_after(0, true) && is_known_after(1, false));
            assert!(is_known_after(2, true) && is_known_after(3, false));
            assert_eq!(is_known_after(4, false), !is_credential);
        }
    }

    #[test]
    fn no_content_of_a_secret_is_printed() {
        let secret = json!({
            "apiVersion": "v1", "kind": "Secret",
            "metadata": {"name": "s", "annotations": {"last-applied": "canary"}},
            "data": {"password": STANDARD.encode("canary"), "binary": STANDARD.encode([255])},
        });
        let read = understood(
            SourceKind::Secret,
            serde_json::from_value(secret).expect("an object"),
        );
        assert_eq!(
            read.entries,
            [("password".to_owned(), "canary".into())].into()
        );
        assert!(!format!("{read:?}").contains("canary"));
    }

    #[test]
    fn generated_passwords_differ_and_need_no_quoting() {
        let [one, other] = [(); 2].map(|()| random_text().expect("randomness"));
        assert_ne!(one, other);
        let is_plain = one.reveal().bytes().all(|it| it.is_ascii_alphanumeric());
        assert!(is_plain && one.reveal().len() == 32);
    }
}
