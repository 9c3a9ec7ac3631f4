//! A control group for background work, which gets only the CPU time that clusters leave unused.
//!
//! `nice` is not enough, because it ranks a process only within its own session or control group.

use std::path::PathBuf;

use super::cgroups::Hierarchies;

const NAME: &str = "dynomite-idle";

/// A guard: the control group exists until this value is dropped.
pub struct IdleGroup(Hierarchies);

impl IdleGroup {
    /// Creates the group, which requires root.
    pub fn create() -> Option<Self> {
        let hierarchies = Hierarchies::find().ok()?;
        hierarchies.create(NAME).ok()?;
        hierarchies.make_idle(NAME);
        Some(Self(hierarchies))
    }

    /// Returns the file into which a process writes its id to join the group, if the group exists.
    pub fn entrance() -> Option<PathBuf> {
        Hierarchies::find().ok()?.processors_entrance(NAME)
    }
}

impl Drop for IdleGroup {
    fn drop(&mut self) {
        // This fails if another run still uses the group, which is fine.
        let _ = self.0.remove(NAME);
    }
}
