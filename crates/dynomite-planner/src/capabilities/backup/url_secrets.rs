//! Warns if the URL of a backup store in the spec contains a secret. Also removes such secrets from
//! statuses, where older operator releases have copied them.

use dynomite_api::contract::{BackupPlace, ServiceUrl, without_url_secrets};
use dynomite_api::crd::{
    BackupPhase, DynomiteBackupStatus, DynomiteRestoreStatus, RestorePhase, VerificationPhase,
};
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Condition;

use crate::reason;
use crate::ring::backup_store::{Pinned, provider};
use crate::spec::Cluster;
use crate::wait::Notice;

/// Warns about secrets in the URLs of backup stores. Backups still run, because older releases
/// accepted such URLs.
pub(crate) fn notices(cluster: &Cluster) -> impl Iterator<Item = Notice> {
    let stores = cluster.spec.backup.iter().flat_map(|it| &it.stores);
    stores.filter_map(|store| {
        let given = provider(store);
        (given.with_urls(ServiceUrl::public) != given).then(|| {
            let message = format!(
                "an endpoint of store {} in spec.backup.stores has a login or a query, and everybody who may read this resource can see it. A login there has no effect, and a query is sent with every request, which the service may then refuse. Put the keys or the SAS token into a Secret, name it in credentialsSecret, take them out of the URL, and then rotate them",
                store.name
            );
            Notice::informs(reason::SECRET_IN_URL, message)
        })
    })
}

/// Removes the secrets from URLs in a backup's status. Messages are cleaned only after the backup
/// and its verification have finished.
pub(crate) fn clean_backup(status: &mut DynomiteBackupStatus) {
    if may_have_secret(&status.place)
        && let Ok(place) = serde_json::from_str::<BackupPlace>(&status.place)
        && place.public() != place
    {
        status.place = serde_json::to_string(&place.public()).unwrap_or_default();
    }
    let verification = status.verification.as_mut();
    let is_verified_now = verification
        .as_ref()
        .is_some_and(|it| it.phase == VerificationPhase::Running);
    if status.phase.is_some_and(BackupPhase::is_final) && !is_verified_now {
        let retention = status.retention.as_mut().filter(|_| status.retention_done);
        let messages = status.tokens.iter_mut().map(|it| &mut it.message);
        let messages = messages
            .chain([&mut status.message])
            .chain(verification.map(|it| &mut it.message))
            .chain(retention.map(|it| &mut it.message));
        clean_messages(messages, &mut status.conditions);
    }
}

/// Like [`clean_backup`], for a restore. This is needed because a restore's status keeps the URLs
/// for ever, in each token's field `load`.
pub(crate) fn clean_restore(status: &mut DynomiteRestoreStatus) {
    for token in &mut status.tokens {
        if may_have_secret(&token.load)
            && let Ok(mut pinned) = serde_json::from_str::<Pinned>(&token.load)
            && pinned.place.public() != pinned.place
        {
            pinned.place = pinned.place.public();
            token.load = serde_json::to_string(&pinned).unwrap_or_default();
        }
    }
    if status.phase.is_some_and(RestorePhase::is_final) {
        let messages = status.tokens.iter_mut().map(|it| &mut it.message);
        clean_messages(
            messages.chain([&mut status.message]),
            &mut status.conditions,
        );
    }
}

fn clean_messages<'a>(
    messages: impl Iterator<Item = &'a mut String>,
    conditions: &'a mut [Condition],
) {
    let all = messages.chain(conditions.iter_mut().map(|it| &mut it.message));
    for message in all.filter(|it| may_have_secret(it)) {
        *message = without_url_secrets(message);
    }
}

/// Whether `text` may contain a URL with a secret. The check is cheap, because every reconcile runs
/// it on every status.
fn may_have_secret(text: &str) -> bool {
    text.contains("://") && text.contains(['@', '?', '#'])
}
