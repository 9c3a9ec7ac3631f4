//! Reports which operations are in progress, so that capabilities can wait for each other without
//! importing each other.
//!
//! Every step reads the same [`Underway`], and decides for itself whether it waits. A simple
//! conflict matrix could not express these rules, because they depend on phases, single tokens and
//! timeouts. In the table, a *move* is the transfer of one key range during a rescale.
//!
//! | under way | what waits for it |
//! |---|---|
//! | [`restore`](Underway::restore) | a later backup, retention, a refresh, hibernation, the next move |
//! | [`restore_at_nodes`](Underway::restore_at_nodes) | also comparisons, and the steps that `steps/suspension.rs` skips; the copy of a range ends |
//! | [`backup`](Underway::backup) | hibernation, the next move, a handover, the removal of emptied pods |
//! | [`snapshots`](Underway::snapshots) | comparisons |
//! | [`moves_range`](Underway::moves_range) | a roll of healthy pods, the removal of a rack, a restore |
//! | [`changes_owners`](Underway::changes_owners) | a backup, a restore |
//! | [`leaving_racks`](Underway::leaving_racks) | the next move; the copy of a range ends |
//! | [`store_upgrade`](Underway::store_upgrade) | the next move, new groups, a restore that needs the new store |
//! | a closed [window](Underway::is_window_open) | a roll of healthy pods |
//!
//! Between a backup and a restore, the earlier request runs first: see [`restores::goes_before`]
//! and [`restores::earlier_backup`]. `Pass::is_moving` adds what earlier steps of the same pass
//! have decided. A derived backup, which is computed from the archived log, needs no node, so these
//! rules do not apply to it.

pub(crate) mod backups;
pub(crate) mod maintenance;
pub(crate) mod moves;
pub(crate) mod racks;
pub(crate) mod replacements;
pub(crate) mod restore_mark;
pub(crate) mod restores;
mod underway;

pub(crate) use underway::Underway;
