//! Settings: which change at run time, which wait for a restart, and which the store rejects.
//!
//! A rejected line would keep the store from starting again. So the file keeps the earlier value,
//! or omits the line, until the resource changes.

use std::collections::BTreeMap;
use std::fmt::Write as _;
use std::time::Duration;

use dynomite_api::contract::{
    EngineSettings, NodeDesired, Persistence, ReadWriteConsistency, StoreSettings,
};
use dynomite_protocol::store::Ability;
use dynomite_protocol::store::lifted_limits::BUFFER_LIMIT;
use dynomite_protocol::store::log;
use jiff::Timestamp;

use crate::effect::Command;
use crate::event::{NotRendered, SettingFault};
use crate::health::readiness::Why;
use crate::lifecycle::Lifecycle;
use crate::reason;
use crate::time::elapsed;
use crate::warm_up::donor::buffer_limit;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct RejectedSetting {
    value: String,
    fault: SettingFault,
    why: String,
}

/// How far the desired settings have reached the configuration files and the processes.
#[derive(Clone, Debug, Default)]
pub(crate) struct AppliedSettings {
    /// The settings in the configuration files, once the files exist.
    pub(crate) rendered: Option<(StoreSettings, EngineSettings)>,
    /// The settings that a starting engine may have read before the files were written again.
    pub(crate) superseded: Option<EngineSettings>,
    /// Whether rendering was requested for the current desired document.
    pub(crate) render_asked: bool,
    /// Why rendering failed. The earlier files stay.
    pub(crate) invalid: Option<String>,
    /// The store settings that the running store rejected, by name.
    pub(crate) refused: BTreeMap<String, RejectedSetting>,
    /// When the store last left the command for each setting unanswered. It may have either value.
    unanswered: BTreeMap<String, Timestamp>,
    /// The consistency that was set in the running engine.
    pub(crate) consistency: Option<ReadWriteConsistency>,
}

/// The wait before an unanswered setting is ordered again.
const SETTING_RETRY: Duration = Duration::from_secs(2);

/// The store's name for its memory limit.
const MAX_MEMORY: &str = "maxmemory";

/// The store's setting for when it writes snapshots. It applies only to RDB persistence.
const SAVE: &str = "save";

/// The settings that may be set in a running store, under the store's names.
fn settable(settings: &StoreSettings) -> BTreeMap<&str, String> {
    let mut all: BTreeMap<&str, String> = settings
        .settings
        .iter()
        .filter(|(name, _)| *name != SAVE || settings.persistence == Persistence::Rdb)
        .map(|(name, value)| (name.as_str(), value.clone()))
        .collect();
    all.insert(MAX_MEMORY, settings.max_memory_bytes.to_string());
    let mut own = settings.settings.keys();
    if settings.kind.has(Ability::RedisReplication)
        && !own.any(|name| name.eq_ignore_ascii_case(BUFFER_LIMIT))
    {
        // The limit depends on the memory, so it changes together with `maxmemory`.
        all.insert(BUFFER_LIMIT, buffer_limit(settings.max_memory_bytes));
    }
    all
}

impl Lifecycle {
    pub(crate) fn store_has(&self, ability: Ability) -> bool {
        self.desired().is_none_or(|it| it.store.kind.has(ability))
    }

    pub(crate) fn rendered(&mut self, outcome: Result<(), NotRendered>) {
        self.settings.invalid = outcome.err().map(|NotRendered(why)| why);
        if let Some(why) = &self.settings.invalid {
            self.note(true, reason::SETTINGS_INVALID, why.clone());
        } else if let Some(desired) = &self.desired {
            let written = (self.startable(&desired.store), desired.engine.clone());
            let before = self.settings.rendered.replace(written);
            if self.engine_process.is_starting() && self.settings.superseded.is_none() {
                self.settings.superseded = before.map(|(_, engine)| engine);
            }
        }
    }

    /// Whether the configuration files exist, so that the containers of store and engine may start.
    pub fn is_prepared(&self) -> bool {
        self.settings.rendered.is_some()
    }

    /// Sets the wanted consistency if the engine lacks it. Returns whether it does.
    pub(crate) fn command_consistency(&mut self, now: Timestamp) -> bool {
        let Some(wanted) = self.desired.as_ref().map(|desired| desired.consistency) else {
            return false;
        };
        if self.settings.consistency == Some(wanted) {
            return false;
        }
        self.command(now, Command::Consistency(wanted));
        true
    }

    /// Sets the next store setting that differs from the desired value.
    pub(crate) fn command_setting(&mut self, now: Timestamp) {
        if let Some((name, value)) = self.next_setting(now) {
            self.command(now, Command::StoreSetting { name, value });
        }
    }

    /// Sets the wanted timeout if the engine has another one. Returns whether it does.
    pub(crate) fn command_timeout(&mut self, now: Timestamp) -> bool {
        let wanted = self.wanted().map(|(_, engine)| engine.timeout_ms);
        let runs = self.record.engine.as_ref().map(|it| it.settings.timeout_ms);
        let (Some(wanted), Some(runs)) = (wanted, runs) else {
            return false;
        };
        if wanted == runs || self.is_own_engine() != Some(true) {
            return false;
        }
        self.command(now, Command::Timeout(wanted));
        true
    }

    pub(crate) fn timeout_taken(&mut self, timeout_ms: u32) {
        if let Some(engine) = &mut self.record.engine {
            engine.settings.timeout_ms = timeout_ms;
            self.save();
        }
    }

    /// Whether the engine is ours, which can change its timeout at run time. Netflix's engine
    /// reports no incarnation and reads the timeout only at its start. `None` before the first
    /// observation.
    fn is_own_engine(&self) -> Option<bool> {
        let sight = self.engine.last()?;
        Some(!sight.facts.incarnation.is_empty())
    }

    fn next_setting(&self, now: Timestamp) -> Option<(String, String)> {
        let (wanted, _) = self
            .wanted()
            .filter(|_| self.store_has(Ability::LiveSettings))?;
        settable(wanted)
            .into_iter()
            .find(|(name, value)| {
                let is_due = match self.settings.unanswered.get(*name) {
                    Some(since) => elapsed(now, *since) >= SETTING_RETRY,
                    None => self.in_force(name).as_ref() != Some(value),
                };
                is_due && self.settings.refused.get(*name).map(|r| &r.value) != Some(value)
            })
            .map(|(name, value)| (name.to_owned(), value))
    }

    /// The desired settings, once they are known to be valid. Invalid settings need neither a
    /// change nor a restart.
    fn wanted(&self) -> Option<(&StoreSettings, &EngineSettings)> {
        let (store, engine) = self.settings.rendered.as_ref()?;
        self.settings.invalid.is_none().then_some((store, engine))
    }

    /// The value that the sidecar has given the running store for a setting.
    fn in_force(&self, name: &str) -> Option<String> {
        if let Some(value) = self.record.live.get(name) {
            return Some(value.clone());
        }
        let started = &self.record.store.as_ref()?.settings;
        settable(started).remove(name)
    }

    pub(crate) fn setting_unanswered(&mut self, now: Timestamp, name: &str, why: &str) {
        if self
            .settings
            .unanswered
            .insert(name.to_owned(), now)
            .is_none()
        {
            let message = format!("the store has not confirmed {name}, so it is set again: {why}");
            self.note(false, reason::STORE_UNRESPONSIVE, message);
        }
    }

    pub(crate) fn setting_taken(&mut self, name: &str, value: &str) {
        self.settings.unanswered.remove(name);
        self.settings.refused.remove(name);
        self.record.live.insert(name.to_owned(), value.to_owned());
        self.save();
    }

    pub(crate) fn setting_refused(
        &mut self,
        name: &str,
        value: &str,
        fault: SettingFault,
        why: &str,
    ) {
        // A value may be a password under a mistyped name, and Redis 6 quotes it.
        let why = &why.replace(&format!("argument '{value}'"), "argument");
        let message = match fault {
            SettingFault::AtStart => format!("the store takes {name} only when it starts: {why}"),
            SettingFault::Unknown | SettingFault::Value => format!(
                "the store rejects {name} and would not start with it, so it is left out: {why}"
            ),
        };
        self.note(fault.is_bad(), reason::SETTING_REFUSED, message);
        let refused = RejectedSetting {
            value: value.to_owned(),
            fault,
            why: why.clone(),
        };
        self.settings.refused.insert(name.to_owned(), refused);
        if fault.is_bad() {
            // Render the file without the setting before the store reads it again.
            self.settings.render_asked = false;
        }
    }

    /// A store that has just started has read the settings that need a restart.
    pub(crate) fn forget_late_settings(&mut self) {
        self.settings
            .refused
            .retain(|_, refused| refused.fault.is_bad());
    }

    /// Checks whether the store ended because of a line in its configuration.
    pub(crate) fn note_bad_line(&mut self) {
        let said = self.store_process.last_exit().to_owned();
        let Some(named) = log::rejected_setting(&said) else {
            return;
        };
        let desired = self.desired.as_ref().map(|desired| &desired.store.settings);
        let found = desired
            .into_iter()
            .flatten()
            .find(|(name, _)| name.eq_ignore_ascii_case(named));
        if let Some((name, value)) = found {
            let (name, value) = (name.clone(), value.clone());
            self.setting_refused(&name, &value, SettingFault::Value, &said);
        }
    }

    /// The desired settings that the store refuses to run with.
    fn bad_settings(&self) -> impl Iterator<Item = (&String, &RejectedSetting)> {
        let desired = self.desired.as_ref().map(|desired| &desired.store.settings);
        self.settings.refused.iter().filter(move |(name, refused)| {
            let wanted = desired.is_some_and(|all| all.get(*name) == Some(&refused.value));
            wanted && refused.fault.is_bad()
        })
    }

    /// The settings for the store's file. A rejected setting keeps its earlier value, or is left
    /// out.
    pub fn startable(&self, settings: &StoreSettings) -> StoreSettings {
        let mut startable = settings.clone();
        for (name, refused) in self.bad_settings() {
            match self.in_force(name).filter(|value| *value != refused.value) {
                Some(before) => startable.settings.insert(name.clone(), before),
                None => startable.settings.remove(name),
            };
        }
        startable
    }

    /// Which settings are left out, and why, with what a person can do.
    pub(crate) fn refused_why(&self) -> Option<Why> {
        if let Some(why) = &self.settings.invalid {
            let message = format!("the node goes on with its earlier settings: {why}");
            return Some((reason::SETTING_REFUSED, message));
        }
        let mut message = String::new();
        for (name, refused) in self.bad_settings() {
            let fault = match refused.fault {
                SettingFault::Unknown => "the store does not know it",
                SettingFault::Value | SettingFault::AtStart => "the store does not take its value",
            };
            // Writing to a string cannot fail.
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

    /// Whether the engine has started before the ring took the hash tag of a backup.
    pub(crate) fn has_other_hash_tag(&self) -> bool {
        let both = self.record.engine.as_ref().zip(self.wanted());
        both.is_some_and(|(started, (_, wanted))| {
            started.settings.settings.get("hash_tag") != wanted.settings.get("hash_tag")
        })
    }

    /// The settings that take effect only when a process starts again.
    pub fn restart_required(&self) -> Vec<String> {
        let Some((store, engine)) = self.wanted() else {
            return Vec::new();
        };
        let mut names = Vec::new();
        if let Some(started) = &self.record.engine {
            engine_differences(&started.settings, engine, &mut names);
            let foreign = self.is_own_engine() == Some(false);
            if foreign && started.settings.timeout_ms != engine.timeout_ms {
                names.push("dynomite.timeout".to_owned());
            }
        }
        if let Some(started) = &self.record.store {
            if started.settings.persistence != store.persistence {
                names.push("store.persistence".to_owned());
            }
            let wanted = settable(store);
            if !self.store_has(Ability::LiveSettings) {
                let changed = wanted
                    .iter()
                    .filter(|(name, value)| self.in_force(name).as_ref() != Some(value));
                names.extend(changed.map(|(name, _)| format!("store.{name}")));
            }
            for (name, refused) in &self.settings.refused {
                if !refused.fault.is_bad() && wanted.get(name.as_str()) == Some(&refused.value) {
                    names.push(format!("store.{name}"));
                }
            }
            // A removed setting needs a restart, because the store cannot be asked for its default.
            for name in settable(&started.settings)
                .into_keys()
                .chain(self.record.live.keys().map(String::as_str))
            {
                if !wanted.contains_key(name) {
                    names.push(format!("store.{name}"));
                }
            }
        }
        names.sort();
        names.dedup();
        names
    }

    /// Other settings may end a rejection or a crash loop, so they are tried at once.
    pub(crate) fn retry_with_new_settings(&mut self, now: Timestamp, before: &NodeDesired) {
        let differs =
            |after: &NodeDesired| before.store != after.store || before.engine != after.engine;
        if self.desired().is_some_and(differs) {
            self.settings.refused.clear();
            self.store_process.reset_backoff(now);
            self.engine_process.reset_backoff(now);
        }
    }
}

fn engine_differences(started: &EngineSettings, wanted: &EngineSettings, names: &mut Vec<String>) {
    for name in started.settings.keys().chain(wanted.settings.keys()) {
        if started.settings.get(name) != wanted.settings.get(name) {
            names.push(format!("dynomite.{name}"));
        }
    }
}
