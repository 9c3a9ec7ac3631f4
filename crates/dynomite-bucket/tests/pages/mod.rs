//! Tests that a listing of objects is complete when it spans more than one page.

use bytes::Bytes;
use dynomite_api::contract::PAGE_OBJECTS;
use dynomite_bucket::Bucket;
use futures::{StreamExt as _, stream};

/// Writes more objects than fit on one page, and checks that each is listed exactly once.
pub async fn lists_beyond_a_page(bucket: &Bucket) {
    let keys: Vec<_> = (0..1010).map(|it| format!("paged/{it:04}")).collect();
    let put = async |key: &String| {
        bucket
            .put(key, Bytes::from_static(b"x"))
            .await
            .expect("goes up");
    };
    stream::iter(&keys).for_each_concurrent(8, put).await;
    let (first, has_more) = bucket
        .list("paged", None, PAGE_OBJECTS)
        .await
        .expect("lists");
    assert!(has_more);
    let after = first.last().map(|it| it.key.as_str());
    let (second, has_more) = bucket
        .list("paged", after, PAGE_OBJECTS)
        .await
        .expect("lists");
    assert!(!has_more);
    assert!(first.iter().chain(&second).map(|it| &it.key).eq(&keys));
    let (end, _) = bucket
        .list("paged", Some(&keys[1005]), 2)
        .await
        .expect("lists");
    assert!(end.iter().map(|it| &it.key).eq(&keys[1006..1008]));
}
