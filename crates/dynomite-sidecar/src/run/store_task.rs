//! Runs the task that polls the store and sends commands to it.

use std::sync::Arc;
use std::time::Duration;

use dynomite_lifecycle::{CommandId, Event, ProcessName, StoreObservation};
use tokio::sync::{mpsc, watch};

use super::check_timer::{CheckTimer, Timeout};
use super::tasks::{Inbox, TaskAction};
use crate::copy_stream::Gate;
use crate::driver_channels::SidecarView;
use crate::site::Site;
use crate::store::{StoreClient, StoreCommand};

/// Polls the store and carries out commands, until the sidecar's main loop exits.
pub async fn attend(
    site: Arc<Site>,
    gate: Arc<Gate>,
    view: watch::Receiver<SidecarView>,
    mut inbox: Inbox<StoreCommand>,
    events: mpsc::Sender<Event>,
) {
    let mut timer = CheckTimer::new(&site, ProcessName::Store);
    let mut store = StoreTask {
        site,
        gate,
        view,
        client: None,
    };
    loop {
        let event = match inbox.turn().await {
            TaskAction::Command(id, command) => store.obey(id, command).await,
            TaskAction::Look(pace) => Event::Store(store.look(&mut timer, pace.timeout).await),
            TaskAction::End => return,
        };
        if events.send(event).await.is_err() {
            return;
        }
    }
}

struct StoreTask {
    site: Arc<Site>,
    gate: Arc<Gate>,
    view: watch::Receiver<SidecarView>,
    client: Option<Box<dyn StoreClient>>,
}

impl StoreTask {
    async fn look(&mut self, timer: &mut CheckTimer, timeout: Duration) -> StoreObservation {
        let reads_position = {
            let view = self.view.borrow();
            view.report.unproven.is_some()
                && view.desired.as_ref().is_some_and(|it| it.keeps_position())
        };
        let client = self.client();
        let check = async {
            match client.observe().await {
                // Ignore the client's own timeout, and wait for `timer` instead, because `timer`
                // can tell a busy store from a hung store.
                StoreObservation::Slow => std::future::pending().await,
                StoreObservation::Facts(mut seen) if reads_position && !seen.facts.loading => {
                    seen.applied_position = client.applied_position().await;
                    StoreObservation::Facts(seen)
                }
                seen => seen,
            }
        };
        let seen = match timer.wait(timeout, check).await {
            Ok(seen) => seen,
            Err(Timeout::Busy(_)) => StoreObservation::Working,
            Err(Timeout::Idle) => StoreObservation::Slow,
        };
        if !matches!(seen, StoreObservation::Facts(_)) {
            // Drop the connection, so that a late reply is not taken for the reply to the next
            // command.
            self.client = None;
        }
        seen
    }

    async fn obey(&mut self, id: CommandId, command: StoreCommand) -> Event {
        self.client().obey(id, command).await
    }

    /// The store's client, created on first use. The kind of store is unknown until the node has
    /// its first configuration, so an early client may be of the wrong kind. That is harmless: no
    /// store answers before then, and the client is dropped after each failed check.
    fn client(&mut self) -> &mut dyn StoreClient {
        let new = || {
            self.view
                .borrow()
                .store()
                .client(Arc::clone(&self.site), Arc::clone(&self.gate))
        };
        self.client.get_or_insert_with(new).as_mut()
    }
}

#[cfg(test)]
mod slow_request_tests {
    use dynomite_protocol::store::main_thread::STAT_SOCKET;
    use rustix::process::{Pid, Signal, kill_process};
    use tokio::net::UnixListener;

    use super::*;
    use crate::fixture::real_store::Store;
    use crate::fixture::site_in;
    use crate::launch::thread_stat;

    const ENDLESS: &str = "while true do end";

    fn task_of(store: &Store) -> StoreTask {
        let site = site_in(store.directory());
        std::os::unix::fs::symlink(store.socket(), site.store_socket()).unwrap();
        StoreTask {
            site: Arc::new(site),
            gate: Arc::default(),
            view: watch::channel(crate::fixture::view()).1,
            client: None,
        }
    }

    fn begin(store: &Store, command: &str, script: &str) -> redis::Connection {
        let mut client = store.try_connect().unwrap();
        let request = redis::cmd(command).arg(script).arg(0).get_packed_command();
        client.send_packed_command(&request).unwrap();
        client
    }

    async fn sees(task: &mut StoreTask, wanted: StoreObservation) {
        let mut timer = CheckTimer::new(&task.site, ProcessName::Store);
        let looks =
            async { while task.look(&mut timer, Duration::from_millis(200)).await != wanted {} };
        let seen = tokio::time::timeout(Duration::from_secs(30), looks).await;
        assert!(seen.is_ok(), "never: {wanted:?}");
    }

    #[tokio::test]
    async fn a_silent_store_works_until_it_is_stopped() {
        if let Some(server) = &dynomite_rig::stores::first() {
            let store = Store::start(server, &["--lua-time-limit", "600000"]);
            let mut task = task_of(&store);
            let pid = store.info("process_id").parse().unwrap();
            let socket = task.site.run_dir.join(STAT_SOCKET);
            std::fs::create_dir_all(socket.parent().unwrap()).unwrap();
            let launcher = UnixListener::bind(socket).unwrap();
            tokio::spawn(async move {
                while let Ok((caller, _)) = launcher.accept().await {
                    let _ = thread_stat::send(&caller, &thread_stat::of_store(pid));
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
        for server in dynomite_rig::stores::releases() {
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
