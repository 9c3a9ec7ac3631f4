//! memcached.

use super::kind::StoreProfile;
use crate::command::Vocabulary;

pub(super) static PROFILE: StoreProfile = StoreProfile {
    vocabulary: Vocabulary::TABLE,
    adapter: None,
};
