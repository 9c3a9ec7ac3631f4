//! Computes which keys a node owns, as ranges of key hashes (tokens).

use dynomite_protocol::token::Token;

/// The token range that one node owns. In a rack, a key belongs to the node with the smallest token
/// that is not below the key's token. Above the largest token, the ring wraps around.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ownership {
    /// The first and last token of each range. The node with the smallest token has two ranges.
    ranges: Vec<(u32, u32)>,
}

impl Ownership {
    /// The range of the node with the token `own`, in a rack with `tokens`. `tokens` need not
    /// include `own`.
    pub fn new(tokens: &[Token], own: Token) -> Self {
        let others = || tokens.iter().map(|token| token.0).filter(|t| *t != own.0);
        let below = others().filter(|token| *token < own.0).max();
        let ranges = match (below, others().max()) {
            (_, None) => vec![(0, u32::MAX)],
            (Some(below), _) => vec![(below + 1, own.0)],
            // The smallest token also owns everything above the largest.
            (None, Some(u32::MAX)) => vec![(0, own.0)],
            (None, Some(largest)) => vec![(0, own.0), (largest + 1, u32::MAX)],
        };
        Self { ranges }
    }

    /// The whole token space. A Redis server outside any ring has this range, because it may hold
    /// any key.
    pub fn everything() -> Self {
        Self::new(&[], Token(0))
    }

    pub fn owns(&self, token: Token) -> bool {
        let within = |(first, last): &(u32, u32)| (*first..=*last).contains(&token.0);
        self.ranges.iter().any(within)
    }

    /// How many token values the two ranges have in common.
    pub fn shared(&self, other: &Self) -> u64 {
        let mut shared = 0;
        for (first, last) in &self.ranges {
            for (others_first, others_last) in &other.ranges {
                let (first, last) = (*first.max(others_first), *last.min(others_last));
                if first <= last {
                    shared += u64::from(last - first) + 1;
                }
            }
        }
        shared
    }
}

#[cfg(test)]
mod tests {
    use dynomite_protocol::topology::Rack;
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn owners_are_those_that_the_engine_asks(
            tokens in prop::collection::btree_set(prop_oneof![any::<u32>(), Just(0), Just(u32::MAX)], 1..6),
            keys in prop::collection::vec(any::<u32>(), 1..20),
        ) {
            let tokens: Vec<Token> = tokens.into_iter().map(Token).collect();
            let nodes = tokens.iter().map(|token| (*token, *token)).collect();
            let rack = Rack { name: "r".to_owned(), nodes };
            let own = |own| Ownership::new(&tokens, own);
            for key in keys.into_iter().map(Token).chain(tokens.iter().copied()) {
                for node in &tokens {
                    prop_assert_eq!(own(*node).owns(key), rack.owner(key) == *node);
                }
            }
            let whole = Ownership::new(&[], Token(0));
            let all: u64 = tokens.iter().map(|token| own(*token).shared(&whole)).sum();
            prop_assert_eq!(all, 1 << 32);
        }
    }
}
