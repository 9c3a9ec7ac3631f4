//! Reads, writes and lists objects with single requests, for objects that fit in memory.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_api::contract::ObjectFacts;
use futures::StreamExt as _;
use jiff::Timestamp;
use object_store::path::Path;
use object_store::{ObjectMeta, ObjectStoreExt as _};

use crate::error::{BucketError, FailureReason};
use crate::open::Bucket;

impl Bucket {
    pub(crate) fn path(&self, key: &str) -> Result<Path, BucketError> {
        Path::parse(key.trim_matches('/')).map_err(|error| {
            let why = error.to_string();
            self.failure(FailureReason::Invalid, "use the key", key, &why)
        })
    }

    /// Writes a small object; an existing object is replaced.
    pub async fn put(&self, key: &str, content: Bytes) -> Result<(), BucketError> {
        let path = self.path(key)?;
        let Err(error) = self.store.put(&path, content.clone().into()).await else {
            return Ok(());
        };
        let error = self.explain("write", key, &error);
        // A write is repeated when its answer was lost, and a write-once bucket refuses the repeat.
        if (error.denied || error.reason == FailureReason::ObjectLocked)
            && self.get(key, content.len()).await == Ok(Some(content))
        {
            return Ok(());
        }
        Err(error)
    }

    /// Reads a small object of at most `limit` bytes; `None` when there is none.
    ///
    /// # Errors
    /// `TooLarge` above the limit; any error of the storage.
    pub async fn get(&self, key: &str, limit: usize) -> Result<Option<Bytes>, BucketError> {
        let path = self.path(key)?;
        let explain = |error| self.explain("read", key, &error);
        let found = match self.store.get(&path).await {
            Ok(found) => found,
            Err(error) => return missing(self.explain_read("read", key, &error).await),
        };
        let too_large = || {
            let why = format!("it has more than {limit} bytes");
            self.failure(FailureReason::TooLarge, "read", key, &why)
        };
        if found.meta.size > limit as u64 {
            return Err(too_large());
        }
        let mut content = BytesMut::new();
        let mut stream = found.into_stream();
        while let Some(piece) = stream.next().await {
            let piece = piece.map_err(explain)?;
            if content.len() + piece.len() > limit {
                return Err(too_large());
            }
            content.extend_from_slice(&piece);
        }
        Ok(Some(content.freeze()))
    }

    /// Size and time of an object; `None` when there is none.
    pub async fn head(&self, key: &str) -> Result<Option<ObjectFacts>, BucketError> {
        let path = self.path(key)?;
        match self.store.head(&path).await {
            Ok(found) => Ok(Some(facts(&found))),
            Err(error) => missing(self.explain_read("look at", key, &error).await),
        }
    }

    /// Lists up to `limit` objects under a prefix of whole path segments, sorted by key and
    /// starting after `after`. Also returns whether there are more.
    pub async fn list(
        &self,
        under: &str,
        after: Option<&str>,
        limit: usize,
    ) -> Result<(Vec<ObjectFacts>, bool), BucketError> {
        let path = self.path(under)?;
        let prefix = (!path.as_ref().is_empty()).then_some(&path);
        let after = after.map(|after| self.path(after)).transpose()?;
        let mut listed = match &after {
            Some(after) => self.store.list_with_offset(prefix, after),
            None => self.store.list(prefix),
        };
        let mut found = BTreeMap::new();
        while let Some(object) = listed.next().await {
            let object = object.map_err(|error| self.explain("list", under, &error))?;
            found.insert(object.location.as_ref().to_owned(), facts(&object));
            if found.len() > limit {
                if self.sorted {
                    break;
                }
                // The listing is unsorted: keep the smallest keys, plus one to show that there are
                // more.
                if found.len() > limit + 1 {
                    found.pop_last();
                }
            }
        }
        let more = found.len() > limit;
        Ok((found.into_values().take(limit).collect(), more))
    }
}

pub(crate) fn missing<T>(error: BucketError) -> Result<Option<T>, BucketError> {
    match error.reason {
        FailureReason::NoSuchObject => Ok(None),
        _ => Err(error),
    }
}

fn facts(object: &ObjectMeta) -> ObjectFacts {
    let modified = object.last_modified.timestamp_millis();
    ObjectFacts {
        key: object.location.as_ref().to_owned(),
        bytes: object.size,
        modified: Timestamp::from_millisecond(modified).unwrap_or(Timestamp::UNIX_EPOCH),
    }
}
