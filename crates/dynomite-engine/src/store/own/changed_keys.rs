//! Collects the keys that have changed, so that the engine can wake the clients that are blocked on
//! them. This is for stores that cannot report such keys themselves, as Redis does with `CLIENT
//! TRACKING`.

use bytes::Bytes;

/// Limits on the number and the length of the collected keys. Beyond them, every key counts as
/// changed.
const MOST_KEYS: usize = 4096;
const LONGEST_KEY: usize = 1024;

#[derive(Debug, Default)]
pub(crate) enum ChangedKeys {
    #[default]
    None,
    These(Vec<Bytes>),
    All,
}

impl ChangedKeys {
    pub(in crate::store) fn add(&mut self, key: &[u8]) {
        match self {
            _ if key.len() > LONGEST_KEY => *self = Self::All,
            Self::None => *self = Self::These(vec![Bytes::copy_from_slice(key)]),
            Self::These(keys) if keys.len() < MOST_KEYS => keys.push(Bytes::copy_from_slice(key)),
            _ => *self = Self::All,
        }
    }

    pub(in crate::store) fn append(&mut self, other: Self) {
        match (self, other) {
            (_, Self::None) => {}
            (own @ Self::None, other) => *own = other,
            (Self::These(keys), Self::These(more)) if keys.len() < MOST_KEYS => keys.extend(more),
            (own, _) => *own = Self::All,
        }
    }
}
