//! Fakes a remote datacenter, and what the local engines report about it.

use dynomite_api::contract::{
    DatacenterId, Epoch, HomeFacts, HomeRole, LocalWriteFacts, OrderFacts, OrderPosition,
    OrderRole, ProofKind, RemoteFacts, RemoteLag,
};
use dynomite_protocol::rescale::RescaleFacts;
use dynomite_protocol::store::{Modules, Release};
use dynomite_protocol::token::Token;
use serde_json::json;

use super::{FakeCluster, Life};

/// The state of the fake remote datacenter, whose name is `far`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Far {
    pub(crate) epoch: Epoch,
    pub(crate) is_away: bool,
    /// Whether a local node can reach this datacenter only after the operator has sent it the
    /// settings for a link between datacenters.
    pub(crate) needs_link: bool,
    /// A label that stands for this datacenter's data. A local node that replicates this
    /// datacenter, but has another label, needs a full copy.
    pub(crate) data: String,
    pub(crate) lag: RemoteLag,
    pub(crate) store: Option<Release>,
    pub(crate) modules: Modules,
    pub(crate) knows_databases: bool,
    pub(crate) first_group: Option<Token>,
    /// The local nodes that have copied this datacenter's data.
    pub(crate) copied_by: Vec<String>,
}

impl FakeCluster {
    /// Links the ring to the remote datacenter `far`, and sets `spec.home`.
    pub(crate) fn name_home(&mut self, datacenter: &str, epoch: u16, is_forced: bool) {
        let home = json!({"datacenter": datacenter, "epoch": epoch, "forceEpoch": is_forced.then_some(epoch)});
        self.edit(|spec| spec.home = serde_json::from_value(home).expect("a home"));
        if self.far.is_none() {
            self.far = Some(Far {
                data: "of far".to_owned(),
                ..Far::default()
            });
            self.resource.spec.remote_datacenters = serde_json::from_value(
                json!([{"name": "far", "linkSecret": "far-link", "seeds": ["h:1:r:far:1"]}]),
            )
            .expect("a link");
        }
    }

    pub(crate) fn far(&mut self) -> &mut Far {
        self.far.as_mut().expect("it is linked")
    }

    /// Makes the remote datacenter `far` the home, and consents to the loss of the local ring's
    /// data.
    pub(crate) fn follow_far(&mut self) {
        self.name_home("far", 1, false);
        self.far().epoch = Epoch {
            number: 1,
            home: DatacenterId::of("far"),
        };
        self.accept_loss("cluster-uid");
    }

    pub(crate) fn accept_loss(&mut self, uid: &str) {
        let annotations = self.resource.metadata.annotations.get_or_insert_default();
        annotations.insert(
            dynomite_api::annotations::ANNOTATION_ACCEPT_LOSS.to_owned(),
            uid.to_owned(),
        );
    }

    /// Lets a node warm up from the remote datacenter `far`, and updates what the node's engine
    /// reports.
    pub(super) fn live_with_far(&mut self, name: &str) {
        let (Some(far), Some(life)) = (&mut self.far, self.lives.get_mut(name)) else {
            return;
        };
        let mut donors = life.desired.iter().flat_map(|it| &it.donors);
        let is_readable = far
            .store
            .is_none_or(|it| self.stores.release().reads(it).is_ok());
        if life.proof.is_none()
            && far.is_heard_by(life)
            && is_readable
            && donors.any(|it| it.remote.is_some())
        {
            (life.proof, life.since, life.warming) = (Some(ProofKind::WarmUp), self.now, false);
            (life.keys, life.before, life.data) = (5, true, far.data.clone());
            far.copied_by.push(name.to_owned());
        }
        life.order = far.facts(life).unwrap_or_default();
        life.order.knows_homes = true;
        life.order.rescale = life.desired_rescale().map(|wanted| {
            Box::new(RescaleFacts {
                map: Some(wanted.map.clone()),
                ..RescaleFacts::default()
            })
        });
    }
}

impl Far {
    fn is_heard_by(&self, life: &Life) -> bool {
        !self.is_away && (!self.needs_link || life.desired.iter().any(|it| !it.links.is_empty()))
    }

    fn facts(&self, life: &Life) -> Option<OrderFacts> {
        let desired = life.desired.as_ref()?;
        let (wanted, own) = (
            desired.log.home?,
            DatacenterId::of(&desired.node.datacenter),
        );
        let (is_proven, is_heard) = (life.proof.is_some(), self.is_heard_by(life));
        let before = life.order.home.clone().unwrap_or_default();
        let claim = Some(wanted.epoch())
            .filter(|it| it.home == own && (it.number == 1 || wanted.is_forced()));
        let news = Some(self.epoch).filter(|it| is_heard && (it.number > 1 || claim.is_none()));
        let epoch = before
            .epoch
            .max(news.max(claim.filter(|_| is_proven)).unwrap_or_default());
        let is_home = epoch.home == own || claim >= Some(epoch);
        let has_log = is_home || life.data == self.data;
        let majority = is_proven && has_log && (is_home || is_heard);
        let mut position = OrderPosition {
            in_sync: majority,
            ..OrderPosition::default()
        };
        if has_log {
            position.elected.term = self.epoch.max(epoch).start();
        }
        let seen = RemoteFacts {
            datacenter: "far".to_owned(),
            silent_seconds: (!is_heard).then_some(60),
            epoch: self.epoch,
            lag: (is_proven && has_log).then_some(self.lag),
            is_ahead: false,
            store_rank: self.store.map_or(0, Release::rank),
            store_modules: self.modules,
            knows_databases: self.knows_databases,
            first_group: self.first_group,
        };
        let leader = if is_home { "a" } else { "" };
        Some(OrderFacts {
            role: if desired.node.rack == leader {
                OrderRole::Leader
            } else {
                OrderRole::Follower
            },
            leader: leader.to_owned(),
            majority,
            admitted: true,
            refuses_quorum: is_proven && !majority,
            position: is_proven.then_some(position),
            needs_copy: is_proven && is_heard && !has_log,
            home: Some(HomeFacts {
                role: if is_home {
                    HomeRole::Home
                } else {
                    HomeRole::Following
                },
                epoch,
                remotes: (is_heard || !before.remotes.is_empty())
                    .then_some(seen)
                    .into_iter()
                    .collect(),
                local_writes: Some(LocalWriteFacts {
                    is_on: !is_home && desired.log.local_writes.is_some(),
                    ..before.local_writes.unwrap_or_default()
                }),
                ..before
            }),
            ..OrderFacts::default()
        })
    }
}
