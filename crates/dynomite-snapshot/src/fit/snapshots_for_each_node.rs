//! Which snapshots each node reads, and how much of them it keeps, also in a ring of another size.

use dynomite_protocol::token::Token;

use super::{Material, Misfit, Part, PlannedLoad, TargetRing};
use crate::token_ranges::Ownership;

pub(super) fn load(
    materials: &[Material<'_>],
    wish: &TargetRing,
    token: Token,
    same: bool,
    misfits: &mut Vec<Misfit>,
) -> PlannedLoad {
    let target = Ownership::new(&wish.tokens, token);
    let mut parts: Vec<&Material<'_>> = materials
        .iter()
        .filter(|part| match &part.owned {
            _ if same => part.token == Some(token),
            Some(owned) => owned.shared(&target) > 0,
            None => true,
        })
        .collect();
    // The copy has the header of its first part.
    parts.sort_by_key(|part| (std::cmp::Reverse(part.rdb), part.token));
    for part in &parts {
        if let Some(reads) = wish.reads.filter(|reads| !reads.covers(part.rdb)) {
            misfits.push(Misfit::Format {
                object: part.object.to_owned(),
                rdb: part.rdb,
                reads,
                writer: part.writer.map(str::to_owned),
                stores: wish.stores.clone(),
            });
        }
    }
    if let Some(newest) = parts.first().map(|part| part.rdb)
        && let Some(other) = parts.iter().find(|part| !newest.covers(part.rdb))
    {
        let other = other.rdb;
        misfits.push(Misfit::Mixed { newest, other });
    }
    let keep = (!same).then_some(target);
    let sum = |each: &dyn Fn(&Material<'_>) -> u64| {
        let all = parts.iter().map(|part| each(part));
        all.fold(0, u64::saturating_add)
    };
    PlannedLoad {
        token,
        download: sum(&|part| part.stored),
        raw: sum(&|part| part.share(part.raw, keep.as_ref())),
        memory: sum(&|part| part.share(part.memory, keep.as_ref())),
        parts: parts
            .iter()
            .map(|part| Part {
                object: part.object.to_owned(),
                owned: part.owned.clone(),
            })
            .collect(),
        keep,
    }
}

impl Material<'_> {
    /// Estimates how many of the object's `bytes` belong to `target`.
    fn share(&self, bytes: u64, target: Option<&Ownership>) -> u64 {
        let Some(target) = target else { return bytes };
        let everything = Ownership::everything();
        let owned = self.owned.as_ref().unwrap_or(&everything);
        let part = u128::from(bytes) * u128::from(owned.shared(target));
        let part = part.div_ceil(u128::from(owned.shared(owned).max(1)));
        u64::try_from(part).unwrap_or(bytes)
    }
}
