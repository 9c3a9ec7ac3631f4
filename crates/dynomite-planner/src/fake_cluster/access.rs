//! Fakes the Kubernetes objects that hold passwords and certificates.

use std::collections::BTreeSet;

use super::FakeCluster;
use crate::observed::{AccessSources, Seen, SourceObject};
use crate::spec::{Cluster, SourceName};

impl FakeCluster {
    /// Makes the operator read the objects that hold passwords and certificates.
    pub(crate) fn with_access(mut self) -> Self {
        self.observed.access = Some(AccessSources {
            operator_namespace: "operators".to_owned(),
            ..AccessSources::default()
        });
        self
    }

    fn sources(&mut self) -> &mut AccessSources {
        self.observed.access.as_mut().expect("a world with access")
    }

    pub(super) fn read_access_sources(&mut self) {
        let cluster = Cluster::new(&self.resource, &self.defaults);
        let (Some(_), Ok(cluster)) = (&self.observed.access, cluster) else {
            return;
        };
        self.sources().random = [self.fresh("password").into(), self.fresh("salt").into()];
        for name in cluster.given(&self.observed).access_sources() {
            self.sources()
                .objects
                .entry(name)
                .or_insert(Seen::Known(None));
        }
    }

    pub(crate) fn source(&self, name: &SourceName) -> Option<&SourceObject> {
        self.observed
            .access
            .as_ref()?
            .objects
            .get(name)?
            .known()?
            .as_ref()
    }

    /// Writes or deletes an object, as an administrator or another controller would.
    pub(crate) fn put_source(&mut self, name: &SourceName, object: Option<SourceObject>) {
        self.kubernetes(|it| it.put_source(name, object));
    }

    pub(crate) fn certificate(&mut self, ca: &str, names: BTreeSet<String>) -> SourceObject {
        self.kubernetes(|it| it.certificate(ca, names))
    }
}
