//! One order for the writes of a token: one replica, the leader, executes them, and the other
//! replicas repeat what its store did.
//!
//! ```text
//!  client ─▶ coordinator ─▶ replica in its rack ─▶ leader ─▶ its store executes
//!  client ◀─ coordinator ◀─ its store repeats   ◀─ entry 42: effects and answers
//! ```
//!
//! It is Raft's terms and log, kept in memory, with three changes:
//!
//! * The leader executes a write before a majority has it. A deposed leader therefore has a *tail*,
//!   and its keys are repaired.
//! * A replica that restarted has forgotten its votes, and counts again only after an *admission*.
//! * Without a majority a replica leads unelected, for `DC_ONE` only. Its entries never commit.
//!
//! | files, in reading order | contents |
//! |---|---|
//! | `switch_on_and_off`, `why_order_cannot_begin` | how the engines of a datacenter begin and end the order |
//! | `pipeline_order`, `nearest_replica` | the coordinator: a connection's requests stay in order, and reach a replica |
//! | `wiring` | between the engine's connections and the replica |
//! | `replica`, `replica_silence`, `clock_skew`, `self_report`, `message` | one replica's state, its view of the others, and their messages |
//! | `voters_and_preferred_leader`, `admit_after_restart` | which replicas count |
//! | `election`, `election_backoff`, `lead_without_majority`, `leader_handover` | the choice of a leader, and when it resigns |
//! | `leader_execute_and_commit`, `follower`, `lagging_reads` | writing, sending, confirming and committing entries; followers that fall behind |
//! | `resend_to_leader`, `direct_answers` | requests that wait for their entry, and answers that bypass the log |
//! | `slow_requests` | longer waits while a store works |
//! | `catch_up_or_full_copy`, `repair_after_partition` | joining a log to the leader's, also with a tail |
//! | `entry_log_and_trim`, `effects` | the entries, and the commands in them |
//! | `store/` | the local store as a primary or as a replica of this engine |
//! | `limits` | every wait and size |

mod admit_after_restart;
mod catch_up_or_full_copy;
mod clock_skew;
mod direct_answers;
mod effects;
mod election;
mod election_backoff;
mod entry_log_and_trim;
mod follower;
mod lagging_reads;
mod lead_without_majority;
mod leader_execute_and_commit;
mod leader_handover;
mod limits;
mod message;
mod nearest_replica;
mod pipeline_order;
mod repair_after_partition;
mod replica;
mod replica_silence;
mod resend_to_leader;
mod self_report;
mod slow_requests;
mod store;
mod switch_on_and_off;
mod voters_and_preferred_leader;
mod why_order_cannot_begin;
mod wiring;

pub(crate) use message::OrderMessage;
pub(crate) use nearest_replica::Routes;
pub(crate) use pipeline_order::Lane;
pub(crate) use replica::Replica;

pub(crate) use switch_on_and_off::Switch;

use siphasher::sip::SipHasher13;

/// A number that differs for different inputs, and is never 0. Engines of all releases compare these
/// numbers, so the algorithm is fixed.
pub(crate) fn identify(numbers: &[u64]) -> u64 {
    let bytes: Vec<u8> = numbers.iter().flat_map(|it| it.to_le_bytes()).collect();
    identify_bytes(&bytes)
}

pub(crate) fn identify_bytes(bytes: &[u8]) -> u64 {
    SipHasher13::new().hash(bytes).max(1)
}

#[cfg(test)]
mod tests {
    use super::identify;

    #[test]
    fn identifiers_are_those_of_the_released_engines() {
        assert_eq!(identify(&[0]), 13_646_096_770_106_105_413);
        assert_eq!(identify(&[1, 2, 3]), 10_001_198_531_354_766_753);
    }
}
