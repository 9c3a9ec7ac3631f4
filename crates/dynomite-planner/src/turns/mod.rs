//! Reports which operations are in progress, such as a backup or a rescale. With this, the modules
//! under `capabilities` can wait for each other without importing each other.
//!
//! Every planner step reads the same [`Underway`], and decides for itself whether it waits. A
//! simple conflict matrix could not express these rules, because they depend on phases, single
//! tokens and timeouts. In the table, a *move* is the migration of one key range during a rescale,
//! and a *handover* is the switch of that range to its new owner. A *comparison* compares the keys
//! of a token's replicas.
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
//! and [`restores::earlier_backup`]. `Pass::is_moving` also considers what earlier steps of the
//! same reconcile have decided. These rules do not apply to a backup that is built from the
//! archived write log, because it needs no node.

pub(crate) mod backups;
pub(crate) mod maintenance;
pub(crate) mod moves;
pub(crate) mod racks;
pub(crate) mod replacements;
pub(crate) mod restore_mark;
pub(crate) mod restores;
mod underway;

pub(crate) use underway::Underway;
