//! Works around known bugs (*faults*) of Redis and Valkey releases. With these bugs, the commands
//! that a store replicates (its *effects*) do not reproduce what the store did.
//!
//! - `table`: each bug, the affected releases, and its workaround
//! - `doubts`: which data the leader's store must write again, and the script that does so
//! - `call_guard`: Lua code that intercepts the commands that replicate nothing usable
//!
//! A wrong effect seldom has enough information to be corrected on its own, and it is already in
//! the leader's append-only file. So the leader's store writes the affected data again (*restates*
//! it), with commands that every replica and every append-only file replays correctly.
//!
//! Those commands cause keyspace events, which clients should not see. So a message on
//! [`CORRECTION_BEGINS`] precedes the commands, and a message on [`CORRECTION_ENDS`] follows them.
//! The engine suppresses the events in between.

mod call_guard;
mod doubts;
mod table;

use dynomite_protocol::database::Database;
use dynomite_protocol::hidden::Gist;
use dynomite_protocol::resp::{Request, reply};
use dynomite_protocol::store::{Info, Module};

use self::doubts::Doubts;
use self::table::{FAULTS, Fault, Verdict};
use super::Redis;
use super::replies::Expected;
use crate::command::split_database;
use crate::store::is_any;
use crate::store::own::StoreLinks;
use crate::store::pipe::Adapter;

/// The pub/sub channels that mark the beginning and the end of a workaround's writes. The Lua files
/// contain the same names. The engine hides a message `x` on a channel with this prefix from
/// subscribers, as it hides the markers that end batches.
pub(crate) const CORRECTION_BEGINS: &[u8] = b"dynomite:correcting";
pub(crate) const CORRECTION_ENDS: &[u8] = b"dynomite:corrected";

/// Generates Lua statements that work around the store bugs which a function library's `code` may
/// trigger; `None` if it needs none. `variable` is the Lua variable that holds the `redis` table.
pub(crate) fn library_corrections(code: &[u8], variable: &str) -> Option<String> {
    call_guard::statements(
        [
            table::LIBRARY_GUARDS,
            table::MODULE_GUARDS[table::WITH_CRASHING_JSON],
        ],
        code,
        variable,
    )
}

/// Applies the workarounds for known store bugs to the commands that the leader's store replicates.
#[derive(Debug, Default)]
pub(super) struct Corrector {
    faults: Vec<&'static Fault>,
    /// Whether any hash field may have a TTL. Most stores have no such field, and then skip the
    /// workarounds for field TTLs.
    has_field_lifetimes: bool,
    grows_silently: bool,
    doubts: Doubts,
    /// The request that rewrites the data which may differ on replicas. It is kept until the store
    /// has executed it.
    restatement: Option<Request>,
    /// Whether the replicated commands of the current batch come from `restatement`, and so need no
    /// correction.
    is_restating: bool,
}

impl Corrector {
    /// Selects the workarounds that the store's release needs. `info` is the store's `INFO` from
    /// the moment at which it became the leader's store.
    fn new(info: &Info<'_>) -> Self {
        let release = info.release();
        let applies = |fault: &&Fault| release.is_some_and(|it| fault.affects(it));
        Self {
            faults: FAULTS.iter().filter(applies).collect(),
            has_field_lifetimes: info.total("subexpiry") + info.total("keys_with_volatile_items")
                > 0,
            grows_silently: release.is_some_and(table::grows_silently),
            ..Self::default()
        }
    }

    /// Calls `pass` with the commands that the followers get in place of `effect`.
    pub(super) fn correct(
        &mut self,
        database: Database,
        mut effect: Request,
        mut pass: impl FnMut(Request),
    ) {
        // Fast path for commands such as `SET`. No command in the table of bugs has a name of three
        // letters or fewer.
        if effect.arg(0).len() <= 3 && self.doubts.is_empty() || self.is_restating {
            return pass(effect);
        }
        self.doubts.select(database);
        self.has_field_lifetimes |= is_any(&effect, &["hpexpireat", "hsetex", "restore"]);
        if let Some(preparation) = self.doubts.follow(&effect) {
            pass(preparation);
        }
        for fault in &self.faults {
            if is_any(&effect, fault.effects)
                && (self.has_field_lifetimes || !fault.needs_field_lifetimes)
            {
                match (fault.correction)(&effect, &mut self.doubts) {
                    Verdict::Keep => {}
                    Verdict::Drop => return,
                    Verdict::Replace(correct) => effect = correct,
                }
            }
        }
        if !self.doubts.supersede(&effect) {
            pass(effect);
        }
    }

    pub(super) fn note_write(&mut self, payload: &[u8]) {
        if self.grows_silently {
            let (database, payload) = split_database(payload);
            self.doubts.select(database);
            table::doubt_lengths(payload, &mut self.doubts);
        }
    }

    /// Called when keys enter the clients' databases without replicated commands that show their
    /// content. Assumes that such keys have hash fields with TTLs.
    pub(super) fn note_unknown_keys(&mut self) {
        self.has_field_lifetimes = true;
    }

    pub(super) fn note_marker(&mut self) {
        self.is_restating = false;
    }

    /// Forgets the data that was marked for rewriting. The latest replicated commands came from
    /// expiry and eviction, which the store replicates correctly.
    pub(super) fn note_unrequested(&mut self) {
        self.doubts = Doubts::default();
    }

    pub(super) fn has_field_lifetimes(&self) -> bool {
        self.has_field_lifetimes
    }

    pub(super) fn has_doubts(&self) -> bool {
        !self.doubts.is_empty() || self.restatement.is_some()
    }
}

fn request_correction(info: &Info<'_>) -> Option<table::Rewrite> {
    let json = info.module_version("json");
    info.release()
        .map(if info.modules().has(Module::TimeSeries) {
            table::request_correction::<{ table::WITH_TIME_SERIES }>
        } else if json.is_some_and(|it| table::CRASHING_JSON.contains(&it)) {
            table::request_correction::<{ table::WITH_CRASHING_JSON }>
        } else {
            table::request_correction::<{ table::WITH_OTHER_MODULES }>
        })
}

impl Redis {
    /// Turns on the workarounds for store bugs when a store becomes the leader's store. From then
    /// on, risky requests are rewritten. Returns the corrector for the commands that the store
    /// replicates.
    pub(super) fn begin_corrections(&self, links: &mut StoreLinks, info: &Info<'_>) -> Corrector {
        if self.ignores_faults {
            return Corrector::default();
        }
        let rewrite = request_correction(info);
        links.set_adapter(rewrite.map(|rewrite| Adapter {
            rewrite,
            rewrite_queued: |_| None,
            needs_fence: |_| false,
        }));
        Corrector::new(info)
    }

    pub(super) fn ask_for_restatement(&mut self, links: &mut StoreLinks) {
        let corrector = self.stream.corrector();
        corrector.is_restating = true;
        let request = corrector.restatement.get_or_insert_with(|| {
            let doubts = std::mem::take(&mut corrector.doubts);
            self.has_damaged_file |= doubts.include_file();
            doubts.restatement(!self.is_before_redis_7)
        });
        links.ask(&request.args_from(0).collect::<Vec<_>>());
        self.expected.push_back(Expected::Restated);
        if self.has_damaged_file {
            self.check(links);
        }
    }

    pub(super) fn note_restatement(&mut self, answer: &[u8]) {
        // The store is busy with a long read-only script. Keep the request, so that it is sent
        // again after the next batch.
        if answer.starts_with(b"-BUSY") {
            return;
        }
        self.stream.corrector().restatement = None;
        if reply::is_error(answer) {
            tracing::warn!(
                answer = %Gist::of_answer(answer),
                "the store refused the workaround for one of its known bugs; compare the replicas"
            );
        }
    }

    /// Starts an AOF rewrite if a bug has damaged the file. A rewrite that is already running may
    /// have started before the damage, so in that case the next check tries again.
    pub(super) fn rewrite_damaged_file(&mut self, links: &mut StoreLinks, info: &Info<'_>) {
        if info.number("aof_rewrite_in_progress") == 0
            && std::mem::take(&mut self.has_damaged_file)
            && info.number("aof_enabled") == 1
        {
            links.tell(&["BGREWRITEAOF"]);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn request(text: &str) -> Request {
        Request::from_args(&text.split(' ').collect::<Vec<_>>())
    }

    #[test]
    fn only_the_effects_with_a_fault_in_this_release_cost_a_restatement() {
        const REDIS: &str = "redis_version:8.8.0\r\ndb0:keys=1,subexpiry=1";
        const VALKEY: &str = "valkey_version:9.1.0\r\ndb16:keys=1,keys_with_volatile_items=1";
        for (info, effect, is_doubtful) in [
            (REDIS, "SET k v", false),
            (REDIS, "HINCRBY h f 1", false),
            (REDIS, "HDEL h f g", false),
            (REDIS, "HPEXPIREAT h 9 NX FIELDS 1 f", false),
            (REDIS, "HPEXPIREAT nx 9 FIELDS 1 nx", true),
            (REDIS, "HSETEX fxx FIELDS 1 fxx fxx", false),
            (REDIS, "HSETEX h FIELDS 1 f v FXX", true),
            ("redis_version:99.0.0", "HPEXPIREAT h 9 FIELDS 1 f", true),
            (VALKEY, "HDEL h f", false),
            (VALKEY, "HDEL h f g", true),
            ("valkey_version:9.1.0", "HDEL h f g", false),
            (VALKEY, "HSETEX pxat PXAT 9 FIELDS 1 f v", false),
            (VALKEY, "HSETEX PXAT 9 FIELDS 1 f v", true),
        ] {
            let mut corrector = Corrector::new(&Info::parse(info));
            corrector.correct(Database::ZERO, request(effect), drop);
            assert_eq!(corrector.has_doubts(), is_doubtful, "{effect}");
        }
    }

    #[test]
    fn only_an_exact_trim_by_id_becomes_a_script_in_an_earlier_release() {
        let release = Info::parse("valkey_version:8.1.1").release().unwrap();
        for (text, is_script) in [
            ("XTRIM s MINID 5", true),
            ("XADD s minid = 5 * f v", true),
            ("XADD s MINID ~ 5 * f v", false),
            ("XADD s MAXLEN 5 * adminId acked", false),
        ] {
            let script = table::request_correction::<{ table::WITH_OTHER_MODULES }>(release)(
                request(text).raw(),
            );
            assert_eq!(script.is_some(), is_script, "{text}");
        }
    }

    #[test]
    fn a_copy_is_guarded_only_beside_time_series() {
        for (module, is_script) in [("timeseries", true), ("ReJSON", false)] {
            let info = format!("redis_version:8.8.0\r\nmodule:name={module},ver=1");
            let rewrite = request_correction(&Info::parse(&info)).unwrap();
            assert_eq!(rewrite(request("COPY a b").raw()).is_some(), is_script);
        }
    }

    #[test]
    fn a_doubt_stays_in_its_database_unless_its_key_leaves() {
        for (database, effect, restated) in [
            (0, "DEL l", "database 16 0 value l 0"),
            (1, "DEL l", ""),
            (
                1,
                "MOVE l 0",
                "database 16 0 value l 0 database 0 0 value l 0",
            ),
            (
                1,
                "COPY l m DB 3",
                "database 16 0 value l 0 database 3 0 value m 0",
            ),
        ] {
            let mut corrector = Corrector::new(&Info::parse("redis_version:8.8.0"));
            for (database, effect) in [(1, "SORT s BY w* STORE l"), (database, effect)] {
                corrector.correct(Database::new(database).unwrap(), request(effect), drop);
            }
            let request = corrector.doubts.restatement(true);
            let words: Vec<_> = request.args_from(3).map(String::from_utf8_lossy).collect();
            assert_eq!(words.join(" "), restated);
        }
    }

    #[test]
    fn a_copy_that_only_gets_another_lifetime_is_restated_only_if_it_is_a_hash() {
        let info = "valkey_version:9.1.0\r\ndb0:keys=1,keys_with_volatile_items=1";
        for (edit, function) in [
            ("PERSIST b", "hash"),
            ("PEXPIREAT b 9", "hash"),
            ("HDEL b f", "value"),
        ] {
            let mut corrector = Corrector::new(&Info::parse(info));
            for effect in ["COPY a b", edit] {
                corrector.correct(Database::ZERO, request(effect), drop);
            }
            assert!(
                corrector.doubts.restatement(true).arg_is(3, function),
                "{edit}"
            );
        }
    }

    #[test]
    fn a_restatement_that_a_busy_store_refused_is_still_owed() {
        let (mut redis, mut links) = (Redis::default(), StoreLinks::default());
        redis
            .stream
            .corrector()
            .doubts
            .add(b"k", doubts::Part::Value, []);
        for (answer, is_owed) in [("-BUSY\r\n", true), ("$-1\r\n", false)] {
            redis.ask_for_restatement(&mut links);
            redis.note_restatement(answer.as_bytes());
            assert_eq!(redis.stream.has_doubts(), is_owed);
        }
    }
}
