//! Finds the replica group (the replicas of one token) that really owns a key. The answer comes
//! from the latest ring map that any node of the home has had. A ring map assigns the ranges of key
//! hashes to replica groups.

use dynomite_api::Token;
use dynomite_protocol::hash::Placement;
use dynomite_protocol::rescale::MOVE_KEY_PREFIX;
use dynomite_protocol::ring_map::RingMap;
use dynomite_protocol::token;

use super::Ring;
use crate::key_name;
use crate::store::Item;

fn lists(map: &RingMap, group: Token) -> bool {
    map.owners.token_of(token::Token(group.0)).is_some()
}

impl Ring {
    /// The latest map from hash ranges to replica groups. `None` until the first rescale begins.
    pub fn map(&self) -> Option<&RingMap> {
        self.map.as_ref()
    }

    /// Updates the latest ring map from the maps of the home's nodes. A map with the same epoch
    /// (version number) may replace it. That is needed because a power cut can make all nodes
    /// forget that a key migration was completed, and they then finish that migration a second
    /// time.
    pub(super) fn note_maps(&mut self) {
        self.first_group = self.first_group.or_else(|| self.nodes.first()?.token());
        let maps = self
            .nodes
            .iter()
            .filter(|it| it.datacenter == self.home)
            .filter_map(|node| {
                Some([
                    Some(node.desired_rescale()?.map.clone()),
                    node.rescale_facts().map,
                ])
            });
        if let Some(latest) = maps.flatten().flatten().max_by_key(RingMap::rank)
            && self.map.as_ref().is_none_or(|it| it.epoch <= latest.epoch)
        {
            self.map = Some(latest);
        }
    }

    /// The id of the replica group that owns a key.
    pub fn group_of(&self, key: &str) -> Option<Token> {
        if !key_name::split(key).0.is_zero() {
            return self.first_group;
        }
        let place = Placement::default().token(key.as_bytes());
        if let Some(map) = &self.map {
            return Some(Token(map.owners.group_of(place).0));
        }
        // Ignore nodes that are missing from their own ring map. A new ring may shrink before it
        // joins the home, and the volumes of its removed nodes remain.
        let ids = self.nodes.iter().filter_map(|node| {
            let map = node.desired_rescale().map(|it| &it.map);
            node.token()
                .filter(|group| map.is_none_or(|it| lists(it, *group)))
        });
        ids.min_by_key(|id| id.0.wrapping_sub(place.0))
    }

    /// Whether a replica group owns a range of keys, or holds databases other than 0 that the
    /// clients use.
    pub(crate) fn owns_keys(&self, group: Token) -> bool {
        self.map.as_ref().is_none_or(|it| lists(it, group))
            || (self.databases != [0] && self.first_group == Some(group))
    }

    /// The value of a key, from the first of the key's replicas that has it.
    pub fn item(&self, key: &str) -> Option<&Item> {
        let group = self.group_of(key);
        let mut replicas = self.nodes.iter().filter(|it| it.token() == group);
        replicas.find_map(|it| it.keys().get(key))
    }

    /// Fails if a store has a key that another replica group owns, or a temporary key that a key
    /// migration has left behind.
    pub fn check_no_foreign_key(&self) -> Result<(), String> {
        for node in &self.nodes {
            let is_foreign = |key: &&String| {
                key.as_bytes().starts_with(MOVE_KEY_PREFIX) || self.group_of(key) != node.token()
            };
            if let Some(key) = node.keys().keys().find(is_foreign) {
                return Err(format!("{} holds the foreign key {key:?}", node.name));
            }
        }
        Ok(())
    }
}
