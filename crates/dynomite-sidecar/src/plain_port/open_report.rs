//! Filters the node's status report down to the fields that are safe to publish on the plain HTTP
//! port.
//!
//! A new field of the report is not served on the plain port until it is listed here.

use dynomite_api::contract::NodeReport;
use serde_json::{Value, json};

/// Used in place of a list of fields, for an object whose keys and values are all safe to publish.
const ALL: &str = "*";

/// The public fields of each object, by the object's path. An object that is not listed loses all
/// its string fields.
#[rustfmt::skip]
const FIELDS: &[(&str, &str)] = &[
    ("", "node podUid version features at desired phase since reason message ready proof unproven \
        awaiting store engine storeProcess engineProcess warmUp copies restartRequired findings \
        remedies lastWarmUp snapshot restore compare credentials calls linkErrors rescale savedCopy \
        archive moduleUse"),
    ("/desired", "clusterUid podUid clusterGeneration generation digest quorumRacks order log access \
        history"),
    ("/desired/history", ALL),
    ("/desired/order", "kind waitSeconds"),
    ("/desired/log", "backlogBytes yields home localWrites isDurable firstGroup"),
    ("/proof", "kind since exact before remembered servedUntil accepted isApproximate isPartial"),
    ("/unproven", "since permission account bookmark isFlawed"),
    ("/unproven/bookmark", ALL),
    ("/unproven/account", "since at complete written keys received"),
    ("/store", "runId version make role loading keys otherKeys usedMemoryBytes maxMemoryBytes \
        replicationOffset complaint modules"),
    ("/engine", "state incarnation version uptimeSeconds peersConnected received quorumRacks order \
        storeConnected unreached forwarding refused access"),
    ("/engine/order", "wanted obstacle role leader majority admitted refusesQuorum voters \
        unheardSeconds dropped position needsCopy cannotRepeat apart clockAheadMs conflicts \
        resumable resumption knowsHomes knowsDatabases knowsArchive home rescale lineage isDurable \
        refusesGrowth volumeFailure loneWrites losses"),
    ("/engine/order/losses", "id cause rack writes at"),
    ("/engine/order/resumption", "kind done left why"),
    ("/engine/order/home", "role epoch lastWriteAt hasOwnData missesDatacenter undelivered remotes \
        localWrites"),
    ("/engine/order/home/remotes", "datacenter silentSeconds epoch lag isAhead"),
    ("/engine/order/home/localWrites", "isOn pending pendingBytes oldestMillis waitingKeys \
        overwritten refused obstacle"),
    ("/engine/order/rescale", "map term isSwept progress isCopied failure holdingMs lastHoldMs \
        separable"),
    ("/engine/order/rescale/failure", "epoch cause message"),
    ("/engine/order/rescale/separable", "count example"),
    ("/engine/unreached", "datacenter rack token why"),
    ("/engine/forwarding", "incarnation missed"),
    ("/engine/refused", "command spansNodes count"),
    ("/engine/access", "id refused clearPeers"),
    ("/storeProcess", "running starts lastExit"),
    ("/engineProcess", "running starts lastExit"),
    ("/warmUp", "donor stage startedAt attempt bytesDone bytesTotal bytesTotalEstimated \
        bytesPerSecond secondsLeft lagBytes"),
    ("/findings", "reason message since remedies"),
    ("/remedies", "reason message at"),
    ("/lastWarmUp", "reason message at"),
    ("/snapshot", "backup attempt startedAt bytes storedBytes state"),
    ("/snapshot/state", "kind reason message retry entry"),
    // Publish this entry of the backup manifest in full, because the backup's own status shows it
    // too.
    ("/snapshot/state/entry", ALL),
    ("/archive", "chain isDrained failure"),
    ("/archive/chain", "name last until idleUntil"),
    ("/archive/failure", "reason message"),
    ("/restore", "restore attempt startedAt bytes bytesTotal expired state"),
    ("/restore/state", "kind reason message keys expiring elsewhere retry touched"),
    ("/compare", "ordered last left repairedHere canMerge merge outvoted"),
    ("/compare/last", "round basis startedAt finishedAt broken found"),
    ("/compare/last/broken", "reason message"),
    ("/compare/merge", "round basis startedAt finishedAt broken found"),
    ("/compare/merge/broken", "reason message"),
    ("/calls", "id wish by at"),
    ("/calls/wish", "kind name from"),
    ("/linkErrors", ALL),
    ("/rescale", "map task bytesPerSecond"),
    ("/rescale/task", "kind owners sourceTerm targetTerm"),
];

pub(super) fn of(report: &NodeReport) -> Value {
    let mut open = json!(report);
    keep_open_fields(&mut open, "");
    open
}

fn keep_open_fields(value: &mut Value, path: &str) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(|it| keep_open_fields(it, path)),
        Value::Object(fields) => {
            let listed = FIELDS.iter().find(|(of, _)| *of == path).map(|it| it.1);
            if listed == Some(ALL) {
                return;
            }
            fields.retain(|name, field| {
                keep_open_fields(field, &format!("{path}/{name}"));
                match listed {
                    Some(listed) => listed.split(' ').any(|it| it == name),
                    None => !has_text(field),
                }
            });
        }
        _ => {}
    }
}

fn has_text(value: &Value) -> bool {
    value.is_string() || value.as_array().is_some_and(|it| it.iter().any(has_text))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A sample status report with every field. It comes from the last release that published its
    /// report unfiltered.
    fn released() -> Value {
        serde_json::from_str(include_str!("released_report.json")).unwrap()
    }

    fn add_to_each_object(value: &mut Value) {
        match value {
            Value::Array(items) => items.iter_mut().for_each(add_to_each_object),
            Value::Object(fields) => {
                let whole = ["entry", "linkErrors"];
                let nested = fields
                    .iter_mut()
                    .filter(|it| !whole.contains(&it.0.as_str()));
                nested.for_each(|(_, field)| add_to_each_object(field));
                fields.insert("key".to_owned(), json!("canary"));
                fields.insert("keyNames".to_owned(), json!(["canary"]));
            }
            _ => {}
        }
    }

    #[test]
    fn the_released_fields_stay_and_lose_their_keys() {
        let open = of(&serde_json::from_value(released()).unwrap());
        let mut expected = released();
        let rescale = &mut expected["engine"]["order"]["rescale"];
        rescale["separable"]["example"] = json!("MSETNX");
        rescale["failure"]["message"] = json!("the key of 9 MiB cannot move");
        assert_eq!(open, expected);
    }

    #[test]
    fn the_facts_of_databases_are_open() {
        let mut report = released();
        report["desired"]["log"]["firstGroup"] = json!(7);
        report["store"]["otherKeys"] = json!(3);
        report["engine"]["order"]["knowsDatabases"] = json!(true);
        let open = of(&serde_json::from_value(report).unwrap());
        assert_eq!(open["desired"]["log"]["firstGroup"], 7);
        assert_eq!(open["store"]["otherKeys"], 3);
        assert_eq!(open["engine"]["order"]["knowsDatabases"], true);
    }

    /// Tests that the fields about unreplicated and lost writes are public. Without an operator,
    /// `dynomite-local` and the other nodes read these fields from the plain HTTP port.
    #[test]
    fn the_writes_at_risk_and_the_losses_are_open() {
        let mut report = released();
        report["proof"]["isPartial"] = json!(true);
        let order = &mut report["engine"]["order"];
        order["loneWrites"] = json!({"count": 3, "hasTaker": true, "hearsTaker": false});
        order["losses"] =
            json!([{"id": 1, "cause": "Conflict", "rack": "a", "writes": 2, "at": 9}]);
        let open = of(&serde_json::from_value(report.clone()).unwrap());
        for path in [
            "/proof/isPartial",
            "/engine/order/loneWrites",
            "/engine/order/losses",
        ] {
            assert_eq!(open.pointer(path), report.pointer(path), "{path}");
        }
    }

    #[test]
    fn a_new_field_is_left_out_at_every_depth() {
        let mut report = released();
        add_to_each_object(&mut report);
        keep_open_fields(&mut report, "");
        assert_eq!(report, released());
    }
}
