//! Fakes the sidecars' archiving of the write log, for point-in-time recovery. No real writes are
//! uploaded. In each tick, a leader only advances the *head*, the object that records where its
//! token's archived log ends. A *chain* is a run of archived log without a gap.

use std::collections::BTreeMap;

use dynomite_api::contract::{ArchiveReport, ChainEnd, NodeDesired, OrderRole};
use dynomite_protocol::token::Token;
use dynomite_snapshot::layout::Place;
use dynomite_snapshot::log::{Chain, ChainName, Head};
use dynomite_snapshot::manifest::LogPosition;
use serde_json::json;

use super::{Engines, FakeCluster, Life, resource};

#[derive(Clone, Default)]
pub(crate) struct Archive {
    /// Each token's current archive chain and its head, with the label of the archived data. A test
    /// removes an entry to imitate a gap in the log, after which a new chain begins.
    pub(crate) chains: BTreeMap<Token, (Chain, Head, String)>,
    newest: Option<ChainName>,
    /// Whether the engines are too old to support archiving.
    pub(crate) is_unknown: bool,
    /// Whether leaders stop advancing the heads of their chains when the operator allows idle
    /// tokens to do so (`may_idle`).
    pub(crate) idles: bool,
}

impl FakeCluster {
    /// A ring that archives its writes (`spec.backup.log`), before its first reconcile.
    pub(crate) fn with_log(racks: usize, nodes: u32) -> Self {
        let mut world = Self::new(resource(racks, nodes));
        world.engines = Some(Engines::default());
        let stores = json!([{"name": "s3", "prefix": "team", "s3": {"bucket": "backups"}}]);
        world.resource.spec.backup =
            serde_json::from_value(json!({"stores": stores, "log": {}})).expect("a spec");
        world
    }

    /// The position in the archived log that a snapshot would have if the node took it now.
    pub(crate) fn log_position(&self, name: &str) -> Option<LogPosition> {
        let life = self
            .lives
            .get(name)
            .filter(|it| it.order.role == OrderRole::Follower)?;
        let group = Token(life.desired.as_ref()?.node.token.0);
        let cursor = self.archive.chains.get(&group)?.1.last;
        Some(LogPosition {
            group,
            cursor,
            time: self.now,
        })
    }

    pub(super) fn run_archiver(&mut self, name: &str) {
        let life = self.lives.entry(name.to_owned()).or_default();
        life.order.knows_archive = !self.archive.is_unknown;
        let Some(order) = life.desired.as_ref().and_then(|it| it.archive.as_ref()) else {
            life.archive = None;
            return;
        };
        let is_let_in = order.place.credentials.is_empty() || !life.credentials.is_empty();
        if is_let_in && self.storage.refuses.is_none() {
            let life = life.clone();
            let report = self.upload(&life);
            self.lives.entry(name.to_owned()).or_default().archive = report;
        }
    }

    fn upload(&mut self, life: &Life) -> Option<ArchiveReport> {
        let desired = life.desired.as_ref()?;
        let group = Token(desired.node.token.0);
        let is_stamped =
            life.order.knows_archive && life.desired_rescale().is_none_or(|it| it.task.is_none());
        let idles = self.archive.idles
            && desired.archive.as_ref()?.may_idle
            && self.archive.chains.contains_key(&group);
        if is_stamped
            && !idles
            && life.order.role == OrderRole::Leader
            && desired.serve
            && desired.hold.is_none()
        {
            let data = format!(
                "{} {:?}",
                life.data,
                life.desired_rescale().map(|it| it.map.epoch)
            );
            if self
                .archive
                .chains
                .get(&group)
                .is_none_or(|it| it.2 != data)
            {
                let (chain, head) = self.begin_chain(desired)?;
                self.archive.chains.insert(group, (chain, head, data));
            }
            let (chain, head, _) = self.archive.chains.get_mut(&group)?;
            head.until = self.now;
            head.last.entry.number.0 += 1;
            self.storage
                .objects
                .insert(chain.head_key(), head.write(chain));
        }
        let (chain, head, _) = self.archive.chains.get(&group)?;
        Some(ArchiveReport {
            chain: Some(ChainEnd {
                name: chain.name.to_string(),
                last: head.last,
                until: head.until,
                idle_until: idles.then_some(self.now),
            }),
            is_drained: desired.hold.is_some(),
            ..ArchiveReport::default()
        })
    }

    fn begin_chain(&mut self, desired: &NodeDesired) -> Option<(Chain, Head)> {
        let (id, prefix) = (&desired.cluster, &desired.archive.as_ref()?.place.prefix);
        let place = Place::new(prefix, &id.namespace, &id.name, &id.uid).ok()?;
        let name = ChainName::after(self.archive.newest, 0);
        self.archive.newest = Some(name);
        let unix_millis = self.now.as_millisecond().unsigned_abs();
        let first = dynomite_protocol::cursor::Cursor {
            history: unix_millis,
            ..Default::default()
        };
        let head = Head::begin(
            first,
            dynomite_protocol::archive::Stamp {
                unix_millis,
                layout: 0,
            },
        );
        let group = Token(desired.node.token.0);
        Some((Chain { place, group, name }, head))
    }
}
