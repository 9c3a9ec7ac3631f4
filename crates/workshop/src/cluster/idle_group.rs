//! A control group for work that may take only the processor time that clusters leave.
//!
//! `nice` is not enough, because it ranks a process only within its own session or control group.

use std::path::PathBuf;

use super::cgroups::Hierarchies;

const NAME: &str = "dynomite-idle";

/// The group exists until this is dropped.
pub struct IdleGroup(Hierarchies);

impl IdleGroup {
    /// Creates the group, which only root can.
    pub fn create() -> Option<Self> {
        let hierarchies = Hierarchies::find().ok()?;
        hierarchies.create(NAME).ok()?;
        hierarchies.make_idle(NAME);
        Some(Self(hierarchies))
    }

    /// A process joins the group by writing its id into this file, while the group exists.
    pub fn entrance() -> Option<PathBuf> {
        Hierarchies::find().ok()?.processors_entrance(NAME)
    }
}

impl Drop for IdleGroup {
    fn drop(&mut self) {
        // Another run may still use it.
        let _ = self.0.remove(NAME);
    }
}
