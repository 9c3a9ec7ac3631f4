//! Supports Apache Kvrocks as the store. Kvrocks keeps Redis' data types on disk.

mod order;
mod requests;
mod scripts;
mod vocabulary;

use super::kind::StoreProfile;

pub(super) static PROFILE: StoreProfile = StoreProfile {
    vocabulary: vocabulary::VOCABULARY,
    adapter: Some(requests::ADAPTER),
    backend: Some(order::backend),
};
