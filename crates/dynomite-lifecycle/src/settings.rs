//! Applies the settings of the store and the engine. Tracks which settings change at run time,
//! which wait for a restart, and which the store rejects.
//!
//! A rejected line in its configuration file would keep the store from starting again. So the file
//! keeps the earlier value, or omits the line, until the `DynomiteCluster` changes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use dynomite_api::contract::{
    EngineSettings, NodeDesired, Persistence, ReadWriteConsistency, StoreSettings,
};
use dynomite_api::settings::backlog_bytes;
use dynomite_protocol::database::Database;
use dynomite_protocol::store::lifted_limits::BUFFER_LIMIT;
use dynomite_protocol::store::{Ability, log};
use jiff::Timestamp;

use crate::context::Context;
use crate::copy_memory::buffer_limit;
use crate::effect::{Command, NodeEffect, Why};
use crate::event::{NotRendered, SettingFault};
use crate::reason;
use crate::record::Started;
use crate::store_defaults::store_default;
use crate::time::elapsed;

#[derive(Clone, Debug, PartialEq, Eq)]
struct RejectedSetting {
    value: String,
    fault: SettingFault,
    why: String,
}

/// Tracks which desired settings have reached the configuration files and the running processes.
#[derive(Clone, Debug, Default)]
pub(crate) struct Settings {
    /// The settings in the configuration files, once the files exist.
    rendered: Option<(StoreSettings, EngineSettings)>,
    /// The previous engine settings, if the configuration files changed while the engine was
    /// starting. The engine may have read the old files.
    superseded: Option<EngineSettings>,
    /// Like `superseded`, for the store.
    superseded_store: Option<StoreSettings>,
    /// Whether the sidecar has been asked to write the configuration files for the current desired
    /// state.
    render_asked: bool,
    /// Why the configuration files could not be written. The earlier files stay.
    invalid: Option<String>,
    /// The store settings that the running store rejected, by name.
    refused: BTreeMap<String, RejectedSetting>,
    /// The settings whose change the store has not confirmed, each with the time of the last
    /// attempt. The store may have the old or the new value.
    unanswered: BTreeMap<String, Timestamp>,
    /// The consistency levels that the sidecar has set in the running engine.
    consistency: Option<ReadWriteConsistency>,
}

/// The backoff before an unconfirmed setting is sent again.
const SETTING_RETRY_BACKOFF: Duration = Duration::from_secs(2);

/// The store's name for its memory limit.
const MAX_MEMORY: &str = "maxmemory";

/// The store's setting for the size of its replication backlog, which counts against `maxmemory`.
/// When both shrink, the sidecar shrinks the backlog first. Otherwise the store would evict keys to
/// make space for it.
const BACKLOG: &str = "repl-backlog-size";

/// The store's setting for when it writes snapshots. It applies only to RDB persistence.
const SAVE: &str = "save";

/// The store's setting for how much the append-only file grows before an automatic rewrite. 0
/// disables such rewrites.
const AUTO_REWRITE: &str = "auto-aof-rewrite-percentage";

const SYNC: &str = "appendfsync";

/// The store's setting for which keys it may evict. The sidecar changes it first, so that a ring
/// has stopped evicting before it becomes durable or gets less memory.
const POLICY: &str = "maxmemory-policy";

/// The settings that may be set in a running store, under the store's names.
fn settable(settings: &StoreSettings) -> BTreeMap<&str, String> {
    let mut all: BTreeMap<&str, String> = settings
        .settings
        .iter()
        .filter(|(name, _)| *name != SAVE || settings.persistence == Persistence::Rdb)
        .map(|(name, value)| (name.as_str(), value.clone()))
        .collect();
    if settings.kind.has(Ability::Databases) {
        // Ignore a setting of `databases` up to `Database::COUNT`. The store always has at least
        // that many, so the setting is not worth a restart.
        let is_covered = |count: &str| count.parse().is_ok_and(|it: u8| it <= Database::COUNT);
        all.retain(|name, value| !(name.eq_ignore_ascii_case("databases") && is_covered(value)));
    }
    all.insert(MAX_MEMORY, settings.max_memory_bytes.to_string());
    // Derive these two settings from the memory limit, so that they change together with
    // `maxmemory`.
    for (name, value) in [
        (BUFFER_LIMIT, buffer_limit(settings.max_memory_bytes)),
        (
            BACKLOG,
            backlog_bytes(settings.max_memory_bytes).to_string(),
        ),
    ] {
        let mut own = settings.settings.keys();
        if settings.kind.has(Ability::RedisReplication)
            && !own.any(|it| it.eq_ignore_ascii_case(name))
        {
            all.insert(name, value);
        }
    }
    all
}

impl Settings {
    /// Handles a new desired state. Changed settings are tried at once, without any backoff,
    /// because they may fix a rejected setting or a crash loop.
    pub(crate) fn handle_desired(&mut self, cx: &mut Context, before: &NodeDesired) {
        self.render_asked = false;
        let differs = |it: &NodeDesired| before.store != it.store || before.engine != it.engine;
        if cx.desired.get().is_some_and(differs) {
            self.refused.clear();
            self.assume_unanswered(cx, &before.store);
            cx.store_process.reset_backoff(cx.now);
            cx.engine_process.reset_backoff(cx.now);
        }
    }

    /// Records the unconfirmed settings that were just removed as applied, so that they are undone.
    fn assume_unanswered(&self, cx: &mut Context, before: &StoreSettings) {
        for (name, value) in &before.settings {
            let is_removed = |it: &NodeDesired| !it.store.settings.contains_key(name);
            if self.unanswered.contains_key(name) && cx.desired.get().is_some_and(is_removed) {
                cx.record.setting_applied(&mut cx.outbox, name, value);
            }
        }
    }

    /// Has the configuration files written, once for each new desired state.
    pub(crate) fn render(&mut self, cx: &mut Context) {
        if cx.desired.get().is_some() && !self.render_asked {
            self.render_asked = true;
            cx.outbox.push(NodeEffect::Render);
        }
    }

    pub(crate) fn handle_rendered(&mut self, cx: &mut Context, outcome: Result<(), NotRendered>) {
        self.invalid = outcome.err().map(|NotRendered(why)| why);
        if let Some(why) = &self.invalid {
            cx.warn(reason::SETTINGS_INVALID, why.clone());
        } else if let Some(desired) = cx.desired.get() {
            let written = (self.startable(cx, &desired.store), desired.engine.clone());
            let (store, engine) = self.rendered.replace(written).unzip();
            if cx.store_process.is_starting() && self.superseded_store.is_none() {
                self.superseded_store = store;
            }
            if cx.engine_process.is_starting() && self.superseded.is_none() {
                self.superseded = engine;
            }
        }
    }

    pub(crate) fn is_rendered(&self) -> bool {
        self.rendered.is_some()
    }

    pub(crate) fn invalid_why(&self) -> Option<Why> {
        Some((reason::SETTINGS_INVALID, self.invalid.clone()?))
    }

    pub(crate) fn handle_store_start(&mut self, cx: &mut Context, incarnation: String) {
        let started = self.rendered.clone().map(|(settings, _)| Started {
            incarnation,
            settings,
        });
        // Forget the settings that were refused only because they need a restart. The new store has
        // read them.
        self.refused.retain(|_, refused| refused.fault.is_bad());
        cx.record.store_started(&mut cx.outbox, started);
        // Assume that the store has read the earlier file, so that its values are replaced or undone.
        // The exception is a line with which the store would not have started.
        let Some(earlier) = self.superseded_store.take() else {
            return;
        };
        for (name, value) in settable(&earlier) {
            if earlier.settings.contains_key(name)
                && !self.refused.contains_key(name)
                && in_force(cx, name).as_ref() != Some(&value)
            {
                cx.record.setting_applied(&mut cx.outbox, name, &value);
            }
        }
    }

    pub(crate) fn handle_engine_start(&mut self, cx: &mut Context) {
        let superseded = self.superseded.take();
        let Some(incarnation) = cx.engine_process.incarnation() else {
            return;
        };
        let known = cx.record.engine.as_ref();
        if known.is_some_and(|known| known.incarnation == incarnation) {
            return;
        }
        let incarnation = incarnation.to_owned();
        cx.engine.forget();
        self.consistency = None;
        let started = self.rendered.as_ref().map(|(_, settings)| Started {
            incarnation,
            settings: superseded.unwrap_or_else(|| settings.clone()),
        });
        cx.record.engine_started(started);
        cx.record.save(&mut cx.outbox);
    }

    pub(crate) fn handle_engine_exit(&mut self) {
        self.superseded = None;
        self.consistency = None;
    }

    /// Issues the command for the next setting that a running process does not have yet.
    pub(crate) fn apply(&self, cx: &mut Context, is_store_busy: bool) {
        if !self.command_consistency(cx)
            && !self.command_timeout(cx)
            && !is_store_busy
            && let Some((name, value)) = self.next_setting(cx)
        {
            cx.command(Command::StoreSetting { name, value });
        }
    }

    /// Sets the desired consistency level, unless the engine has it. Returns whether a change is
    /// needed.
    pub(crate) fn command_consistency(&self, cx: &mut Context) -> bool {
        let Some(wanted) = cx.desired.get().map(|desired| desired.consistency) else {
            return false;
        };
        if self.consistency == Some(wanted) {
            return false;
        }
        cx.command(Command::Consistency(wanted));
        true
    }

    /// Sets the desired timeout, unless the engine has it. Returns whether a change is needed.
    fn command_timeout(&self, cx: &mut Context) -> bool {
        let wanted = self.wanted().map(|(_, engine)| engine.timeout_ms);
        let runs = cx.record.engine.as_ref().map(|it| it.settings.timeout_ms);
        let (Some(wanted), Some(runs)) = (wanted, runs) else {
            return false;
        };
        if wanted == runs || is_own_engine(cx) != Some(true) {
            return false;
        }
        cx.command(Command::Timeout(wanted));
        true
    }

    fn next_setting(&self, cx: &Context) -> Option<(String, String)> {
        let (wanted, _) = self
            .wanted()
            .filter(|_| cx.desired.store_has(Ability::LiveSettings))?;
        running_settings(cx, wanted)
            .into_iter()
            .filter(|(name, value)| {
                let is_due = match self.unanswered.get(*name) {
                    Some(since) => elapsed(cx.now, *since) >= SETTING_RETRY_BACKOFF,
                    None => in_force(cx, name).as_ref() != Some(value),
                };
                // Do not change `appendfsync` while the store's files may be damaged. The engine
                // assumes that a store which syncs every write has intact files.
                let awaits_files = name.eq_ignore_ascii_case(SYNC) && cx.volume.has_flaw();
                is_due && !awaits_files && self.refused.get(*name).map(|r| &r.value) != Some(value)
            })
            .min_by_key(|(name, value)| {
                let bytes = |text: &str| text.parse::<u64>().ok();
                let shrinks_backlog = *name == BACKLOG
                    && in_force(cx, name).as_deref().and_then(bytes) >= bytes(value);
                (!name.eq_ignore_ascii_case(POLICY), !shrinks_backlog)
            })
            .map(|(name, value)| (name.to_owned(), value))
    }

    /// The desired settings, once they are known to be valid. `None` for invalid settings, so that
    /// they cause neither a change nor a restart.
    fn wanted(&self) -> Option<(&StoreSettings, &EngineSettings)> {
        let (store, engine) = self.rendered.as_ref()?;
        self.invalid.is_none().then_some((store, engine))
    }

    pub(crate) fn handle_done(&mut self, cx: &mut Context, command: &Command) {
        match command {
            Command::Consistency(set) => self.consistency = Some(*set),
            Command::Timeout(set) => cx.record.timeout_applied(&mut cx.outbox, *set),
            Command::StoreSetting { name, value } => {
                self.unanswered.remove(name);
                self.refused.remove(name);
                cx.record.setting_applied(&mut cx.outbox, name, value);
            }
            _ => {}
        }
    }

    pub(crate) fn handle_unanswered(&mut self, cx: &mut Context, name: &str, why: &str) {
        if self.unanswered.insert(name.to_owned(), cx.now).is_none() {
            let message = format!("the store has not confirmed {name}, so it is set again: {why}");
            cx.inform(reason::STORE_UNRESPONSIVE, message);
        }
    }

    pub(crate) fn handle_refusal(
        &mut self,
        cx: &mut Context,
        name: &str,
        value: &str,
        fault: SettingFault,
        why: &str,
    ) {
        // Redis 6 quotes the value in its error. Remove it, because it may be a password under a
        // mistyped setting name.
        let why = &why.replace(&format!("argument '{value}'"), "argument");
        let message = match fault {
            SettingFault::AtStart => format!("the store reads {name} only when it starts: {why}"),
            SettingFault::Unknown | SettingFault::Value => format!(
                "the store rejects {name} and would not start with it, so it is left out: {why}"
            ),
        };
        cx.outbox
            .note(fault.is_bad(), reason::SETTING_REFUSED, message);
        let refused = RejectedSetting {
            value: value.to_owned(),
            fault,
            why: why.clone(),
        };
        self.refused.insert(name.to_owned(), refused);
        if fault.is_bad() {
            // Have the configuration file written again without the setting, before the store next
            // reads it.
            self.render_asked = false;
        }
    }

    /// Checks whether the store exited because of a line in its configuration file.
    pub(crate) fn handle_store_exit(&mut self, cx: &mut Context) {
        let said = cx.store_process.last_exit().to_owned();
        let Some(named) = log::rejected_setting(&said) else {
            return;
        };
        let desired = cx.desired.get().map(|desired| &desired.store.settings);
        let found = desired
            .into_iter()
            .flatten()
            .find(|(name, _)| name.eq_ignore_ascii_case(named));
        if let Some((name, value)) = found {
            let (name, value) = (name.clone(), value.clone());
            self.handle_refusal(cx, &name, &value, SettingFault::Value, &said);
        }
    }

    /// The desired settings that the store refuses to run with.
    fn bad_settings(&self, cx: &Context) -> impl Iterator<Item = (&String, &RejectedSetting)> {
        let desired = cx.desired.get().map(|desired| &desired.store.settings);
        self.refused.iter().filter(move |(name, refused)| {
            let wanted = desired.is_some_and(|all| all.get(*name) == Some(&refused.value));
            wanted && refused.fault.is_bad()
        })
    }

    /// The settings to write to the store's configuration file. A setting that the store has
    /// rejected keeps its earlier value, or is left out.
    pub(crate) fn startable(&self, cx: &Context, settings: &StoreSettings) -> StoreSettings {
        let mut startable = settings.clone();
        for (name, refused) in self.bad_settings(cx) {
            match in_force(cx, name).filter(|value| *value != refused.value) {
                Some(before) => startable.settings.insert(name.clone(), before),
                None => startable.settings.remove(name),
            };
        }
        startable
    }

    /// The problem to report if settings are invalid or the store has rejected them, with advice
    /// for an administrator.
    pub(crate) fn refused_why(&self, cx: &Context) -> Option<Why> {
        if let Some(why) = &self.invalid {
            let outcome = if self.is_rendered() {
                "keeps its earlier settings"
            } else {
                "does not serve, because it has no valid settings"
            };
            let message = format!("the node {outcome}: {why}");
            return Some((reason::SETTING_REFUSED, message));
        }
        let mut message = String::new();
        for (name, refused) in self.bad_settings(cx) {
            let fault = match refused.fault {
                SettingFault::Unknown => "the store does not know it",
                SettingFault::Value | SettingFault::AtStart => "the store rejects its value",
            };
            // Ignore the result, because writing to a string cannot fail.
            let _ = write!(
                message,
                "store.settings {name} is left out, because {fault} ({}); ",
                refused.why
            );
        }
        (!message.is_empty()).then(|| {
            message.push_str("correct it in the resource, or take it out");
            (reason::SETTING_REFUSED, message)
        })
    }

    /// Whether the engine runs with another hash tag than the ring's. That happens when the ring
    /// adopts the hash tag of a backup after the engine has started.
    pub(crate) fn has_other_hash_tag(&self, cx: &Context) -> bool {
        let both = cx.record.engine.as_ref().zip(self.wanted());
        both.is_some_and(|(started, (_, wanted))| {
            started.settings.settings.get("hash_tag") != wanted.settings.get("hash_tag")
        })
    }

    /// The names of the changed settings that take effect only when the store or the engine
    /// restarts.
    pub(crate) fn restart_required(&self, cx: &Context) -> Vec<String> {
        let Some((store, engine)) = self.wanted() else {
            return Vec::new();
        };
        let mut names = Vec::new();
        if let Some(started) = &cx.record.engine {
            engine_differences(&started.settings, engine, &mut names);
            let foreign = is_own_engine(cx) == Some(false);
            if foreign && started.settings.timeout_ms != engine.timeout_ms {
                names.push("dynomite.timeout".to_owned());
            }
        }
        if let Some(started) = &cx.record.store {
            if started.settings.persistence != store.persistence {
                names.push("store.persistence".to_owned());
            }
            let wanted = running_settings(cx, store);
            if !cx.desired.store_has(Ability::LiveSettings) {
                let changed = wanted
                    .iter()
                    .filter(|(name, value)| in_force(cx, name).as_ref() != Some(value));
                names.extend(changed.map(|(name, _)| format!("store.{name}")));
            }
            for (name, refused) in &self.refused {
                // A restart also undoes a removed setting whose default the store has rejected.
                let is_default =
                    !store.settings.contains_key(name) && store_default(name).is_some();
                if (is_default || !refused.fault.is_bad())
                    && wanted.get(name.as_str()) == Some(&refused.value)
                {
                    names.push(format!("store.{name}"));
                }
            }
            // A removed setting needs a restart if its default is unknown.
            let removed = names_in_force(cx).filter(|name| !wanted.contains_key(name));
            names.extend(removed.map(|name| format!("store.{name}")));
        }
        names.sort();
        names.dedup();
        names
    }
}

/// Whether the engine is this project's own, which can change its timeout at run time. Netflix's
/// engine reads the timeout only at its start, and is recognised because it reports no run ID
/// (incarnation). `None` before the first health check.
fn is_own_engine(cx: &Context) -> Option<bool> {
    let info = cx.engine.last()?;
    Some(!info.facts.incarnation.is_empty())
}

/// The settings that the running store should have. These are the desired settings, except that
/// automatic AOF rewrites are off while the volume is too full for one. Removed settings return to
/// their defaults, as far as those are known.
fn running_settings<'a>(cx: &'a Context, wanted: &'a StoreSettings) -> BTreeMap<&'a str, String> {
    let mut all = settable(wanted);
    let is_removed = |name: &&str| !all.keys().any(|it| it.eq_ignore_ascii_case(name));
    let removed = names_in_force(cx).filter(is_removed);
    let defaults: Vec<_> = removed
        .filter_map(|name| Some((name, store_default(name)?.to_owned())))
        .collect();
    all.extend(defaults);
    // Turn off automatic rewrites while the volume is too full for one. A rewrite would fill the
    // volume, and would do so on all replicas at once.
    if cx.lack_for_rewrite().is_some() {
        all.insert(AUTO_REWRITE, "0".to_owned());
    }
    all
}

/// The names of the settings that the sidecar has given the running store. A name may occur twice.
fn names_in_force(cx: &Context) -> impl Iterator<Item = &str> {
    let started = cx.record.store.iter();
    let started = started.flat_map(|it| settable(&it.settings).into_keys());
    started.chain(cx.record.live.keys().map(String::as_str))
}

/// The value that the sidecar has given the running store for a setting.
fn in_force(cx: &Context, name: &str) -> Option<String> {
    if let Some(value) = cx.record.live.get(name) {
        return Some(value.clone());
    }
    let started = &cx.record.store.as_ref()?.settings;
    settable(started).remove(name)
}

fn engine_differences(started: &EngineSettings, wanted: &EngineSettings, names: &mut Vec<String>) {
    for name in started.settings.keys().chain(wanted.settings.keys()) {
        if started.settings.get(name) != wanted.settings.get(name) {
            names.push(format!("dynomite.{name}"));
        }
    }
}
