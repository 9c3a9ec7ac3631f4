//! Lists the code paths that the random tests should cover, and finds those that no run has
//! reached. The paths handle lost writes, repairs of replicas, merges of diverged data, and states
//! in which the ring waits.
//!
//! Each path is identified by a piece of text. The text occurs in an engine's log line, in a report
//! of lost writes, or in a reason that a sidecar or the status shows.

use std::collections::BTreeSet;

const PATHS: [(&str, &[&str]); 4] = [
    (
        "loss",
        &[
            "both sides of a partition wrote their keys",
            "no leader could merge them",
            "stopped or lost its store before another replica",
            "stopped without replicating them",
            "continued without the replicas",
            "the leader failed before it had repaired them",
            "their values win the comparison",
            "has lost its data while its replicas differed",
            "ends without files before its replicas have them",
            "is removed while it is cut off",
            "has all writes: what node",
            "is taken out while its writes are unknown",
            "no other replica has data",
        ],
    ),
    (
        "repair",
        &[
            "keys of uncommitted writes get the leader's values",
            "the store has rejected one of these commands",
            "the leader is gone before its repair",
            "it needs a backlog or a copy",
            "the store resumes from its files",
            "the saved votes are damaged",
            "the store may differ from its replicas",
            "Copied",
            "FilesKept",
            "ComparedFirst",
            "NodeBehind",
        ],
    ),
    (
        "merge",
        &[
            "WritesConflicted",
            "fetches earlier entries",
            "MergingReplicas",
        ],
    ),
    (
        "wait",
        &[
            "AwaitingAdmission",
            "NoMajority",
            "TooFewReplicas",
            "ReplicaMissing",
            "NoProvenReplica",
            "NoHeadroom",
            "NodeCutOff",
            "LeftOut",
            "OnlyCopy",
            "OtherNodeBehind",
            "OtherNodeCutOff",
            "OtherNodeDown",
            "OtherNodeUnknown",
            "PeerWarmingUp",
            "StillCounted",
            "WouldLoseData",
            "NotOnDisk",
            "VolumeFails",
            "HomeUnreachable",
            "SwitchingOver",
            "MoveFailed",
        ],
    ),
];

/// The expected code paths whose identifying text occurs in none of the `reached` log lines and
/// reasons.
pub(super) fn unreached(reached: &BTreeSet<String>) -> Vec<String> {
    let all = PATHS
        .iter()
        .flat_map(|(kind, paths)| paths.iter().map(move |it| (kind, it)));
    let missed = all.filter(|(_, path)| !reached.iter().any(|it| it.contains(**path)));
    missed
        .map(|(kind, path)| format!("{kind}: {path}"))
        .collect()
}
