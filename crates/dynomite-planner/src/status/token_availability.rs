//! Decides whether each token can be served. A token needs enough ready replicas, and their stores
//! must not be too full or too busy to accept writes.

use dynomite_api::Token;
use dynomite_api::contract::{OrderFacts, OrderRole, REASON_SLOW_REQUEST};
use dynomite_api::crd::TokenStatus;
use k8s_openapi::apimachinery::pkg::apis::meta::v1::Time;

use super::StatusInput;
use crate::ring::quorum_racks::Headroom;
use crate::ring::{Node, write_order};

/// The common ending of the two messages about stores that refuse writes.
const FINDINGS: &str =
    "memory or free space on its volume, is shown in status.racks[].nodes[].findings";

/// Why a token accepts no writes, if the cause is that its stores refuse them, for example because
/// they are full.
pub(super) fn why(replicas: &[&Node<'_>], required: usize) -> Option<String> {
    // A partitioned replica may also act as a leader. Ignore it if another leader has the majority.
    let has_majority = |node: &Node<'_>| node.order().is_some_and(|it| it.majority);
    let any_majority = replicas.iter().any(|it| has_majority(it));
    let mut leaders = replicas
        .iter()
        .filter(|it| write_order::leads(it) && has_majority(it) == any_majority)
        .peekable();
    if let Some(name) = leaders.peek().map(|leader| &leader.name) {
        return leaders.all(|it| it.refuses_writes()).then(|| {
            format!("the store of its leader {name} refuses writes: what it needs, {FINDINGS}")
        });
    }
    let (refusing, others): (Vec<&Node<'_>>, Vec<_>) =
        replicas.iter().partition(|node| node.refuses_writes());
    let taking = others.iter().filter(|node| node.may_serve()).count();
    // Report nothing if all refusing stores replicate from the home, because such a store applies
    // the home's writes even beyond its memory limit.
    if refusing.iter().all(|node| node.follows_home()) || taking >= required {
        return None;
    }
    let names: Vec<&str> = refusing.iter().map(|node| node.name.as_str()).collect();
    Some(format!(
        "{taking} replicas accept writes, the consistency needs {required}. The stores of {} refuse \
         them: what each needs, {FINDINGS}",
        names.join(", ")
    ))
}

/// Why all writes to a token are blocked, if a slow request in a store is the cause. The token's
/// nodes stay ready meanwhile.
fn why_busy(replicas: &[&Node<'_>], required: usize) -> Option<String> {
    let (busy, others): (Vec<&Node<'_>>, Vec<_>) = replicas.iter().partition(|node| {
        let mut findings = node.heard().into_iter().flat_map(|it| &it.findings);
        findings.any(|it| it.reason == REASON_SLOW_REQUEST)
    });
    let leads = |nodes: &[&Node<'_>]| nodes.iter().any(|it| write_order::leads(it));
    let taking = others.iter().filter(|node| node.may_serve()).count();
    let name = &busy.first()?.name;
    (taking < required || leads(&busy) && !leads(&others)).then(|| {
        format!(
            "writes wait while the store of {name} works on a slow request: wait for its end, or \
             send SCRIPT KILL if it is a script"
        )
    })
}

impl StatusInput<'_> {
    /// How many replicas of a token serve, and how many the consistency level needs. Only the racks
    /// that count for a quorum are considered.
    pub(super) fn headroom(&self, token: Token) -> Headroom {
        let serves = |node: &Node<'_>| self.serves_token(node);
        let mut counted = self.ring.headroom_where(self.cluster, token, None, &serves);
        if counted.ready >= counted.required {
            return counted;
        }
        // Treat the token as served if one replica reaches the home. In a leaderless ring at
        // `DC_ONE`, one running replica is enough too, even if its rack does not count for quorums.
        let serves_alone = |it: &Node<'_>| {
            let is_classical = it.order().is_none() && !self.cluster.needs_majority();
            self.runs(it) && (is_classical || it.reaches_home())
        };
        if self.ring.holders(token).any(serves_alone) {
            counted.ready = counted.required;
            return counted;
        }
        // In a leaderless ring, also count a node that cannot reach a quorum itself, if some other
        // engine does reach a quorum. The node still answers the engines that can reach it.
        let reaches_quorum = |node: &Node<'_>| {
            let reaches = |it: &OrderFacts| {
                let is_classical = it.role == OrderRole::Classical;
                is_classical && !it.refuses_quorum && (node.token == token || !it.misses_token)
            };
            self.runs(node) && write_order::facts(node).is_some_and(reaches)
        };
        let answers = |it: &Node<'_>| {
            let is_left_out = self.is_cut_from_quorum(it) && it.has_proof() && !it.terminating();
            serves(it).map(|serves| serves || is_left_out)
        };
        if self.ring.all().any(reaches_quorum) {
            counted = self
                .ring
                .headroom_where(self.cluster, token, None, &answers);
        } else if !self.has_majority(token) {
            // Without a leader, the voting replicas do not serve. Count them anyway, to show that
            // fewer replicas have to return. Stay one below the quorum, so that the token still
            // shows as unavailable.
            let voters = self.voters(token).count();
            counted.ready = counted.ready.max(voters.min(counted.required - 1));
        } else if counted.at_best >= counted.required {
            // Treat the token as served, because its engines report a majority. So they reach
            // enough of the replicas that the operator cannot reach.
            counted.ready = counted.required;
        }
        counted
    }

    /// The status of each token and its replicas, sorted by token.
    pub(super) fn tokens(&self) -> Vec<TokenStatus> {
        let mut tokens = self.ring.tokens.by_ordinal.clone();
        tokens.sort_unstable();
        tokens.into_iter().map(|token| self.token(token)).collect()
    }

    fn token(&self, token: Token) -> TokenStatus {
        let counted = self.headroom(token);
        let number = |count: usize| u32::try_from(count).unwrap_or(u32::MAX);
        let (ready, required) = (number(counted.ready), number(counted.required));
        let name = |node: &Node<'_>| node.name.clone();
        let behind = self.ring.holders(token).filter(|node| self.is_behind(node));
        let leader = self.leader(token).map(name);
        let leader_since = self.previous_token(token).and_then(|before| {
            if before.leader == leader {
                before.leader_since.clone()
            } else {
                leader.as_ref().map(|_| Time(self.now))
            }
        });
        TokenStatus {
            token,
            ready,
            required,
            headroom: ready.cast_signed().saturating_sub_unsigned(required),
            leader,
            leader_since,
            voters: self.voters(token).map(name).collect(),
            behind: behind.map(name).collect(),
            wait_ends_at: self.end_of_admission_wait(token).map(Time),
        }
    }

    pub(super) fn previous_token(&self, token: Token) -> Option<&TokenStatus> {
        self.previous?.tokens.iter().find(|it| it.token == token)
    }

    /// Whether a token can be served; `None` when too little is known.
    pub(super) fn is_served(&self, token: Token) -> Option<bool> {
        let counted = self.headroom(token);
        let is_served = counted.ready >= counted.required;
        (is_served || counted.at_best < counted.required).then_some(is_served)
    }

    /// The token in the worst state, with its result from `is_served`. A token that is not served
    /// comes before one whose state is unknown. `None` if all tokens are served.
    pub(super) fn scarcest(&self) -> Option<(Token, Option<bool>)> {
        let judged = self
            .owning_tokens()
            .map(|token| (token, self.is_served(token)));
        let scarce = judged.filter(|(_, is_served)| *is_served != Some(true));
        scarce.min_by_key(|(token, is_served)| (is_served.is_none(), *token))
    }

    /// Whether every token can be served; `None` when too little is known.
    pub(super) fn available(&self) -> Option<bool> {
        self.scarcest()
            .map_or(Some(true), |(_, is_served)| is_served)
    }

    /// A message about a token with too few stores that accept writes, and how to fix that. The
    /// token still answers reads.
    pub(super) fn writes_refused(&self) -> Option<String> {
        let write = self.cluster.consistency.write;
        let required = write.required(self.ring.counted.racks(self.cluster));
        self.owning_tokens().find_map(|token| {
            let replicas: Vec<_> = self.counted(token).collect();
            let why = why_busy(&replicas, required).or_else(|| why(&replicas, required))?;
            Some(format!("token {token}: {why}"))
        })
    }
}

#[cfg(test)]
mod tests;
