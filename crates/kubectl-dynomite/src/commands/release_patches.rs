//! Builds the patches that take a ring's spec from release 0.6 to this release, and back. The two
//! releases read an absent field differently.

use anyhow::{Context as _, Result};
use dynomite_api::contract::{ConsistencyLevel, HomeRole};
use dynomite_api::crd::{
    Afterwards, ClientTlsMode, Durability, DynomiteClusterSpec, EffectiveStatus, PastAccess,
    ResolvedAccess, RingFacts,
};
use dynomite_protocol::store::Ability;
use serde_json::{Value, json};

use crate::kubernetes::CORE;
use crate::output;
use crate::ring::Ring;

fn command(ring: &Ring, spec: &Value) -> String {
    let (name, flags) = (ring.name(), ring.api().location_flags());
    let patch = json!({"spec": spec});
    format!("kubectl patch dyn {name} {flags} --type merge --patch '{patch}'")
}

fn follows(ring: &Ring) -> bool {
    let home = ring.status().and_then(|it| it.home.as_ref());
    home.is_some_and(|it| it.role == HomeRole::Following)
}

fn has_local_writes(spec: &DynomiteClusterSpec) -> bool {
    spec.home.as_ref().is_some_and(|it| it.local_writes)
}

/// The lines that end with the patch which removes the stored defaults of 0.6. They look like
/// choices, so the operator leaves them alone. Empty if the spec has none.
pub(super) fn after_upgrade(ring: &Ring) -> Vec<String> {
    let spec = ring.spec();
    let is_old = |level| level == Some(ConsistencyLevel::DcOne) && spec.racks.len() != 2;
    let has_old_read = is_old(spec.consistency.read);
    let fields = [
        (has_old_read, "consistency", "read"),
        (is_old(spec.consistency.write), "consistency", "write"),
        (
            spec.recovery.afterwards == Some(Afterwards::Serve),
            "recovery",
            "afterwards",
        ),
    ];
    let (mut patch, mut names) = (json!({}), Vec::new());
    for (_, group, field) in fields.into_iter().filter(|it| it.0) {
        patch[group][field] = Value::Null;
        names.push(format!("{group}.{field}"));
    }
    if names.is_empty() {
        return names;
    }
    let mut lines = vec![format!(
        "these fields have the unsafe values that release 0.6 stored by default: {}",
        names.join(", ")
    )];
    if spec.racks.len() == 2 {
        lines.push(
            "the levels stay DC_ONE, because two racks have no majority after one failure"
                .to_owned(),
        );
    }
    if has_old_read && follows(ring) && !has_local_writes(spec) {
        lines.push("after the patch, this region's reads need the home, and fail while it is unreachable: to keep them local, take \"read\" out of the patch".to_owned());
    }
    lines.push(format!(
        "unless you chose these values, remove them: {}",
        command(ring, &patch)
    ));
    lines
}

/// Prints the patch that writes every default into the spec, because the operator of 0.6 reads an
/// absent field as open, `DC_ONE` and `Memory`. Only the command goes to standard output.
pub(super) async fn show_downgrade(ring: &Ring) -> Result<()> {
    let unseen = "the operator has not resolved this ring's defaults: run this while the operator of 0.7 is running, and `kubectl dynomite status` shows the ring's current spec";
    let status = ring.current_status().and_then(|it| it.effective.as_ref());
    let effective = status.context(unseen)?;
    let name = format!("configmaps/{}-tokens", ring.name());
    let record: Value = ring.api().get(CORE, &name).await?;
    let text = record["data"][ResolvedAccess::KEY].as_str();
    let in_force = text.and_then(ResolvedAccess::parse).context(unseen)?;
    let (spec, mut notes) = (ring.spec(), Vec::new());
    let mut patch = consistency_in_full(spec, effective, &mut notes);
    (patch["access"], patch["tls"]) = access_in_full(spec, in_force, &mut notes);
    // For Kvrocks and memcached, 0.6 would take the default image of this release literally.
    let image = spec.clone().with_defaults_of_kind().store.image;
    if image != spec.store.image {
        patch["store"]["image"] = json!(image);
    }
    if spec.racks.len() == 1 && [effective.read, effective.write] != [ConsistencyLevel::DcOne; 2] {
        notes.push("release 0.6 allows only DC_ONE in one rack, so a follower ring's reads may be stale: remove spec.consistency again before you add racks under 0.7");
    }
    for note in notes {
        output::note(note);
    }
    output::sentence(&command(ring, &patch))
}

fn consistency_in_full(
    spec: &DynomiteClusterSpec,
    effective: &EffectiveStatus,
    notes: &mut Vec<&'static str>,
) -> Value {
    let level = |level| match spec.racks.len() {
        ..3 => ConsistencyLevel::DcOne,
        _ => level,
    };
    let mut durability = effective.durability;
    if durability == Durability::Disk && has_local_writes(spec) {
        durability = Durability::Memory;
        notes.push("release 0.6 refuses Disk together with home.localWrites, so a power cut can lose writes: to keep Disk, switch local writes off in this ring first");
    }
    let mut patch = json!({
        "consistency": {
            "read": level(effective.read),
            "write": level(effective.write),
            "durability": durability,
        },
        "recovery": {"afterwards": effective.afterwards},
    });
    if effective.syncs && effective.durability == Durability::Memory {
        for (name, value) in spec.store.kind.sync_settings() {
            patch["store"]["settings"][name] = json!(value);
        }
    }
    patch
}

/// `spec.access` and `spec.tls` in the terms of 0.6, where any `access` asks for a password.
fn access_in_full(
    spec: &DynomiteClusterSpec,
    in_force: ResolvedAccess,
    notes: &mut Vec<&'static str>,
) -> (Value, Value) {
    let mut resolved = spec.resolved_access(&RingFacts {
        // Keep the peers as they are, because 0.6 would not be Ready while it waits for their TLS.
        awaits_upgrade: true,
        access: PastAccess::Known(Box::new(in_force)),
        ..RingFacts::default()
    });
    if resolved.clients() == ClientTlsMode::Disabled {
        resolved.tls.client_certificates = None;
    }
    let mut access = json!(resolved.access);
    if resolved.has_password() {
        access["passwordRequired"] = Value::Null;
    } else if spec.store.kind.has(Ability::Passwords) || !resolved.needs_certificate() {
        let given = &resolved.access;
        if given.metrics_token_secret.is_some() || given.description_token_secret.is_some() {
            notes.push("release 0.6 has bearer tokens only together with a password, so the metrics and the topology will need no token");
        }
        access = Value::Null;
    }
    (access, json!(resolved.tls))
}
