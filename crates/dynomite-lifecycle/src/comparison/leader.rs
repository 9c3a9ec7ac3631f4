//! Decides which value of a key wins when the replicas differ and their token has a leader.
//!
//! If the leader has executed a write to the key, its value is the original. That value wins even
//! against a majority, because all followers may have replayed the write in the same wrong way. If
//! the leader has not written the key, it got the value as a follower, and its vote counts like any
//! other.

use dynomite_api::contract::{Coverage, KeyVote, Leadership};

use super::verdict::{Verdict, has_majority, same, verdict};

/// Whether the replicas' difference in a key stems from a write of the current leader; `None` if
/// that is unknown.
pub fn leader_has_written(replicas: &[Leadership]) -> Option<bool> {
    let leader = replicas.iter().find(|it| it.leads)?;
    // If the replicas were equal at some point in the leader's term, any difference has arisen
    // since then, under this leader.
    let saw_equal = |it: &Leadership| it.equal_in.is_some() && it.equal_in == leader.term;
    let were_equal = replicas.iter().any(saw_equal);
    leader.has_written.or(were_equal.then_some(true))
}

/// Decides which value of a key wins, like [`verdict`], but lets the leader's value win against a
/// majority if the leader has written the key. Without a leader among these replicas, the result is
/// that of [`verdict`].
pub fn verdict_with_leader(votes: &[KeyVote], replicas: &[Leadership]) -> Verdict {
    let plain = verdict(votes);
    let mut leaders = (0..replicas.len()).filter(|at| replicas[*at].leads);
    let (&Verdict::Differ { winner, .. }, Some(leader)) = (&plain, leaders.next()) else {
        return plain;
    };
    let is_damaged = |at: usize| votes[at].detail().coverage == Coverage::Unreadable;
    // If no value has a majority, the leader's value wins, because quorum reads have returned it.
    // The exception is a leader without the key: its vote alone does not delete the key.
    let is_contested = !same(&votes[leader], &votes[winner])
        && (has_majority(votes, winner) || votes[leader] == KeyVote::Absent);
    // Let followers outvote the leader only if all are in its term. A follower in an earlier term
    // may still be missing writes that the leader has from earlier terms.
    let is_in_sync = |it: &Leadership| it.term.is_some() && it.term == replicas[leader].term;
    let winner = match leader_has_written(replicas) {
        _ if is_damaged(leader) => winner,
        _ if !is_contested => leader,
        Some(true) => leader,
        Some(false) if replicas.iter().all(is_in_sync) => winner,
        _ => return Verdict::Unclear,
    };
    if leaders.next().is_some() || is_damaged(winner) {
        return Verdict::Unclear;
    }
    let differs = |at: &usize| !same(&votes[*at], &votes[winner]);
    let losers = (0..votes.len()).filter(differs).collect();
    Verdict::Differ { winner, losers }
}

#[cfg(test)]
mod tests {
    use dynomite_api::contract::Term;

    use super::super::differences::tests::{differ, votes};
    use super::*;

    const fn term(counter: u64) -> Term {
        Term { counter, leader: 1 }
    }

    /// Creates `count` replicas, of which the last is the leader.
    fn replicas(count: usize, has_written: Option<bool>) -> Vec<Leadership> {
        let replica = |at| Leadership {
            term: Some(term(2)),
            leads: at == count,
            has_written: has_written.filter(|_| at == count),
            equal_in: Some(term(1)),
        };
        (1..=count).map(replica).collect()
    }

    #[test]
    fn a_leader_beats_a_majority_only_with_its_own_write() {
        for (text, has_written, expected) in [
            ("a a b", Some(true), differ(2, &[0, 1])),
            ("a a -", Some(true), differ(2, &[0, 1])),
            ("a a b", Some(false), differ(0, &[2])),
            ("- - b", Some(false), differ(0, &[2])),
            ("a a a b b", Some(false), differ(0, &[3, 4])),
            ("a a b", None, Verdict::Unclear),
            ("a b b", None, differ(2, &[0])),
            ("a b c", Some(false), differ(2, &[0, 1])),
            ("a -", Some(false), differ(0, &[1])),
            ("a -", Some(true), differ(1, &[0])),
            ("a a damaged", Some(true), differ(0, &[2])),
            ("damaged damaged a", Some(false), Verdict::Unclear),
        ] {
            let votes = votes(text);
            let found = verdict_with_leader(&votes, &replicas(votes.len(), has_written));
            assert_eq!(found, expected, "{text} {has_written:?}");
        }
    }

    #[test]
    fn a_leader_that_cannot_tell_wins_after_the_replicas_were_equal_in_its_term() {
        let mut replicas = replicas(3, None);
        replicas[0].equal_in = Some(term(2));
        assert_eq!(
            verdict_with_leader(&votes("a a b"), &replicas),
            differ(2, &[0, 1])
        );
    }

    #[test]
    fn nothing_is_decided_during_a_change_of_the_leader() {
        let changes: [fn(&mut Leadership); 2] =
            [|it| it.term = Some(term(1)), |it| it.leads = true];
        for change in changes {
            let mut replicas = replicas(3, Some(false));
            change(&mut replicas[0]);
            assert_eq!(
                verdict_with_leader(&votes("a a b"), &replicas),
                Verdict::Unclear
            );
        }
    }
}
