//! Supports Redis and Valkey as the store.

pub(super) mod order;

use super::kind::StoreProfile;
use crate::command::Vocabulary;

pub(super) static PROFILE: StoreProfile = StoreProfile {
    backend: Some(order::backend),
    vocabulary: Vocabulary::TABLE,
    adapter: None,
};
