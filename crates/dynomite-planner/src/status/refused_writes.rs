//! Whether full stores keep a token from taking writes.

use crate::ask_for_one_order;
use crate::ring::Node;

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
