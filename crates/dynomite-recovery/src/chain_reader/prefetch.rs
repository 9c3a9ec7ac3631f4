//! Downloads small segments of the log archive ahead of the reader. A day of the archive has 8,640
//! segments, and each download would otherwise cost a round trip.

use std::collections::VecDeque;

use bytes::Bytes;
use dynomite_api::contract::ObjectFacts;
use dynomite_bucket::Bucket;
use tokio::task::JoinHandle;

const AHEAD: usize = 8;

/// Size in bytes of the largest segment that is prefetched into memory.
const SMALL: usize = 1 << 20;

#[derive(Default)]
pub(super) struct Prefetch {
    /// The upcoming small segments, sorted by object key. Only the first `AHEAD` downloads have
    /// been started.
    listed: VecDeque<Fetch>,
}

struct Fetch {
    key: String,
    task: Option<JoinHandle<Option<Bytes>>>,
}

impl Drop for Fetch {
    fn drop(&mut self) {
        if let Some(task) = &self.task {
            task.abort();
        }
    }
}

impl Prefetch {
    pub(super) fn add(&mut self, objects: Vec<ObjectFacts>) {
        let small = objects.into_iter().filter(|it| it.bytes <= SMALL as u64);
        self.listed.extend(small.map(|it| Fetch {
            key: it.key,
            task: None,
        }));
    }

    /// Returns the prefetched object. `None` means that it was not prefetched or that the prefetch
    /// failed. The caller then downloads the object itself, and sees any error.
    pub(super) async fn take(&mut self, bucket: &Bucket, key: &str) -> Option<Bytes> {
        while self
            .listed
            .pop_front_if(|it| it.key.as_str() < key)
            .is_some()
        {}
        for fetch in self
            .listed
            .iter_mut()
            .take(AHEAD)
            .filter(|it| it.task.is_none())
        {
            let (bucket, key) = (bucket.clone(), fetch.key.clone());
            fetch.task = Some(tokio::spawn(
                async move { bucket.get(&key, SMALL).await.ok()? },
            ));
        }
        let mut fetch = self.listed.pop_front_if(|it| it.key == key)?;
        fetch.task.as_mut()?.await.ok()?
    }
}
