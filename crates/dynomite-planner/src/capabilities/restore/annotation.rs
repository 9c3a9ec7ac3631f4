//! Creates the restore that the cluster's annotation requests.
//!
//! A repeated restore would destroy the writes since the first. So a restore begins only after the
//! annotation is removed, and a value that has been restored is refused. Argo CD or Flux sets the
//! annotation again each time the operator removes it.

use dynomite_api::annotations::ANNOTATION_RESTORE;
use dynomite_api::contract::without_url_secrets;
use dynomite_api::crd::{DynomiteRestore, DynomiteRestoreSpec, RestoreFrom, RestorePhase};
use dynomite_snapshot::layout::BackupId;
use jiff::Timestamp;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;
use kube::ResourceExt;

use super::interruption::is_given_up;
use super::new_restore;
use crate::observed::Observed;
use crate::plan::{Action, Step};
use crate::reason;
use crate::ring::provenance;
use crate::spec::Cluster;
use crate::turns::restores::{is_open, phase};

/// How many characters of the annotation's value go into the restore's name, beside the cluster's
/// name and a number.
const VALUE_MAX: usize = 150;

/// How many characters of an invalid value an Event quotes. The length of an Event is limited.
const QUOTE_MAX: usize = 100;

/// Creates the restore that the annotation asks for, then removes the annotation.
pub(crate) fn on_annotation(cluster: &Cluster, observed: &Observed, step: &mut Step) {
    let Some(value) = &cluster.restore_asked else {
        return;
    };
    let response = answer(cluster, observed, value);
    let event = match response.and_then(|it| refuse_repeat(cluster, observed, it)) {
        Ok(Response::Make(restore)) => {
            step.act(Action::MakeRestore(restore), "the annotation asks for it");
            return;
        }
        Ok(Response::There(name)) => Action::normal(
            reason::RESTORE_REQUESTED,
            format!("DynomiteRestore {name} exists, as the annotation requests"),
        ),
        Err(why) => {
            let quoted: String = without_url_secrets(value).chars().take(QUOTE_MAX).collect();
            let message = format!("annotation {ANNOTATION_RESTORE} is {quoted:?}: {why}");
            Action::warning(reason::RESTORE_REFUSED, message)
        }
    };
    step.answer(ANNOTATION_RESTORE, value, event);
}

/// Refuses a new restore if the annotation has restored the same value before. A REST call does not
/// need this check, because no tool applies a call again.
fn refuse_repeat(
    cluster: &Cluster,
    observed: &Observed,
    response: Response,
) -> Result<Response, String> {
    let Response::Make(new) = &response else {
        return Ok(response);
    };
    let name = new.name_any();
    let mut past = provenance::restores::with_spec(cluster, observed, &new.spec);
    match past.find(|it| stem(&it.name) == stem(&name)) {
        None => Ok(response),
        Some(earlier) => Err(format!(
            "DynomiteRestore {} already restored this value at {}. It does not run again, because \
             the ring would lose the writes since then. Remove the annotation from your manifest. \
             To restore that data anyway, create a DynomiteRestore with a new name",
            earlier.name, earlier.at
        )),
    }
}

/// A restore's name without the number at its end; `None` if the name has no such number.
fn stem(name: &str) -> Option<&str> {
    let (stem, number) = name.rsplit_once('-')?;
    number.parse::<usize>().is_ok().then_some(stem)
}

pub(crate) enum Response {
    Make(Box<DynomiteRestore>),
    /// An unfinished restore with this name already matches the request.
    There(String),
}

/// Responds to a request to restore `value`. An error says why the request is refused.
pub(crate) fn answer(
    cluster: &Cluster,
    observed: &Observed,
    value: &str,
) -> Result<Response, String> {
    let (from, text) = read(observed, value)?;
    let spec = DynomiteRestoreSpec {
        cluster: cluster.id.name.clone(),
        from,
        ..DynomiteRestoreSpec::default()
    };
    let same: Vec<&DynomiteRestore> = observed
        .restores
        .values()
        .filter(|restore| is_open(cluster, observed, restore) && wants(restore, &spec))
        .collect();
    if let Some(there) = same.iter().find(|restore| !goes_back(restore)) {
        return Ok(Response::There(there.name_any()));
    }
    // Refuse the request while a matching restore is being aborted, because a new restore could
    // undo the administrator's decision to abort.
    if let Some(given_up) = same.first() {
        let name = given_up.name_any();
        return Err(format!(
            "DynomiteRestore {name} for this value is being aborted; annotate again when that has ended"
        ));
    }
    let name = free_name(cluster, observed, &text);
    Ok(Response::Make(Box::new(new_restore(cluster, name, spec))))
}

/// Parses the annotation's value. Also returns the text for the restore's name.
fn read(observed: &Observed, value: &str) -> Result<(RestoreFrom, String), String> {
    let mut from = RestoreFrom::default();
    let mut text = value.to_owned();
    if value == "latest" {
        from.latest = Some(true);
    } else if observed.backups.contains_key(value) {
        from.backup = Some(value.to_owned());
    } else if BackupId::parse(value).is_some() {
        from.id = Some(value.to_owned());
    } else if let Some(at) = time(value) {
        from.as_of = Some(Time(at));
        text = at.strftime("%Y%m%dt%H%M%Sz").to_string();
    } else {
        return Err(
            "it is neither a DynomiteBackup of this cluster, nor the directory of a backup, nor latest, nor \
                    a time such as 2026-11-20T00:00:00Z"
                .to_owned(),
        );
    }
    Ok((from, text))
}

/// Parses a time in RFC 3339, truncated to whole seconds as in Kubernetes objects. A date alone is
/// rejected as ambiguous: its start and its end differ by a day of writes.
fn time(value: &str) -> Option<Timestamp> {
    let fine = |byte: u8| byte.is_ascii_digit() || b"TtZz+-:.".contains(&byte);
    let plain = value.contains(':') && value.bytes().all(fine);
    let at: Timestamp = plain.then(|| value.parse().ok())??;
    Timestamp::from_second(at.as_second()).ok()
}

/// Whether a restore has this spec, apart from `abort`.
fn wants(restore: &DynomiteRestore, spec: &DynomiteRestoreSpec) -> bool {
    let wanted = DynomiteRestoreSpec {
        abort: false,
        ..restore.spec.clone()
    };
    wanted == *spec
}

/// Whether an unfinished restore is expected to end without the new data, because it is aborted or
/// rolling back.
fn goes_back(restore: &DynomiteRestore) -> bool {
    match phase(restore) {
        RestorePhase::RollingBack => true,
        // In this phase all tokens have loaded the backup, so the restore can no longer be rolled
        // back.
        RestorePhase::Leveling => false,
        _ => is_given_up(restore),
    }
}

/// The name of a new restore. It ends with the number of earlier restores of the same value, so a
/// retried request gets the same name.
fn free_name(cluster: &Cluster, observed: &Observed, text: &str) -> String {
    let fine = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    let lower = text.chars().map(|c| c.to_ascii_lowercase());
    let text: String = lower
        .map(|c| if fine(c) { c } else { '-' })
        .take(VALUE_MAX)
        .collect();
    let base = cluster.annotation_restore_stem(&text);
    let taken = |number: usize| observed.restores.contains_key(&format!("{base}-{number}"));
    let is_earlier = |name: &str| stem(name) == Some(base.as_str());
    let mut number = observed.restores.keys().filter(|n| is_earlier(n)).count();
    while taken(number) {
        number += 1;
    }
    format!("{base}-{number}")
}
