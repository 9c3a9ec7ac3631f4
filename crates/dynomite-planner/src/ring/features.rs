//! Checks whether a node's sidecar and engine support a feature. They may not, because a node runs
//! an older release until its pod is replaced.

use dynomite_api::contract::{ArchiveOrder, DesiredLog, NodeDesired, OrderFacts};

use super::{Node, Ring};

#[derive(Clone, Copy, Debug)]
pub(crate) enum Feature {
    OneOrder,
    Home,
    LocalWrites,
    Durability,
    Databases,
    Archive,
    Modules,
    Search,
}

impl Feature {
    fn is_in_sidecar(self, node: &Node<'_>) -> Option<bool> {
        let name = match self {
            // Check whether the sidecar has kept the field `order` of its desired state, because a
            // sidecar of an older release drops that field.
            Self::OneOrder => return Some(node.document()?.order.is_some()),
            Self::Home => DesiredLog::FEATURE_HOME,
            Self::LocalWrites => DesiredLog::FEATURE_LOCAL_WRITES,
            Self::Durability => DesiredLog::FEATURE_DURABILITY,
            Self::Databases => DesiredLog::FEATURE_DATABASES,
            Self::Archive => ArchiveOrder::FEATURE,
            Self::Modules => NodeDesired::FEATURE_MODULES,
            Self::Search => NodeDesired::FEATURE_SEARCH,
        };
        Some(node.heard()?.has_feature(name))
    }

    fn is_in_engine(self, facts: &OrderFacts) -> bool {
        match self {
            Self::OneOrder => true,
            Self::Home => facts.knows_homes,
            Self::LocalWrites => facts.home.iter().any(|it| it.local_writes.is_some()),
            Self::Durability => facts.data_id.is_some(),
            Self::Databases => facts.knows_databases,
            Self::Archive => facts.knows_archive,
            Self::Modules => facts.knows_modules,
            Self::Search => facts.knows_search,
        }
    }
}

impl Node<'_> {
    /// Whether both the sidecar and the engine support the feature. `None` if one of them is
    /// unreachable, unless the other is known not to support it.
    pub(crate) fn supports(&self, feature: Feature) -> Option<bool> {
        let in_engine = |facts: &OrderFacts| feature.is_in_engine(facts);
        let engine = self.engine().map(|it| it.order.iter().any(in_engine));
        match (feature.is_in_sidecar(self), engine) {
            (Some(false), _) | (_, Some(false)) => Some(false),
            (sidecar, engine) => sidecar.and(engine),
        }
    }
}

impl<'a> Ring<'a> {
    /// Finds a node that is known not to support the feature. Unreachable nodes are ignored. So a
    /// new ring has the feature from its first configuration on, and a restarting node does not
    /// turn the feature off.
    pub(crate) fn node_without(&self, feature: Feature) -> Option<&Node<'a>> {
        self.all().find(|it| it.supports(feature) == Some(false))
    }
}
