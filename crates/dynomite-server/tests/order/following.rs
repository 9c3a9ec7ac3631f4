//! Tests commands in a follower datacenter, which replicates from the home and has no leaders of
//! its own.

use std::io::{BufRead as _, BufReader, Write as _};
use std::process::{Command, Stdio};
use std::sync::mpsc::{TryRecvError, channel};
use std::time::Duration;

use dynomite_protocol::store::{Info, Release};
use dynomite_rig::{Connection, Datacenters, Reply, Ring, Shape, eventually, stores};

use crate::order::start_datacenters;

pub const APP: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/applications/app");
const LINK_LATENCY: Duration = Duration::from_millis(2);

fn start(shape: Shape) -> Option<Datacenters> {
    Some(start_datacenters(&stores::first()?, shape, LINK_LATENCY))
}

/// A reply flattened into space-separated text.
fn flat(reply: &Reply) -> String {
    match reply {
        Reply::List(list) => list.iter().map(flat).collect::<Vec<_>>().join(" "),
        Reply::Error(text) => text.clone(),
        Reply::Nil => "nil".to_owned(),
        other => other.text(),
    }
}

fn send(client: &mut Connection, request: &str) {
    client
        .send(&[&request.split(' ').collect::<Vec<_>>()])
        .unwrap();
}

pub fn next(client: &mut Connection) -> String {
    flat(&client.reply().unwrap())
}

/// Sends requests that have `; ` between them, and returns the last reply.
pub fn ask(client: &mut Connection, requests: &str) -> String {
    let mut last = String::new();
    for request in requests.split("; ") {
        send(client, request);
        last = next(client);
    }
    last
}

pub fn blocked(ring: &Ring, request: &str) -> Connection {
    let mut client = ring.client(0);
    send(&mut client, request);
    eventually("the client waits", || {
        ring.client(0).info("blocked_clients") == "1"
    });
    client
}

/// A subscriber at each node of both datacenters.
pub fn subscribers(both: &Datacenters, request: &str) -> Vec<Connection> {
    let rings = [&both.home, &both.following].into_iter();
    let mut all: Vec<_> = rings
        .flat_map(|ring| ring.racks().into_iter().map(|it| ring.client(it)))
        .collect();
    for subscriber in &mut all {
        ask(subscriber, request);
    }
    all
}

#[track_caller]
pub fn all_get(subscribers: &mut [Connection], message: &str) {
    for subscriber in subscribers {
        assert_eq!(next(subscriber), message);
    }
}

#[test]
fn every_kind_of_command_works_before_and_after_a_switchover() {
    let shapes = [
        Shape::THREE_AT_QUORUM.on_volumes(),
        Shape::TWO_AT_ONE.on_volumes(),
        Shape::ONE_NODE,
    ];
    // Pair the stores with the ring configurations, so that each configuration and each store runs
    // at least once.
    let programs = stores::each();
    let rounds = programs.len().max(shapes.len());
    let pairs = programs.iter().cycle().zip(shapes.into_iter().cycle());
    for (program, shape) in pairs.take(rounds) {
        println!("{}", program.display());
        let mut both = start_datacenters(program, shape, LINK_LATENCY);
        use_every_kind_of_command(&both);
        both.switch_over();
        use_every_kind_of_command(&both);
    }
}

fn use_every_kind_of_command(both: &Datacenters) {
    let (here, home) = (&mut both.following.client(0), &mut both.home.client(0));
    transactions_and_locks(here, home);
    queues_and_streams(both, here, home);
    scripts(here, home);
    tracking(both, home);
    both.wait_until_equal();
    assert_eq!(ask(here, "FLUSHALL; SET only 1; SCAN 0"), "0 only");
    assert_eq!(ask(here, "DBSIZE"), "1");
    messages(both, here, home);
    expiry_and_events(both, here);
    both.wait_until_equal();
}

fn transactions_and_locks(here: &mut Connection, home: &mut Connection) {
    assert_eq!(ask(here, "WATCH n; MULTI; INCR n; INCR n; EXEC"), "1 2");
    assert_eq!(ask(here, "WATCH n; GET n"), "2");
    assert_eq!(ask(home, "INCR n"), "3");
    assert_eq!(ask(here, "MULTI; INCR n; EXEC"), "nil");
    assert_eq!(ask(here, "GET n"), "3");

    assert_eq!(ask(home, "SET lock home NX EX 900"), "OK");
    assert_eq!(ask(here, "SET lock here NX EX 900"), "nil");
    assert_eq!(ask(home, "DEL lock"), "1");
    assert_eq!(ask(here, "SET lock here NX EX 900"), "OK");
    assert_eq!(ask(home, "SET lock home NX EX 900"), "nil");
}

fn queues_and_streams(both: &Datacenters, here: &mut Connection, home: &mut Connection) {
    assert_eq!(ask(here, "XGROUP CREATE s group $ MKSTREAM"), "OK");
    for (request, write, expected) in [
        ("BLPOP list 0", "RPUSH list a", "list a"),
        ("BLMOVE list taken LEFT LEFT 0", "RPUSH list b", "b"),
        ("BZPOPMIN sorted 0", "ZADD sorted 1 c", "sorted c 1"),
        (
            "XREADGROUP GROUP group one BLOCK 0 STREAMS s >",
            "XADD s 1-1 f d",
            "s 1-1 f d",
        ),
        ("XREAD BLOCK 0 STREAMS s $", "XADD s 2-1 f e", "s 2-1 f e"),
    ] {
        let mut waiting = blocked(&both.following, request);
        ask(home, write);
        assert_eq!(next(&mut waiting), expected);
    }
    assert_eq!(ask(here, "BLPOP list 0.01"), "nil");
    assert_eq!(
        ask(here, "XCLAIM s group two 0 1-1; XPENDING s group"),
        "1 1-1 1-1 two 1"
    );
    assert_eq!(ask(here, "XACK s group 1-1"), "1");
    assert_eq!(ask(here, "XADD s * f g; XLEN s"), "3");
}

fn scripts(here: &mut Connection, home: &mut Connection) {
    let script = "return redis.call('RPUSH', KEYS[1], redis.call('TIME')[2])";
    let digest = here.ask(&["SCRIPT", "LOAD", script]).text();
    assert_eq!(ask(here, &format!("SCRIPT EXISTS {digest}")), "1");
    assert_eq!(ask(here, &format!("EVALSHA {digest} 1 times")), "1");
    assert_eq!(ask(here, "EVAL return(7) 0"), "7");
    if !here.info("redis_version").starts_with("6.") {
        let library = "#!lua name=counting\n\
            redis.register_function('count', function(keys) return redis.call('INCR', keys[1]) end)";
        assert_eq!(here.ask(&["FUNCTION", "LOAD", library]).text(), "counting");
        assert_eq!(ask(home, "FCALL count 1 calls"), "1");
        assert_eq!(ask(here, "FCALL count 1 calls"), "2");
        assert_eq!(ask(here, "FUNCTION DELETE counting"), "OK");
    }
}

fn tracking(both: &Datacenters, home: &mut Connection) {
    let (listener, reader) = (&mut both.following.client(0), &mut both.following.client(0));
    let id = ask(listener, "CLIENT ID");
    ask(listener, "SUBSCRIBE __redis__:invalidate");
    assert_eq!(
        ask(
            reader,
            &format!("CLIENT TRACKING ON REDIRECT {id}; GET cached")
        ),
        "nil"
    );
    ask(home, "SET cached new");
    assert_eq!(next(listener), "message __redis__:invalidate cached");
}

/// Checks that pub/sub messages reach the subscribers in both datacenters. A duplicate, or an
/// internal message of the engines, would fail the check, because it would arrive instead of the
/// next expected message.
fn messages(both: &Datacenters, here: &mut Connection, home: &mut Connection) {
    let (mut all, mut shards) = (
        subscribers(both, "PSUBSCRIBE *"),
        subscribers(both, "SSUBSCRIBE news"),
    );
    for publisher in [here, home] {
        ask(publisher, "SPUBLISH news shard");
        all_get(&mut shards, "smessage news shard");
        for (requests, message) in [
            ("PUBLISH news plain", "plain"),
            ("MULTI; INCR sent; PUBLISH news queued; EXEC", "queued"),
            ("EVAL redis.call('PUBLISH','news','scripted') 0", "scripted"),
        ] {
            ask(publisher, requests);
            all_get(&mut all, &format!("pmessage * news {message}"));
        }
    }
}

fn expiry_and_events(both: &Datacenters, here: &mut Connection) {
    let notify = |kinds| {
        both.home.configure_stores("notify-keyspace-events", kinds);
        both.following
            .configure_stores("notify-keyspace-events", kinds);
    };
    notify("EA");
    let mut all = subscribers(both, "PSUBSCRIBE __key*");
    ask(here, "SET brief 1 PX 20");
    for event in ["set", "expire", "expired"] {
        all_get(
            &mut all,
            &format!("pmessage __key* __keyevent@0__:{event} brief"),
        );
    }
    for database in [1, 12, 0] {
        assert_eq!(ask(here, &format!("SELECT {database}; INCR brief")), "1");
        all_get(
            &mut all,
            &format!("pmessage __key* __keyevent@{database}__:incrby brief"),
        );
    }
    notify("");
}

#[test]
fn clients_that_wait_watch_and_publish_go_on_through_switchovers() {
    let Some(mut both) = start(Shape::THREE_AT_QUORUM.on_volumes()) else {
        return;
    };
    let mut all = subscribers(&both, "SUBSCRIBE news");
    let mut waiting = [&both.home, &both.following].map(|ring| blocked(ring, "BLPOP list 0"));
    let (mut watcher, mut publisher) = (both.following.client(1), both.following.client(2));
    ask(&mut watcher, "WATCH n");
    let (running, stop) = channel::<()>();
    let publishing = std::thread::spawn(move || {
        for count in (1..u32::MAX).take_while(|_| stop.try_recv() == Err(TryRecvError::Empty)) {
            ask(&mut publisher, &format!("PUBLISH news {count}"));
            all_get(&mut all, &format!("message news {count}"));
            let script = "EVAL redis.call('PUBLISH','news',-redis.call('INCR','n')) 0";
            assert_eq!(ask(&mut publisher, script), "nil");
            all_get(&mut all, &format!("message news -{count}"));
        }
    });
    both.switch_over();
    both.switch_over();
    drop(running);
    publishing.join().unwrap();
    assert_eq!(ask(&mut watcher, "MULTI; DEL n; EXEC"), "nil");
    ask(&mut watcher, "RPUSH list a a a");
    all_get(&mut waiting, "list a");
    assert_eq!(ask(&mut watcher, "LLEN list"), "1");
    both.wait_until_equal();
}

#[test]
fn a_subscriber_gets_messages_from_another_rack_while_its_own_replica_is_on_standby() {
    let Some(both) = start(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let mut all = subscribers(&both, "SUBSCRIBE news");
    both.following.node(1).get("/state/standby").unwrap();
    // Subscribe again only to wait until the other nodes know that this node is on standby. The
    // node confirms these subscriptions only after it has announced its new state.
    subscribers(&both, "SUBSCRIBE other");
    for count in 0..3 {
        ask(&mut both.home.client(0), &format!("PUBLISH news {count}"));
        all_get(&mut all, &format!("message news {count}"));
    }
}

#[test]
fn without_the_home_writes_name_it_and_local_reads_and_messages_go_on() {
    let Some(both) = start(Shape::TWO_AT_ONE) else {
        return;
    };
    let (here, subscriber) = (&mut both.following.client(0), &mut both.following.client(1));
    ask(subscriber, "SUBSCRIBE news");
    ask(here, "SET key old");
    both.cut();
    assert_eq!(ask(&mut both.home.client(0), "SET key new"), "OK");
    for requests in ["SET other 1", "MULTI; SET other 1; EXEC", "BLPOP list 0"] {
        let error = ask(here, requests);
        assert!(error.contains("home datacenter dc1"), "{error}");
    }
    assert_eq!(ask(here, "GET key"), "old");
    assert_eq!(ask(here, "PUBLISH news local"), "1");
    assert_eq!(next(subscriber), "message news local");
    both.mend();
    eventually("the write has arrived", || ask(here, "GET key") == "new");
    both.wait_until_equal();
}

/// Tests `BullMQ` across datacenters. For the first half of the jobs, the producer is at the home
/// and the workers are in the other datacenter. For the second half, it is the other way round.
#[test]
fn bullmq_runs_with_its_producer_and_its_workers_in_different_datacenters_in_long_runs() {
    let Some(mut both) =
        test_tier::only_long().and_then(|()| start(Shape::THREE_AT_QUORUM.on_volumes()))
    else {
        return;
    };
    assert!(
        Command::new(APP)
            .args(["install", "bullmq"])
            .status()
            .unwrap()
            .success()
    );
    let [producer, workers] = [&both.home, &both.following].map(|ring| ring.node(0).clients);
    let mut application = Command::new(APP)
        .args([
            "run",
            "bullmq",
            &producer.ip().to_string(),
            &producer.port().to_string(),
            "1",
        ])
        .env("WORKER_HOST", workers.ip().to_string())
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    let mut lines = BufReader::new(application.stdout.take().unwrap())
        .lines()
        .map(Result::unwrap);
    assert!(lines.any(|line| line == "halfway"));
    application
        .stdin
        .take()
        .unwrap()
        .write_all(b"\n\n")
        .unwrap();
    assert!(ask(&mut both.following.client(0), "CLIENT LIST").contains("name=bull:"));
    both.switch_over();
    assert_eq!(lines.last().unwrap(), "result 1000 jobs ran once");
    assert!(application.wait().unwrap().success());
    both.wait_until_equal();
}

#[test]
fn each_datacenter_knows_the_others_store_and_databases_even_after_a_cut() {
    let Some(both) = start(Shape::ONE_NODE) else {
        return;
    };
    let release = Info::parse(&both.home.store(0).ask_text("INFO server")).release();
    assert!(release.is_some());
    let remote = |ring: &Ring| ring.facts(0).home?.remotes.pop();
    let knows = |ring| {
        let able = remote(ring).filter(|it| it.knows_databases && it.first_group.is_some());
        able.and_then(|it| Release::of_rank(it.store_rank)) == release
    };
    let rings = [&both.home, &both.following];
    eventually("both know the release", || rings.into_iter().all(knows));
    both.cut();
    eventually("the home is silent", || {
        remote(&both.following).is_some_and(|it| it.silent_seconds.is_some())
    });
    assert!(rings.into_iter().all(knows));
}
