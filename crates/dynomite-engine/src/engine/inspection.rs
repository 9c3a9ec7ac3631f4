//! Lets tests inspect the engine's components, and simulate states that would take gigabytes of
//! memory to reach.

use bytes::Bytes;

use super::Engine;
use crate::command::Catalog;
use crate::interface::{LinkId, Now, Settings};
use crate::link::{LinkEvent, Links, Notice};
use crate::session::Sessions;

impl Engine {
    pub(crate) fn sessions(&self) -> &Sessions {
        &self.sessions
    }

    pub(crate) fn sessions_mut(&mut self) -> &mut Sessions {
        &mut self.sessions
    }

    pub(crate) fn settings_mut(&mut self) -> &mut Settings {
        &mut self.settings
    }

    pub(crate) fn catalog_mut(&mut self) -> &mut Catalog {
        &mut self.catalog
    }

    pub(crate) fn links(&self) -> &Links {
        &self.links
    }

    pub(crate) fn links_mut(&mut self) -> &mut Links {
        &mut self.links
    }

    /// Simulates a report from the local store that these keys have changed.
    pub(crate) fn take_changed(&mut self, keys: &[Bytes]) {
        let notice = Notice::Changed(keys.to_vec());
        self.take_link_event(Now::default(), LinkEvent::Notice(LinkId::STORE, notice));
    }
}
