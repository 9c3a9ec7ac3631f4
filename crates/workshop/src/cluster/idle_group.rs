//! Provides a cgroup for background work, which gets only the CPU time that test clusters leave
//! unused.
//!
//! `nice` is not enough, because it ranks a process only within its own session or control group.

use std::path::PathBuf;

use super::cgroups::Hierarchies;

const NAME: &str = "dynomite-idle";

/// A guard for the low-priority cgroup, which exists until this value is dropped.
pub struct IdleGroup(Hierarchies);

impl IdleGroup {
    /// Creates the cgroup. Returns `None` if that fails, for example without root.
    pub fn create() -> Option<Self> {
        let hierarchies = Hierarchies::find().ok()?;
        hierarchies.create(NAME).ok()?;
        hierarchies.make_idle(NAME);
        Some(Self(hierarchies))
    }

    /// Returns the file into which a process writes its id to join the cgroup, if the cgroup
    /// exists.
    pub fn entrance() -> Option<PathBuf> {
        Hierarchies::find().ok()?.processors_entrance(NAME)
    }
}

impl Drop for IdleGroup {
    fn drop(&mut self) {
        // Ignore errors, because the removal fails if another run still uses the cgroup.
        let _ = self.0.remove(NAME);
    }
}
