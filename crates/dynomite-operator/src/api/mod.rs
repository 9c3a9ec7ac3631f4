//! Provides the helpers that all calls to the API server share.

pub mod errors;
pub mod replies;

use std::fmt::Debug;

use dynomite_api::annotations::FIELD_MANAGER;
use futures::future::BoxFuture;
use futures::{StreamExt, stream};
use kube::Resource;
use kube::api::{PatchParams, PostParams};
use kube::core::NamespaceResourceScope;
use serde::de::DeserializeOwned;

/// How many actions of one kind run concurrently for a cluster.
const UNDER_WAY_MAX: usize = 8;

pub trait Namespaced:
    Resource<DynamicType = (), Scope = NamespaceResourceScope> + Clone + Debug + DeserializeOwned
{
}

impl<K> Namespaced for K where
    K: Resource<DynamicType = (), Scope = NamespaceResourceScope>
        + Clone
        + Debug
        + DeserializeOwned
{
}

pub(crate) fn post_parameters() -> PostParams {
    PostParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PostParams::default()
    }
}

pub(crate) fn patch_parameters() -> PatchParams {
    PatchParams {
        field_manager: Some(FIELD_MANAGER.to_owned()),
        ..PatchParams::default()
    }
}

/// Runs futures with limited concurrency and returns their results in order.
pub(crate) async fn at_once<T>(work: Vec<BoxFuture<'_, T>>) -> Vec<T> {
    stream::iter(work).buffered(UNDER_WAY_MAX).collect().await
}
