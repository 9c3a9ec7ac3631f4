//! Decides which answers go into the log, and which are *direct*: sent only to the replica that has
//! forwarded the request.
//!
//! An answer in the log survives its leader, but every replica must receive and keep it. A read can
//! be executed again, so its answer is always direct. The answer of a write is direct only if it
//! exceeds the log's limits for answers, and the log then holds an error in its place. A direct
//! answer carries the index of its batch's entry, and waits for that entry like any answer. For a
//! read, that wait confirms that the leader was not deposed.

use bytes::{Bytes, BytesMut};

use super::pending::Pending;
use crate::group::{Group, Peer};
use crate::leader::Leader;
use crate::limits::{LOGGED_ANSWER_BYTES, LOGGED_ANSWERS_BYTES, SMALL_ANSWER_BYTES};
use crate::log::{Log, put_answer};
use crate::message::{Body, DirectAnswer};
use crate::output::Outbox;
use crate::store::{Dialect, Failure, Requester};

/// Splits the answers of the batch that becomes the log's next entry. Sends the direct answers,
/// which bypass the log, to their replicas. Returns the answers for the entry, and the total size
/// of the direct answers. `leader` is `None` if this replica no longer leads.
pub(crate) fn distribute<D: Dialect>(
    answers: Vec<(Requester, Bytes)>,
    leader: Option<&Leader>,
    group: &Group,
    log: &Log,
    pending: &mut Pending,
    out: &mut Outbox,
) -> (Bytes, usize) {
    let (kept, number) = (log.answer_bytes(), log.last() + 1);
    let attempt_of = |peer: &Peer| Some(leader?.progress(peer.id())?.attempt());
    let (mut logged, mut direct_bytes) = (BytesMut::new(), 0);
    let mut direct: Vec<Vec<DirectAnswer>> = vec![Vec::new(); group.peers().len()];
    for (requester, reply) in answers {
        let Requester { origin, id, .. } = requester;
        let peer = requester
            .attempt()
            .and_then(|it| group.peers().position(|peer| attempt_of(peer) == Some(it)));
        let fits = reply.len() <= SMALL_ANSWER_BYTES
            || reply.len() <= LOGGED_ANSWER_BYTES
                && kept + (logged.len() + reply.len()) as u64 <= LOGGED_ANSWERS_BYTES;
        let status = peer.and_then(|index| group[index].status());
        let needs_log = status.is_some_and(|it| !it.takes_direct_answers);
        if needs_log || fits && !requester.repeatable {
            put_answer(&mut logged, origin, id, &reply);
            continue;
        }
        if !requester.repeatable {
            put_answer(&mut logged, origin, id, &D::error(Failure::AnswerLost));
        }
        direct_bytes += reply.len();
        let answer = DirectAnswer { origin, id, reply };
        match peer {
            Some(index) => direct[index].push(answer),
            None if requester.attempt().is_none() => pending.note_answer(number, answer),
            None => {}
        }
    }
    for (peer, answers) in group.peers().zip(direct) {
        if let Some(attempt) = attempt_of(peer).filter(|_| !answers.is_empty()) {
            out.send(peer.id(), Body::Direct(attempt, number, answers));
        }
    }
    (exact(logged), direct_bytes)
}

/// Encodes the error "unknown outcome" as the answer to each of these requests. It is used when the
/// requests' entries are replaced after a store has rejected a command. Keeping their ids in the
/// log stops a retry from taking effect twice.
pub(crate) fn unknown<D: Dialect>(origins: &[(u64, u64)]) -> Bytes {
    let mut answers = BytesMut::new();
    for &(origin, id) in origins {
        put_answer(&mut answers, origin, id, &D::error(Failure::UnknownOutcome));
    }
    exact(answers)
}

/// Drops the buffer's spare capacity, because the log's memory limit counts only the length.
fn exact(bytes: BytesMut) -> Bytes {
    Vec::from(bytes).into_boxed_slice().into()
}
