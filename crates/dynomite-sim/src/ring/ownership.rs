//! Which *group* (the replicas of one token) really owns a key. That follows from the latest ring
//! map that any node of the home has had.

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
    /// The latest ring map. `None` until the first rescale begins.
    pub fn map(&self) -> Option<&RingMap> {
        self.map.as_ref()
    }

    /// Updates the latest map. A map of the same epoch may replace it: a power cut can make all
    /// nodes forget that a move was completed, and they then finish that epoch a second time.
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

    /// The id of the group that owns a key.
    pub fn group_of(&self, key: &str) -> Option<Token> {
        if !key_name::split(key).0.is_zero() {
            return self.first_group;
        }
        let place = Placement::default().token(key.as_bytes());
        if let Some(map) = &self.map {
            return Some(Token(map.owners.group_of(place).0));
        }
        // Ignore nodes that their own map does not list. A new ring may shrink before it joins the
        // home, and the volumes of its removed nodes remain.
        let ids = self.nodes.iter().filter_map(|node| {
            let map = node.desired_rescale().map(|it| &it.map);
            node.token()
                .filter(|group| map.is_none_or(|it| lists(it, *group)))
        });
        ids.min_by_key(|id| id.0.wrapping_sub(place.0))
    }

    /// Whether a group owns a range of keys, or holds further databases that the clients use.
    pub(crate) fn owns_keys(&self, group: Token) -> bool {
        self.map.as_ref().is_none_or(|it| lists(it, group))
            || (self.databases != [0] && self.first_group == Some(group))
    }

    /// The value of a key, from the first replica of its owning group that has the key.
    pub fn item(&self, key: &str) -> Option<&Item> {
        let group = self.group_of(key);
        let mut replicas = self.nodes.iter().filter(|it| it.token() == group);
        replicas.find_map(|it| it.keys().get(key))
    }

    /// Fails if a store has a key of another group, or a temporary key that a move has left behind.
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
