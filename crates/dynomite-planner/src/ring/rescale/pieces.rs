//! Chooses which key range a rescale migrates next. A *map* assigns ranges of key hashes to owners
//! (replica groups). The hash space is split into *pieces* at every boundary of the current map and
//! of the goal map. Each piece moves once, straight to its final owner.
//!
//! ```text
//! map    |     A     |     B     |
//! goal   |   A   |   C   |   B   |
//! pieces |   A   |A>C|B>C|   B   |
//! ```

use std::collections::BTreeSet;

use dynomite_protocol::ring_map::{Owner, Owners};
use dynomite_protocol::token::Token;

/// The number of possible key hashes.
pub(crate) const RING: u64 = 1 << 32;

/// A range of key hashes that has a single owner now (`from`), and a single owner after the rescale
/// (`to`).
#[derive(Clone, Copy)]
pub(crate) struct Piece {
    pub(crate) end: Token,
    pub(crate) width: u64,
    pub(crate) from: Token,
    pub(crate) to: Token,
}

/// Splits the hash space at every boundary of both maps, and returns the pieces in ascending order.
pub(crate) fn cut(present: &Owners, goal: &Owners) -> Vec<Piece> {
    // Skip a map with a single owner. That owner has the whole hash space, so its token is not a
    // boundary.
    let lists = [present.list(), goal.list()].into_iter();
    let owners = lists.filter(|it| it.len() > 1).flatten();
    let mut ends: BTreeSet<Token> = owners.map(|it| it.token).collect();
    let mut start = *ends.last().unwrap_or(&goal.list()[0].token);
    ends.insert(start);
    let piece = |end: Token| {
        let width = u64::from(end.0.wrapping_sub(start.0).wrapping_sub(1)) + 1;
        start = end;
        Piece {
            end,
            width,
            from: present.group_of(end),
            to: goal.group_of(end),
        }
    };
    ends.into_iter().map(piece).collect()
}

/// How far the present assignment of key ranges is from the goal: the number of hashes that must
/// change their owner, and the number of migrations that this takes.
pub(crate) fn distance(present: &Owners, goal: &Owners) -> (u64, usize) {
    let moving = cut(present, goal).into_iter().filter(|it| it.from != it.to);
    moving.fold((0, 0), |(width, moves), it| (width + it.width, moves + 1))
}

/// The largest number of key hashes that one replica group owns.
pub(crate) fn largest_share(owners: &Owners) -> u64 {
    cut(owners, owners)
        .iter()
        .map(|it| it.width)
        .max()
        .unwrap_or(RING)
}

/// The assignment of key ranges after the next migration towards `goal`; `None` if the goal is
/// reached.
pub(crate) fn next(present: &Owners, goal: &Owners) -> Option<Owners> {
    let mut pieces = cut(present, goal);
    let count = pieces.len();
    // Move a piece only if both its old and its new owner still own one contiguous range
    // afterwards.
    let is_movable = |at: &usize| {
        let Piece { from, to, .. } = pieces[*at];
        let neighbours = [count - 1, 1].map(|step| pieces[(at + step) % count].from);
        let is_at_edge = neighbours != [from; 2] || present.list().len() == 1;
        from != to && is_at_edge && (neighbours.contains(&to) || present.token_of(to).is_none())
    };
    // Let a replica group give away its ranges before it receives any, so that it never needs more
    // memory than before or after the rescale.
    let load_of_target = |at: &usize| {
        let owned = || pieces.iter().filter(|it| it.from == pieces[*at].to);
        let has_yet_to_give = owned().any(|it| it.from != it.to);
        has_yet_to_give.then(|| owned().map(|it| it.width).sum::<u64>() + pieces[*at].width)
    };
    let chosen = (0..count).filter(is_movable).min_by_key(load_of_target)?;
    pieces[chosen].from = pieces[chosen].to;
    if pieces.iter().all(|it| it.from == it.to) {
        return Some(goal.clone());
    }
    let with_successor = pieces.iter().zip(pieces.iter().cycle().skip(1));
    let mut ends: Vec<&Piece> = with_successor
        .filter_map(|(it, next)| (it.from != next.from).then_some(it))
        .collect();
    if ends.is_empty() {
        ends.push(&pieces[chosen]);
    }
    let owners = ends.iter().map(|it| Owner {
        token: it.end,
        group: it.from,
    });
    owners.collect::<Vec<_>>().try_into().ok()
}
