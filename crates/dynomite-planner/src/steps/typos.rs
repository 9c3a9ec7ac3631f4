//! Reports typos in the spec and in annotations that the API server does not reject. Each gets a
//! message with the correct form. No typo stops the operator from repairing the ring.

use std::sync::LazyLock;

use dynomite_api::annotations::{
    ANNOTATION_ACCEPT_LOSS, ANNOTATION_ACCEPT_MISSED_WRITES, ANNOTATION_AUTOSCALER,
    ANNOTATION_BACKUP, ANNOTATION_CATALOG, ANNOTATION_CHECK_SIZE, ANNOTATION_LOAD_AGAIN,
    ANNOTATION_MAINTENANCE_UNTIL, ANNOTATION_NO_LEADERS_IN, ANNOTATION_REPLACE, ANNOTATION_RESTORE,
    ANNOTATION_SKIP_CHECKS, ANNOTATION_UPDATE_IMAGES,
};
use dynomite_api::contract::without_url_secrets;

use crate::capabilities::backup::url_secrets;
use crate::capabilities::roll::image_name;
use crate::helpers::{kubectl, quantity};
use crate::objects::metadata;
use crate::observed::store_kind;
use crate::reason;
use crate::ring::{Node, Ring};
use crate::spec::{Cluster, Violation};
use crate::wait::Notice;

pub(super) const CLUSTER: &str = "the DynomiteCluster";
const POD: &str = "a node's pod";

/// The annotations that users set, and the object that each belongs on.
const ANNOTATIONS: [(&str, &str); 13] = [
    (ANNOTATION_CHECK_SIZE, CLUSTER),
    (ANNOTATION_AUTOSCALER, CLUSTER),
    (ANNOTATION_BACKUP, CLUSTER),
    (ANNOTATION_RESTORE, CLUSTER),
    (ANNOTATION_CATALOG, CLUSTER),
    (ANNOTATION_MAINTENANCE_UNTIL, CLUSTER),
    (ANNOTATION_NO_LEADERS_IN, CLUSTER),
    (ANNOTATION_ACCEPT_MISSED_WRITES, CLUSTER),
    (ANNOTATION_UPDATE_IMAGES, CLUSTER),
    (ANNOTATION_SKIP_CHECKS, CLUSTER),
    (ANNOTATION_REPLACE, POD),
    (ANNOTATION_ACCEPT_LOSS, POD),
    (ANNOTATION_LOAD_AGAIN, "a DynomiteRestore"),
];

/// How many characters of a wrong value a message quotes.
const SHOWN: usize = 80;

/// A notice for each typo in the resource and on the pods of its ring.
pub(super) fn notices(cluster: &Cluster, ring: &Ring<'_>) -> Vec<Notice> {
    let left_out = cluster.left_out.iter().map(|Violation { field, message }| {
        if field.starts_with("spec.pod.") {
            let text = format!("{field}: {message}. Until then, other changes of the pods and of the ring's size wait too");
            return Notice::asks_person(reason::FIELD_LEFT_OUT, text);
        }
        let text = format!("{field}: {message}. The ring runs without this field until you correct it");
        Notice::waits(reason::FIELD_LEFT_OUT, text)
    });
    let is_consent = |key: &str| key == ANNOTATION_ACCEPT_LOSS && cluster.spec.home.is_some();
    let keys = cluster
        .annotation_keys
        .iter()
        .filter(|key| !is_consent(key));
    let annotations = keys
        .filter_map(|key| wrong_key(key, CLUSTER, CLUSTER))
        .chain(wrong_approval(cluster))
        .chain(wrong_autoscaler(cluster))
        .chain(wrong_racks(cluster))
        .chain(store_kind::refused_annotations(cluster))
        .chain(ring.nodes.iter().flat_map(|node| on_pod(cluster, node)));
    left_out
        .chain(annotations.map(|message| Notice::informs(reason::ANNOTATION_IGNORED, message)))
        .chain(
            tiny_amounts(cluster).map(|message| Notice::informs(reason::AMOUNT_TOO_SMALL, message)),
        )
        .chain(metadata::notice(cluster))
        .chain(floating_tag(cluster))
        .chain(url_secrets::notices(cluster))
        .collect()
}

fn floating_tag(cluster: &Cluster) -> Option<Notice> {
    let image = &cluster.spec.store.image;
    image_name::floats(image).then(|| {
        let message = format!("spec.store.image is {image}, so a new pod may get another release than its replicas, without a check: put the minor version that runs now into the tag, as in valkey:8.1");
        Notice::informs(reason::FLOATING_TAG, message)
    })
}

/// A message if `key` is one of the operator's annotations, but is misspelled or set on the wrong
/// kind of object.
fn wrong_key(key: &str, kind: &str, object: &str) -> Option<String> {
    fn letters(key: &str) -> String {
        let letters = key.to_ascii_lowercase().replace(['-', '_'], "");
        letters.trim_end_matches('s').to_owned()
    }
    static OURS: LazyLock<[String; ANNOTATIONS.len()]> =
        LazyLock::new(|| ANNOTATIONS.map(|(ours, _)| letters(ours)));
    let typed = letters(key);
    let (right, home) = ANNOTATIONS[OURS.iter().position(|ours| *ours == typed)?];
    (key != right || kind != home).then(|| {
        format!("annotation {key} on {object} has no effect: remove it, and set {right} on {home}")
    })
}

/// Checks the annotation that keeps leaders out of racks: it must not list an unknown rack, or
/// every rack.
fn wrong_racks(cluster: &Cluster) -> Option<String> {
    let (named, racks) = (
        &cluster.no_leaders_in,
        cluster
            .racks
            .iter()
            .map(|rack| rack.name.clone())
            .collect::<Vec<_>>(),
    );
    let fault = match named.iter().find(|it| !racks.contains(it)) {
        Some(unknown) => format!("{:?}, which is not a rack", shown(unknown)),
        None if racks.iter().all(|it| named.contains(it)) => {
            "every rack, and one must lead".to_owned()
        }
        None => return None,
    };
    Some(format!(
        "annotation {ANNOTATION_NO_LEADERS_IN} names {fault}: name some of {}",
        racks.join(", ")
    ))
}

fn wrong_autoscaler(cluster: &Cluster) -> Option<String> {
    let value = cluster.autoscaler.as_deref()?;
    (!matches!(value, "horizontal" | "vertical")).then(|| {
        format!(
            "annotation {ANNOTATION_AUTOSCALER} is {:?} and has no effect: set it to horizontal or vertical",
            shown(value)
        )
    })
}

/// Checks that the value of the annotation that approves an upgrade is an image name. An image that
/// was approved for an earlier upgrade does not count as a typo.
fn wrong_approval(cluster: &Cluster) -> Option<String> {
    let value = cluster.approved_image.as_ref()?;
    let image = &cluster.defaults.sidecar_image;
    let names_image = value.contains([':', '/']) && image_name::fault(value).is_none();
    (value != image && !names_image).then(|| {
        format!(
            "annotation {ANNOTATION_UPDATE_IMAGES} is {:?} and has no effect: its value is the operator's image, {image}",
            shown(value)
        )
    })
}

/// Checks the annotations on a node's pod. These annotations tell the operator to discard data. So
/// the operator only reports a value that is nearly right, and never acts on it.
fn on_pod(cluster: &Cluster, node: &Node<'_>) -> Vec<String> {
    let (name, uid, namespace) = (&node.name, node.pod_uid(), &cluster.id.namespace);
    let annotations = node.pod.and_then(|pod| pod.metadata.annotations.as_ref());
    let typo = |(key, value): (&String, &String)| {
        let (named, more) = match key.as_str() {
            ANNOTATION_ACCEPT_LOSS => (value.as_str(), ""),
            ANNOTATION_REPLACE => (
                value.strip_suffix(",force").unwrap_or(value),
                ", perhaps followed by \",force\"",
            ),
            _ => return wrong_key(key, POD, &format!("pod {name}")),
        };
        (named != uid).then(|| {
            format!(
                "annotation {key} on pod {name} is {:?} and has no effect. Its value is the pod's UID{more}: {}",
 shown(value), kubectl::annotate("pod", name, namespace, key, uid)
            )
        })
    };
    annotations.into_iter().flatten().filter_map(typo).collect()
}

fn shown(value: &str) -> String {
    without_url_secrets(value).chars().take(SHOWN).collect()
}

/// Messages about memory and volume sizes that lack their unit or have the wrong one. The API
/// server accepts such sizes in a new ring, because the ring still runs with them.
fn tiny_amounts(cluster: &Cluster) -> impl Iterator<Item = String> {
    let spec = &cluster.spec;
    let containers = [
        ("store.resources", &spec.store.resources),
        ("dynomite.resources", &spec.dynomite.resources),
        ("pod.sidecarResources", &spec.pod.sidecar_resources),
    ];
    let requests = containers.into_iter().filter_map(|(field, resources)| {
        let amount = resources.as_ref()?.requests.as_ref()?.get("memory")?;
        Some((format!("{field}.requests.memory"), &amount.0, "Mi"))
    });
    let size = ("storage.size".to_owned(), &spec.storage.size.0, "Gi");
    requests
        .chain(cluster.has_volumes().then_some(size))
        .filter(|(_, amount, _)| quantity::parse(amount) != Some(0))
        .filter_map(|(field, amount, unit)| {
            let meant = quantity::meant(amount, unit)?;
            Some(format!(
                "spec.{field} is {amount}, which is less than 1Mi: did you mean {meant}?"
            ))
        })
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;
    use crate::fake_cluster::FakeCluster;
    use crate::wait::Wait;

    fn said(world: &FakeCluster, reason: &str) -> String {
        let waits = world.waits();
        let waits = waits.iter().filter(|wait| wait.reason() == reason);
        waits.map(Wait::message).collect()
    }

    fn set(world: &mut FakeCluster, field: &str, value: Value) {
        let mut spec = json!(world.resource.spec);
        spec[field] = value;
        world.edit(|old| *old = serde_json::from_value(spec).expect("a spec"));
    }

    #[test]
    fn a_ring_heals_while_its_spec_has_a_slip() {
        let seeds = |seed| json!([{"name": "dc2", "seeds": [seed]}]);
        let describe = json!([{"name": "dc2", "describe": "http://h:0/admin/cluster_describe"}]);
        let itself =
            json!({"cron": "@daily", "sourceCluster": {"name": "ring", "namespace": "data"}});
        for (field, value, words) in [
            (
                "remoteDatacenters",
                seeds("h:8101:r:dc3:1"),
                "rack:dc2:token",
            ),
            ("remoteDatacenters", seeds("h:81010:r:dc2:1"), "seeds[0]"),
            ("remoteDatacenters", describe, "from 1 to 65535"),
            ("refresh", itself, "is this cluster itself"),
        ] {
            let mut world = FakeCluster::settled(3, 1);
            set(&mut world, field, value);
            world.kill("ring-a-0");
            for _ in 0..20 {
                world.pass();
            }
            assert!(world.lives["ring-a-0"].proof.is_some(), "{words}");
            assert_eq!(world.reasons().first(), Some(&"FieldLeftOut"));
            assert!(said(&world, "FieldLeftOut").contains(words), "{words}");
        }
    }

    #[test]
    fn a_nearly_right_annotation_on_a_pod_gets_the_command_and_does_nothing() {
        let settled = FakeCluster::settled(3, 1);
        let uid = settled.pod_uid("ring-a-0");
        let annotated = |key: &str, value: &str| {
            let mut world = settled.clone();
            let pod = world.observed.pods.get_mut("ring-a-0").expect("a pod");
            let annotations = pod.metadata.annotations.get_or_insert_default();
            annotations.insert(key.to_owned(), value.to_owned());
            world
        };
        for key in [ANNOTATION_REPLACE, ANNOTATION_ACCEPT_LOSS] {
            for form in ["true", "", "ring-a-0", "UID ", "'UID'", "UID, force"] {
                let world = annotated(key, &form.replace("UID", &uid));
                let said = said(&world, "AnnotationIgnored");
                assert!(said.ends_with(&format!("{key}={uid}")), "{form}: {said}");
                assert!(!world.plan().actions.iter().any(|p| p.action.disrupts()));
            }
            assert_eq!(said(&annotated(key, &uid), "AnnotationIgnored"), "");
        }
        let forced = annotated(ANNOTATION_REPLACE, &format!("{uid},force"));
        assert_eq!(said(&forced, "AnnotationIgnored"), "");
        let misplaced = annotated(ANNOTATION_BACKUP, "now");
        assert!(said(&misplaced, "AnnotationIgnored").ends_with(CLUSTER));
    }

    #[test]
    fn a_nearly_right_annotation_on_the_cluster_gets_the_right_form() {
        let mut world = FakeCluster::settled(3, 1);
        let image = world.defaults.sidecar_image.clone();
        for (key, value, end) in [
            (
                "dynomite.io/Backups",
                "now",
                "dynomite.io/backup on the DynomiteCluster",
            ),
            (
                "dynomite.io/acceptLoss",
                "1",
                "dynomite.io/accept-loss on a node's pod",
            ),
            (ANNOTATION_LOAD_AGAIN, "1", "on a DynomiteRestore"),
            (ANNOTATION_UPDATE_IMAGES, "true", &image),
            (ANNOTATION_UPDATE_IMAGES, &format!("{image} "), &image),
            (ANNOTATION_UPDATE_IMAGES, &image, ""),
            (ANNOTATION_UPDATE_IMAGES, "example.com/operator:earlier", ""),
            ("example.com/backup", "now", ""),
        ] {
            world.resource.metadata.annotations = Some([(key.to_owned(), value.to_owned())].into());
            let said = said(&world, "AnnotationIgnored");
            assert!(said.ends_with(end), "{key}={value}: {said}");
            assert_eq!(said.is_empty(), end.is_empty(), "{key}={value}: {said}");
        }
    }

    #[test]
    fn a_tiny_amount_is_named_with_the_likely_unit() {
        let request = |memory| json!({"resources": {"requests": {"memory": memory}}});
        let mut world = FakeCluster::settled(3, 1);
        set(&mut world, "store", request("0"));
        assert_eq!(said(&world, "AmountTooSmall"), "");
        set(&mut world, "store", request("64m"));
        set(&mut world, "storage", json!({"size": 10}));
        let said = said(&world, "AmountTooSmall");
        assert!(
            said.contains("mean 64Mi?") && said.contains("mean 10Gi?"),
            "{said}"
        );
    }
}
