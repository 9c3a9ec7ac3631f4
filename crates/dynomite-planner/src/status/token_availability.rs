//! Whether each token can be served: its headroom, and full stores that keep it from taking writes.

use dynomite_api::Token;
use dynomite_api::crd::TokenStatus;

use super::StatusInput;
use crate::ask_for_one_order;
use crate::ring::Node;
use crate::ring::quorum_racks::Headroom;

/// The end of both messages.
const FINDINGS: &str = "memory or room on its volume, stands in status.racks[].nodes[].findings";

/// Why the replicas of a token take no writes, if their stores are the cause.
pub(super) fn why(replicas: &[&Node<'_>], required: usize) -> Option<String> {
    let mut leaders = replicas
        .iter()
        .filter(|it| ask_for_one_order::leads(it))
        .peekable();
    if let Some(name) = leaders.peek().map(|leader| &leader.name) {
        return leaders.all(|it| it.refuses_writes()).then(|| {
            format!("the store of its leader {name} refuses writes: what it needs, {FINDINGS}")
        });
    }
    let (refusing, others): (Vec<&Node<'_>>, Vec<_>) =
        replicas.iter().partition(|node| node.refuses_writes());
    let taking = others.iter().filter(|node| node.may_serve()).count();
    if refusing.is_empty() || taking >= required {
        return None;
    }
    let names: Vec<&str> = refusing.iter().map(|node| node.name.as_str()).collect();
    Some(format!(
        "{taking} replicas take writes, the consistency needs {required}. The stores of {} refuse \
         them: what each needs, {FINDINGS}",
        names.join(", ")
    ))
}

impl StatusInput<'_> {
    /// How many replicas of a token serve and how many a quorum needs, among the racks that count.
    pub(super) fn headroom(&self, token: Token) -> Headroom {
        let serves = |node: &Node<'_>| self.serves(node);
        self.ring.headroom_where(self.cluster, token, None, &serves)
    }

    /// The ready replicas of each token, in order of the tokens.
    pub(super) fn tokens(&self) -> Vec<TokenStatus> {
        let mut tokens = self.ring.tokens.by_ordinal.clone();
        tokens.sort_unstable();
        tokens
            .into_iter()
            .map(|token| {
                let counted = self.headroom(token);
                let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
                let (ready, required) = (number(counted.ready), number(counted.required));
                TokenStatus {
                    token,
                    ready,
                    required,
                    headroom: ready.cast_signed().saturating_sub_unsigned(required),
                    leader: None,
                    voters: Vec::new(),
                    behind: Vec::new(),
                    wait_ends_at: None,
                }
            })
            .collect()
    }

    /// Whether every token can be served; `None` when too little is known.
    pub(super) fn available(&self) -> Option<bool> {
        let mut verdict = Some(true);
        for token in &self.ring.tokens.by_ordinal {
            let counted = self.headroom(*token);
            if counted.at_best < counted.required {
                return Some(false);
            }
            if counted.ready < counted.required {
                verdict = None;
            }
        }
        verdict
    }

    /// Names a token with too few stores that take writes, and the remedy. The token still answers
    /// reads.
    pub(super) fn writes_refused(&self) -> Option<String> {
        let write = self.cluster.consistency.write;
        let required = write.required(self.ring.counted.racks(self.cluster));
        self.ring.tokens.by_ordinal.iter().find_map(|token| {
            let replicas: Vec<_> = self.ring.replicas(*token).collect();
            let why = why(&replicas, required)?;
            Some(format!("token {token}: {why}"))
        })
    }
}
