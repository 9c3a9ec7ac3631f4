//! The task that polls the store and sends it commands.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use dynomite_lifecycle::{CommandId, Event, SettingFault, StoreObservation};
use dynomite_protocol::store::Info;
use dynomite_protocol::store::lifted_limits::{
    BUFFER_LIMIT, ClientClass, ClientLimits, UnreadLimit,
};
use redis::aio::MultiplexedConnection;
use redis::{Cmd, ConnectionAddr, RedisError, RedisResult};
use tokio::sync::mpsc;
use tokio::time::Instant;

use super::tasks::{COMMAND_LIMIT, Inbox, TaskAction, answer};
use crate::launch::thread_stat;
use crate::site::Site;
use crate::store::{StoreError, connect, describe, facts, is_reply};

#[derive(Clone, Debug)]
pub(super) enum StoreCommand {
    /// Become a replica of the tunnel's port.
    CopyDonor,
    Detach,
    KillScript,
    Save,
    /// Become a replica of the engine's feed, and keep the data.
    FollowFeed,
    Setting {
        name: String,
        value: String,
    },
}

/// Polls the store and carries out commands, until the driver ends.
pub(super) async fn attend(
    site: Arc<Site>,
    mut inbox: Inbox<StoreCommand>,
    events: mpsc::Sender<Event>,
) {
    let mut store = StoreTask {
        site,
        connection: None,
    };
    loop {
        let event = match inbox.turn().await {
            TaskAction::Command(id, command) => store.obey(id, command).await,
            TaskAction::Look(pace) => Event::Store(store.look(pace.timeout).await),
            TaskAction::End => return,
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

struct StoreTask {
    site: Arc<Site>,
    connection: Option<MultiplexedConnection>,
}

impl StoreTask {
    async fn look(&mut self, timeout: Duration) -> StoreObservation {
        let site = Arc::clone(&self.site);
        let mut has_worked = false;
        let seen = tokio::select! {
            seen = tokio::time::timeout(timeout, self.see()) => seen,
            never = watch_work(&site, timeout, &mut has_worked) => match never {},
        };
        let seen = match seen.unwrap_or(StoreObservation::Slow) {
            StoreObservation::Slow if has_worked => StoreObservation::Working,
            seen => seen,
        };
        if !matches!(seen, StoreObservation::Facts(_)) {
            // A late reply must not be taken for the reply to the next command.
            self.connection = None;
        }
        seen
    }

    async fn see(&mut self) -> StoreObservation {
        let complaint = match self.ask(redis::cmd("PING")).await {
            Ok(redis::Value::SimpleString(_)) => None,
            Ok(other) => Some(format!("PING was answered with {other:?}")),
            Err(error) if is_busy(&error) => return StoreObservation::RunsScript,
            Err(error) if is_reply(&error) => Some(describe(&error)),
            Err(error) => return miss(&error),
        };
        let unreachable = |why| StoreObservation::Unreachable { why };
        let text: String = match self.ask(redis::cmd("INFO")).await {
            Ok(value) => redis::from_redis_value(value).unwrap_or_default(),
            Err(error) if is_busy(&error) => return StoreObservation::RunsScript,
            Err(error) if is_reply(&error) => return unreachable(describe(&error)),
            Err(error) => return miss(&error),
        };
        match facts::store(&Info::parse(&text), complaint) {
            Some(sight) => StoreObservation::Facts(Box::new(sight)),
            None => unreachable("gave an INFO without a run_id".to_owned()),
        }
    }

    /// Retries once on a new connection, because the old connection may belong to an earlier run of
    /// the store.
    async fn ask(&mut self, command: Cmd) -> RedisResult<redis::Value> {
        if let Some(connection) = &mut self.connection {
            match command.query_async(connection).await {
                Err(error) if !is_reply(&error) && !error.is_timeout() => self.connection = None,
                answer => return answer,
            }
        }
        let mut connection = connect_own(&self.site).await?;
        let answer = command.query_async(&mut connection).await;
        self.connection = Some(connection);
        answer
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event {
        match command {
            StoreCommand::CopyDonor => answer(id, self.copy_donor().await),
            StoreCommand::KillScript => answer(id, self.kill_script().await),
            StoreCommand::Save => answer(id, self.query(redis::cmd("BGSAVE")).await),
            StoreCommand::Detach => answer(id, self.detach().await),
            StoreCommand::FollowFeed => answer(id, self.follow_feed().await),
            StoreCommand::Setting { name, value } => match self.set(&name, &value).await {
                Ok(Some((fault, why))) => Event::SettingRefused(id, fault, why),
                outcome => answer(id, outcome),
            },
        }
    }

    /// A store that runs a function answers `SCRIPT KILL` with `BUSY`.
    async fn kill_script(&mut self) -> Result<redis::Value, StoreError> {
        let kill = |kind| redis::cmd(kind).arg("KILL").clone();
        match self.query(kill("SCRIPT")).await {
            Err(StoreError::Redis(error)) if is_busy(&error) => self.query(kill("FUNCTION")).await,
            outcome => outcome,
        }
    }

    async fn copy_donor(&mut self) -> Result<redis::Value, StoreError> {
        // Do not resume a copy from another donor.
        self.detach().await?;
        self.query(follow(self.site.replication())).await
    }

    /// The copy gets a replication id of its own: under the donor's id, the donor could later resume
    /// from this store's different stream. Both commands go in one write, so no key expires between.
    async fn follow_feed(&mut self) -> Result<redis::Value, StoreError> {
        let mut both = redis::pipe();
        both.add_command(replica_of("NO", "ONE"));
        both.add_command(follow(self.site.feed()));
        let send = async { both.query_async(&mut connect_own(&self.site).await?).await };
        let reply = tokio::time::timeout(COMMAND_LIMIT, send).await;
        Ok(reply.map_err(|_| StoreError::Timeout)??)
    }

    async fn detach(&mut self) -> Result<redis::Value, StoreError> {
        self.query(replica_of("NO", "ONE")).await
    }

    /// Sets one setting. Returns the fault and the store's text if the store refuses it.
    async fn set(
        &mut self,
        name: &str,
        value: &str,
    ) -> Result<Option<(SettingFault, String)>, StoreError> {
        let mut set = redis::cmd("CONFIG");
        set.arg("SET").arg(name).arg(whole_value(name, value));
        let why = match self.query(set).await {
            Ok(_) => return Ok(None),
            // `BUSY` and `LOADING` say nothing about the setting.
            Err(StoreError::Redis(error)) if error.code() == Some("ERR") => describe(&error),
            Err(error) => return Err(error),
        };
        let mut get = redis::cmd("CONFIG");
        get.arg("GET").arg(name);
        let known = holds_something(&self.query(get).await?);
        Ok(Some((fault(known, &why), why)))
    }

    async fn query(&mut self, command: Cmd) -> Result<redis::Value, StoreError> {
        let Ok(reply) = tokio::time::timeout(COMMAND_LIMIT, self.ask(command)).await else {
            self.connection = None;
            return Err(StoreError::Timeout);
        };
        Ok(reply?)
    }
}

/// A store keeps the limit of a class that a new value leaves out. So the defaults come first.
fn whole_value(name: &str, value: &str) -> String {
    if !name.eq_ignore_ascii_case(BUFFER_LIMIT) {
        return value.to_owned();
    }
    let ClientLimits { normal, pubsub, .. } = ClientLimits::default();
    let defaults = [
        (ClientClass::Normal, normal),
        (ClientClass::Pubsub, pubsub.lifted()),
    ];
    format!("{} {value}", UnreadLimit::text(defaults))
}

/// Whether `CONFIG GET` has found a setting, as a list or as a map.
fn holds_something(answer: &redis::Value) -> bool {
    match answer {
        redis::Value::Array(found) => !found.is_empty(),
        redis::Value::Map(found) => !found.is_empty(),
        _ => false,
    }
}

/// Classifies a refusal of `CONFIG SET`. Stores before Redis 7 call a startup-only setting
/// "unsupported", just like an unknown setting.
fn fault(known: bool, why: &str) -> SettingFault {
    let at_start = ["immutable", "Unsupported CONFIG parameter"];
    if !known {
        SettingFault::Unknown
    } else if at_start.iter().any(|words| why.contains(words)) {
        SettingFault::AtStart
    } else {
        SettingFault::Value
    }
}

fn follow(primary: SocketAddr) -> Cmd {
    replica_of(&primary.ip().to_string(), &primary.port().to_string())
}

fn replica_of(host: &str, port: &str) -> Cmd {
    let mut command = redis::cmd("REPLICAOF");
    command.arg(host).arg(port);
    command
}

/// Samples the store's main thread while a check waits. A prompt answer costs no sample.
async fn watch_work(site: &Site, timeout: Duration, has_worked: &mut bool) -> Infallible {
    let pause = (timeout / 8).min(Duration::from_millis(100));
    let mut last = None;
    loop {
        tokio::time::sleep(pause).await;
        if let Some(sample) = thread_stat::of_store(site).await
            && let Some((earlier, at)) = last.replace((sample, Instant::now()))
        {
            *has_worked |= sample.has_worked_since(earlier, at.elapsed());
        }
    }
}

fn is_busy(error: &RedisError) -> bool {
    error.code() == Some("BUSY")
}

/// Connects to this node's store, whether its socket is private or exposed.
pub(super) async fn connect_own(site: &Site) -> RedisResult<MultiplexedConnection> {
    match connect(ConnectionAddr::Unix(site.store_private_socket())).await {
        Ok(connection) => Ok(connection),
        Err(_) => connect(ConnectionAddr::Unix(site.store_socket())).await,
    }
}

/// The observation of a store that gave no reply.
fn miss(error: &RedisError) -> StoreObservation {
    if error.is_timeout() {
        return StoreObservation::Slow;
    }
    let why = format!("cannot be reached: {}", describe(error));
    StoreObservation::Unreachable { why }
}

#[cfg(test)]
mod slow_request_tests {
    use dynomite_protocol::store::main_thread::STAT_SOCKET;
    use rustix::process::{Pid, Signal, kill_process};
    use tokio::net::UnixListener;

    use super::*;
    use crate::fixture::{real_store::Store, stores};
    use crate::run::tests::site_in;

    const ENDLESS: &str = "while true do end";

    fn task_of(store: &Store) -> StoreTask {
        let site = site_in(store.directory());
        std::os::unix::fs::symlink(store.socket(), site.store_socket()).unwrap();
        StoreTask {
            site: Arc::new(site),
            connection: None,
        }
    }

    fn begin(store: &Store, command: &str, script: &str) -> redis::Connection {
        let mut client = store.try_connect().unwrap();
        let request = redis::cmd(command).arg(script).arg(0).get_packed_command();
        client.send_packed_command(&request).unwrap();
        client
    }

    async fn sees(task: &mut StoreTask, wanted: StoreObservation) {
        let looks = async { while task.look(Duration::from_millis(200)).await != wanted {} };
        let seen = tokio::time::timeout(Duration::from_secs(30), looks).await;
        assert!(seen.is_ok(), "never: {wanted:?}");
    }

    #[tokio::test]
    async fn a_silent_store_works_until_it_is_stopped() {
        for server in stores().iter().take(1) {
            let store = Store::start(server, &["--lua-time-limit", "600000"]);
            let mut task = task_of(&store);
            let pid = store.info("process_id").parse().unwrap();
            let socket = task.site.run_dir.join(STAT_SOCKET);
            std::fs::create_dir_all(socket.parent().unwrap()).unwrap();
            let launcher = UnixListener::bind(socket).unwrap();
            tokio::spawn(async move {
                while let Ok((caller, _)) = launcher.accept().await {
                    let _ = thread_stat::send(&caller, pid);
                }
            });
            let _client = begin(&store, "EVAL", ENDLESS);
            sees(&mut task, StoreObservation::Working).await;
            kill_process(Pid::from_raw(pid).unwrap(), Signal::STOP).unwrap();
            sees(&mut task, StoreObservation::Slow).await;
        }
    }

    #[tokio::test]
    async fn scripts_and_functions_are_killed_unless_they_have_written() {
        for server in stores() {
            let store = Store::start(&server, &["--lua-time-limit", "10"]);
            let mut task = task_of(&store);
            let mut calls = vec![("EVAL", ENDLESS)];
            if !store.info("redis_version").starts_with("6.") {
                let library =
                    format!("#!lua name=l\nredis.register_function('f', function() {ENDLESS} end)");
                let _: String = store.ask(&[b"FUNCTION", b"LOAD", library.as_bytes()]);
                calls.push(("FCALL", "f"));
            }
            let id = CommandId(1);
            for (command, script) in calls {
                let _client = begin(&store, command, script);
                sees(&mut task, StoreObservation::RunsScript).await;
                assert_eq!(
                    task.obey(id, StoreCommand::KillScript).await,
                    Event::Done(id)
                );
                store.until("it answers", |store| store.try_connect().is_some());
            }
            let _client = begin(
                &store,
                "EVAL",
                &format!("redis.call('INCR', 'n') {ENDLESS}"),
            );
            sees(&mut task, StoreObservation::RunsScript).await;
            let refusal = task.obey(id, StoreCommand::KillScript).await;
            let is_told =
                matches!(&refusal, Event::Failed(_, why) if why.starts_with("UNKILLABLE"));
            assert!(is_told, "{refusal:?}");
        }
    }
}
