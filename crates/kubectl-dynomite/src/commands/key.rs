//! Implements `key`, which shows the nodes that hold a key, and whether their copies agree. It
//! compares digests, so no value leaves a store.

use std::process::ExitCode;

use anyhow::{Context as _, Result, ensure};
use dynomite_api::Token;
use dynomite_api::contract::DIGEST_SCRIPT;
use dynomite_api::crd::{NodeStatus, RangeStatus};
use dynomite_protocol::database::Database;
use dynomite_protocol::hash::{HashTag, Placement};
use futures::future::join_all;
use jiff::Timestamp;
use serde::{Deserialize, Serialize};

use crate::output::{self, Format};
use crate::ring::Ring;
use crate::scrape;
use crate::store::{StoreSession, ensure_client};
use crate::text::{self, or_gap, plain, table};
use dynomite_api::crd::Health;

/// How many times the replicas are read before they are reported to differ. They are not read at
/// the same instant, so a concurrent write can make them seem to differ.
const ATTEMPTS: usize = 3;
/// Expiry times within this tolerance count as equal, as in the ring's own comparison of replicas.
const EXPIRY_MARGIN_MILLIS: u64 = 5000;
/// The placeholder for the digest of a value that is too large to read in one Lua script, or has an
/// unknown type.
const NO_DIGEST: &str = "?";

#[derive(Serialize)]
#[serde(rename_all = "camelCase")]
struct Location {
    key: String,
    database: u8,
    hash: u32,
    token: Token,
    /// The end of the token range that contains the key. `None` in databases 1 to 15, which are not
    /// sharded.
    range_end: Option<Token>,
    verdict: Verdict,
    replicas: Vec<Replica>,
}

#[derive(Serialize)]
struct Replica {
    node: String,
    value: Option<ValueFacts>,
    gap: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct ValueFacts {
    kind: String,
    bytes: u64,
    digest: String,
    expires_at_millis: Option<i64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
enum Verdict {
    Agree,
    Absent,
    Differ,
    TooLarge,
    Unknown,
}

pub(super) async fn show(
    ring: &Ring,
    database: Database,
    name: &str,
    is_hex: bool,
    format: Format,
) -> Result<ExitCode> {
    ring.ensure_awake()?;
    let key = &if is_hex {
        from_hex(name).context("--hex needs two hexadecimal digits for each byte, as in 6b00ff")?
    } else {
        name.into()
    };
    let hash = placement(ring)?.token(key).0;
    let (token, range_end) = if database.is_zero() {
        // The key belongs to the first range whose end is at or above the hash, wrapping around the
        // ring.
        let range = ring
            .ranges()
            .into_iter()
            .min_by_key(|range| range.end.0.wrapping_sub(hash));
        let RangeStatus { end, token } =
            range.context("the ring has no tokens yet: `kubectl dynomite status` says why")?;
        (token, Some(end))
    } else {
        (scrape::first_group(&scrape::all(ring).await)?, None)
    };
    let mut replicas = Vec::new();
    for _ in 0..ATTEMPTS {
        let owners = ring.nodes().filter(|node| node.token == token);
        replicas = join_all(owners.map(|node| read(ring, node, database, key))).await;
        if verdict(&replicas) != Verdict::Differ {
            break;
        }
    }
    let location = Location {
        key: if is_hex {
            key.escape_ascii().to_string()
        } else {
            name.to_owned()
        },
        database: database.number(),
        hash,
        token,
        range_end,
        verdict: verdict(&replicas),
        replicas,
    };
    output::print(&format.render(&location, draw)?)?;
    Ok(match location.verdict {
        Verdict::Agree | Verdict::Absent => ExitCode::SUCCESS,
        _ => Health::Warning.into(),
    })
}

fn from_hex(text: &str) -> Option<Vec<u8>> {
    (0..text.len())
        .step_by(2)
        .map(|at| u8::from_str_radix(text.get(at..at + 2)?, 16).ok())
        .collect()
}

fn placement(ring: &Ring) -> Result<Placement> {
    let settings = ring.spec().dynomite.settings.texts();
    let tag = ring
        .status()
        .and_then(|it| it.hash_tag.as_ref())
        .or(settings.get("hash_tag"));
    Ok(Placement {
        hash: settings
            .get("hash")
            .map(|name| name.parse())
            .transpose()?
            .unwrap_or_default(),
        hash_tag: match tag.map(String::as_bytes) {
            Some(&[open, close]) => Some(HashTag { open, close }),
            _ => None,
        },
    })
}

async fn read(ring: &Ring, node: &NodeStatus, database: Database, key: &[u8]) -> Replica {
    let value = async {
        ensure_client(ring)?;
        ensure!(node.ready, "the node is not ready");
        let script = [DIGEST_SCRIPT, include_str!("key.lua")].concat();
        StoreSession::open(ring.api(), &node.name)?
            .eval(&script, database, key)
            .await
    }
    .await;
    Replica {
        node: node.name.clone(),
        gap: value.as_ref().err().map(ToString::to_string),
        value: value.ok(),
    }
}

fn verdict(replicas: &[Replica]) -> Verdict {
    let values: Vec<&ValueFacts> = replicas.iter().filter_map(|it| it.value.as_ref()).collect();
    if values
        .iter()
        .any(|left| values.iter().any(|right| left.contradicts(right)))
    {
        Verdict::Differ
    } else if values.len() < replicas.len() {
        Verdict::Unknown
    } else if values.iter().any(|it| it.digest == NO_DIGEST) {
        Verdict::TooLarge
    } else if values.iter().all(|it| it.digest.is_empty()) {
        Verdict::Absent
    } else {
        Verdict::Agree
    }
}

impl ValueFacts {
    fn contradicts(&self, other: &Self) -> bool {
        let [left, right] = [self, other].map(|it| it.expires_at_millis.unwrap_or(i64::MAX));
        let are_digested = self.digest != NO_DIGEST && other.digest != NO_DIGEST;
        self.kind != other.kind
            || left.abs_diff(right) > EXPIRY_MARGIN_MILLIS
            || are_digested && self.digest != other.digest
    }
}

fn draw(location: &Location) -> String {
    let verdict = match location.verdict {
        Verdict::Agree => "All replicas agree.",
        Verdict::Absent => "No replica has the key.",
        Verdict::Differ => {
            "The replicas differ. Unless the key is being written, see docs/runbooks/replicas-differ.md."
        }
        Verdict::TooLarge => {
            "The value is not compared, because it is above 1 MiB or 4,096 elements, or of an unknown type."
        }
        Verdict::Unknown => "Not all replicas could be read, so they may differ.",
    };
    let rows = location.replicas.iter().map(|replica| {
        let value = replica.value.as_ref();
        let expiry = value.map(|it| {
            it.expires_at_millis.map_or_else(
                || "never".to_owned(),
                |at| or_gap(Timestamp::from_second(at / 1000).ok()),
            )
        });
        let digest = value
            .and_then(|it| it.digest.rsplit(':').next())
            .or(replica.gap.as_deref());
        [
            replica.node.clone(),
            or_gap(value.map(|it| &it.kind)),
            // Show no size if an existing key has 0 bytes, because a store reports 0 for a type
            // that it cannot measure.
            text::bytes(
                value
                    .filter(|it| it.bytes > 0 || it.digest.is_empty())
                    .map(|it| it.bytes),
            ),
            or_gap(expiry),
            or_gap(digest),
        ]
    });
    let Location {
        key,
        database,
        hash,
        range_end,
        ..
    } = location;
    let place = match range_end {
        Some(end) => format!("has the hash {hash}, and belongs to token {end}"),
        None => format!("belongs to database {database}, which is stored entirely on these nodes"),
    };
    format!(
        "{verdict}\nKey \"{}\" {place}.\n\n{}",
        plain(key),
        table(["NODE", "TYPE", "MEMORY", "EXPIRES", "DIGEST"], rows)
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn replicas_agree_only_if_all_were_compared() {
        for (pair, expected) in [
            (
                [Some(("a", Some(1))), Some(("a", Some(900)))],
                Verdict::Agree,
            ),
            ([Some(("a", Some(1))), Some(("a", None))], Verdict::Differ),
            ([Some(("a", None)), Some(("b", None))], Verdict::Differ),
            ([Some(("", None)), Some(("", None))], Verdict::Absent),
            ([Some(("?", None)), Some(("?", None))], Verdict::TooLarge),
            ([Some(("a", None)), None], Verdict::Unknown),
        ] {
            let replicas = pair.map(|value| Replica {
                node: String::new(),
                value: value.map(|(digest, expires_at_millis)| ValueFacts {
                    kind: String::new(),
                    bytes: 0,
                    digest: digest.to_owned(),
                    expires_at_millis,
                }),
                gap: None,
            });
            assert_eq!(verdict(&replicas), expected, "{pair:?}");
        }
    }
}
