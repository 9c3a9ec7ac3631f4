//! Simulates the object storage for backups. Backup manifests and the files of the archived log
//! have their real formats. A snapshot holds the keys of a model store instead of an RDB file.

use std::collections::BTreeMap;

use dynomite_api::contract::{
    BucketAction, BucketAnswer, ClusterRef, FAILURE_NO_SUCH_OBJECT, ObjectFacts, ReplayOrder,
    RestorePart, TokenRange,
};
use dynomite_protocol::hash::Placement;
use dynomite_protocol::token::Token;
use dynomite_snapshot::layout::Place;
use dynomite_snapshot::log::{Chain, Head, SegmentDecoder, Step, Walk, WalkError};
use dynomite_snapshot::manifest::Snapshot;
use dynomite_snapshot::token_ranges::Ownership;
use jiff::Timestamp;
use serde_json::{Value, json};

use crate::key_name;
use crate::store::{Keys, Store, StoreFiles};

/// The number of objects in one page of a listing. It is small, so that listings have several
/// pages.
const PAGE: usize = 40;
const SNAPSHOT_BYTES: u64 = 1000;
pub(super) const STORE_RELEASE: &str = "valkey 8.1.0";

struct Object {
    bytes: Vec<u8>,
    /// If the object is a snapshot, the keys in it.
    keys: Option<Keys>,
    modified: Timestamp,
}

#[derive(Default)]
pub(crate) struct Bucket(BTreeMap<String, Object>);

pub(super) fn place(cluster: &ClusterRef) -> Place {
    Place::new("", &cluster.namespace, &cluster.name, &cluster.uid).expect("usual names")
}

/// Whether a key of database 0 hashes into the token range `range`.
pub(super) fn owns(range: &TokenRange, key: &str) -> bool {
    let tokens: Vec<_> = range.tokens.iter().map(|it| Token(it.0)).collect();
    Ownership::new(&tokens, Token(range.own.0)).owns(Placement::default().token(key.as_bytes()))
}

fn failed(reason: &str, message: String) -> BucketAnswer {
    BucketAnswer::Failed {
        reason: reason.to_owned(),
        message,
        retry: false,
    }
}

impl Bucket {
    pub(super) fn put(&mut self, key: String, bytes: Vec<u8>, modified: Timestamp) {
        self.0.insert(
            key,
            Object {
                bytes,
                keys: None,
                modified,
            },
        );
    }

    pub(super) fn head(&self, chain: &Chain) -> Option<Head> {
        Head::read(chain, &self.0.get(&chain.head_key())?.bytes).ok()
    }

    pub(super) fn newest_chain(&self, cluster: &ClusterRef, group: Token) -> Option<Chain> {
        let heads = self.list(&Chain::heads_of(&place(cluster), group), None);
        heads
            .iter()
            .filter_map(|it| Chain::of_head("", &it.key))
            .max_by_key(|it| it.name)
    }

    fn list(&self, under: &str, after: Option<&str>) -> Vec<ObjectFacts> {
        let found = self
            .0
            .range(under.to_owned()..)
            .take_while(|it| it.0.starts_with(under));
        let facts = |(key, object): (&String, &Object)| ObjectFacts {
            key: key.clone(),
            bytes: object
                .keys
                .as_ref()
                .map_or(object.bytes.len() as u64, |_| SNAPSHOT_BYTES),
            modified: object.modified,
        };
        found
            .filter(|it| Some(it.0.as_str()) > after)
            .map(facts)
            .collect()
    }

    pub(crate) fn snapshot(&self, key: &str) -> Option<&Keys> {
        self.0.get(key)?.keys.as_ref()
    }

    /// Stores the snapshot of one token in a backup, and returns the snapshot's entry for the
    /// backup manifest.
    pub(super) fn put_snapshot(
        &mut self,
        (cluster, backup): (&ClusterRef, &str),
        (token, attempt): (Token, u32),
        keys: Keys,
        now: Timestamp,
    ) -> Value {
        let mut counts = BTreeMap::new();
        for (key, item) in &keys {
            let count: &mut (u64, u64) = counts
                .entry(key_name::split(key).0.to_string())
                .or_default();
            *count = (count.0 + 1, count.1 + u64::from(item.expires.is_some()));
        }
        let count =
            |(all, expiring)| json!({"keys": {"string": all}, "expiring": expiring, "expired": 0});
        let counts: BTreeMap<_, _> = counts
            .into_iter()
            .map(|(database, it)| (database, count(it)))
            .collect();
        let (name, extent) = (
            format!("{}-{attempt}.rdb", token.0),
            json!({"bytes": SNAPSHOT_BYTES, "sha256": "ab".repeat(32)}),
        );
        let object = Object {
            bytes: Vec::new(),
            keys: Some(keys),
            modified: now,
        };
        self.0
            .insert(format!("{}{backup}/{name}", place(cluster)), object);
        json!({
            "token": token.0, "object": name, "stored": extent, "raw": extent, "checksum": "right", "rdb": "REDIS0009",
            "keys": counts, "functions": 0, "compression": "none", "startedAt": now, "finishedAt": now,
            "source": {"node": "node", "rack": "rack", "replicationId": "0".repeat(40), "offset": 1, "storeVersion": "0.0.0"},
        })
    }

    pub(crate) fn answer(&mut self, action: BucketAction, now: Timestamp) -> BucketAnswer {
        match action {
            BucketAction::List { under, after } => {
                let mut objects = self.list(&under, after.as_deref());
                let more = objects.len() > PAGE;
                objects.truncate(PAGE);
                BucketAnswer::Listed { objects, more }
            }
            BucketAction::Get { key } => {
                self.0
                    .get(&key)
                    .map_or(BucketAnswer::Missing, |it| BucketAnswer::Text {
                        text: String::from_utf8_lossy(&it.bytes).into_owned(),
                    })
            }
            BucketAction::Put { key, text } => {
                self.put(key, text.into(), now);
                BucketAnswer::Done
            }
            BucketAction::Delete { keys } => {
                self.0.retain(|key, _| !keys.contains(key));
                BucketAnswer::Done
            }
            BucketAction::Expire { keys } => {
                self.0.retain(|key, _| !keys.contains(key));
                BucketAnswer::Expired {
                    locked: Vec::new(),
                    versions_kept: false,
                }
            }
            BucketAction::Load { part, .. } => match self.base(&part) {
                Ok(keys) => BucketAnswer::Loaded {
                    keys: keys.len() as u64,
                },
                Err(failure) => failure,
            },
            BucketAction::Replay { order } => self.replay(&order, now).unwrap_or_else(|it| it),
            BucketAction::Head { .. } | BucketAction::Inspect { .. } => {
                unreachable!("no scenario restores files")
            }
        }
    }

    fn base(&self, part: &RestorePart) -> Result<&Keys, BucketAnswer> {
        self.snapshot(&part.key)
            .ok_or_else(|| failed(FAILURE_NO_SUCH_OBJECT, format!("{} is missing", part.key)))
    }

    /// Replays archived writes on top of a base backup, and stores the result as a new snapshot.
    /// The real [`Walk`] chooses the archive files to read. A model store executes the writes.
    fn replay(
        &mut self,
        order: &ReplayOrder,
        now: Timestamp,
    ) -> Result<BucketAnswer, BucketAnswer> {
        let base: Snapshot = serde_json::from_value(json!(order.base.entry)).expect("an entry");
        let chain = Chain::of_head("", &order.head).expect("the key of a head");
        let mut store = Store::new(0, StoreFiles::of(self.base(&order.base)?.clone()));
        let start = base.log.expect("a base has a position");
        let mut walk = Walk::new(chain.clone(), self.head(&chain), &start, Some(order.time));
        let refusal = |error: WalkError| failed(error.reason(), error.to_string());
        loop {
            let name = match walk.step().map_err(refusal)? {
                Step::List { under, after } => {
                    walk.listed(&self.list(&under, Some(&after)), false);
                    continue;
                }
                Step::Read { name, .. } => name,
                Step::Done => break,
            };
            let mut decoder = SegmentDecoder::new(&chain, &name);
            let mut input = &self.0[&chain.segment_key(&name)].bytes[..];
            while let Some(piece) = decoder
                .next(&mut input, &|_| None)
                .transpose()
                .or_else(|| decoder.finish().transpose())
            {
                let piece = piece.expect("a whole segment");
                if walk.admit(&piece).map_err(refusal)? {
                    store.replay(&piece.effects);
                }
            }
            walk.finish_segment().map_err(refusal)?;
        }
        assert_eq!(store.complaints, [""; 0], "a replayed write was rejected");
        let entry = self.put_snapshot(
            (&order.cluster, &order.backup),
            (base.token, order.attempt),
            store.data.keys,
            now,
        );
        Ok(BucketAnswer::Replayed { entry })
    }
}
