//! Tests concurrent requests for shared keys at all nodes of a ring without faults.

use std::collections::BTreeSet;
use std::time::Duration;

use dynomite_protocol::consistency::Consistency;
use dynomite_protocol::order::{DesiredOrder, OrderRole};
use dynomite_sim::ring::{Node, Operation, Reply};
use dynomite_sim::store::Value;
use dynomite_sim::time::ms;

use crate::testbed::{Plan, Testbed};

/// Rings of several sizes, at `DC_ONE` and at `DC_QUORUM`. Each ring has two clients at every node.
fn rings() -> impl Iterator<Item = (Testbed, Vec<usize>)> {
    let shapes = [2, 3, 5].into_iter().flat_map(|it| [(it, 1), (it, 2)]);
    let levels = |shape| [(shape, Consistency::DcOne), (shape, Consistency::DcQuorum)];
    let plans = shapes.flat_map(levels).zip(1..);
    plans.map(|(((racks, tokens), level), seed)| {
        let mut world = Testbed::new(Plan {
            seed,
            tokens,
            level,
            ..Plan::racks(racks)
        });
        let clients = world.clients_at(world.all().chain(world.all()));
        (world, clients)
    })
}

fn finish(world: &mut Testbed, clients: &[usize]) {
    world.expect_no_errors(clients);
    world.settle(ms(500));
    assert_eq!(world.copies, 0);
}

#[test]
fn no_lock_has_two_holders() {
    for (mut world, clients) in rings() {
        world.work(&clients, ms(400), |client, last| match last {
            Some(last) if last.word(0) == "SET" && last.text() == Some("OK") => {
                "GET lock".to_owned()
            }
            Some(last) if last.word(0) == "GET" => "DEL lock".to_owned(),
            _ => format!("SET lock {client} NX PX 60000"),
        });
        finish(&mut world, &clients);
        let mut holders: Vec<&Operation> = world.sent("SET").collect();
        holders.retain(|it| it.text() == Some("OK"));
        holders.sort_by_key(|it| it.returned);
        assert!(holders.len() > 15, "{}", world.report());
        for pair in holders.windows(2) {
            let unlocks =
                |it: &&Operation| it.client == pair[0].client && it.called > pair[0].called;
            let freed = world.sent("DEL").find(unlocks).map(|it| it.called);
            assert!(freed.is_some_and(|at| at < pair[1].returned), "{pair:?}");
        }
        for read in world.sent("GET") {
            assert_eq!(read.number(), Some(read.client), "{}", world.report());
        }
        assert!(world.sent("DEL").all(|it| it.number() == Some(1)));
    }
}

#[test]
fn no_number_is_given_twice() {
    for (mut world, clients) in rings() {
        let mut keys = ["a", "b", "counter"].iter().cycle();
        world.work(&clients, ms(200), |_, _| {
            format!("INCR {}", keys.next().unwrap())
        });
        finish(&mut world, &clients);
        for key in ["a", "b", "counter"] {
            assert!(world.expect_exact_count(key) > 30);
        }
    }
}

#[test]
fn each_job_is_taken_once() {
    const JOBS: usize = 60;
    for (mut world, clients) in rings() {
        // Test `RPOPLPUSH` only in rings with one token, because both its keys must have the same
        // token.
        let takers = [
            ("RPUSH queue", "LPOP queue"),
            ("SADD pool", "SPOP pool"),
            ("RPUSH todo", "RPOPLPUSH todo doing"),
        ];
        for (add, take) in &takers[..if world.plan.tokens == 1 { 3 } else { 2 }] {
            for job in 0..JOBS {
                world.call(clients[job % clients.len()], &format!("{add} {job}"));
            }
            world.await_replies(&clients);
            for job in 0..JOBS + 10 {
                world.call(clients[job % clients.len()], take);
            }
            finish(&mut world, &clients);
            let mut taken: Vec<usize> = world.sent(take).filter_map(Operation::number).collect();
            taken.sort_unstable();
            assert_eq!(taken, (0..JOBS).collect::<Vec<_>>(), "{}", world.report());
        }
        for node in world.all() {
            let mut left = world.keys(node).iter();
            assert!(left.all(|(key, item)| {
                key == "doing" && matches!(&item.value, Value::List(jobs) if jobs.len() == JOBS)
            }));
        }
    }
}

#[test]
fn replicas_pop_the_same_members() {
    for (mut world, clients) in rings() {
        for member in 0..40 {
            world.call(clients[0], &format!("SADD pool {member}"));
        }
        world.await_replies(&clients);
        for client in &clients {
            world.call(*client, "SPOP pool");
        }
        finish(&mut world, &clients);
        let popped: BTreeSet<_> = world.sent("SPOP").filter_map(Operation::text).collect();
        assert_eq!(popped.len(), clients.len());
    }
}

#[test]
fn ten_thousand_racing_writes_leave_equal_stores() {
    for level in [Consistency::DcOne, Consistency::DcQuorum] {
        let mut world = Testbed::new(Plan {
            level,
            tokens: 2,
            ..Plan::racks(3)
        });
        let clients = world.clients_at(world.all());
        for write in 0..10_000 {
            // Each key is written at all nodes at once, and never again.
            let (client, key) = (clients[write % clients.len()], write / 10);
            world.call(client, &format!("SET k{key} {write}"));
            if write % 20 == 0 {
                world.run(ms(1));
            }
        }
        finish(&mut world, &clients);
        assert_eq!(world.keys(0).len() + world.keys(1).len(), 1000);
    }
}

#[test]
fn a_pipeline_keeps_its_order_at_every_node() {
    for (mut world, clients) in rings() {
        for (round, &client) in clients.iter().cycle().take(60).enumerate() {
            let [first, second] = ["a", "b"].map(|it| format!("{it}{round}"));
            let key = format!("k{}", round % 7);
            let [set, again] = [&first, &second].map(|it| format!("SET {key} {it}"));
            let get = format!("GET {key}");
            let places = world.pipeline(client, &[&set, &get, &again, &get]);
            world.await_replies(&[client]);
            let replies: Vec<_> = world.operations[places]
                .iter()
                .map(Operation::text)
                .collect();
            let expected = ["OK", &first, "OK", &second].map(Some);
            assert_eq!(replies, expected, "{}", world.report());
        }
        finish(&mut world, &clients);
    }
}

#[test]
fn keys_expire_on_time_with_clocks_ten_minutes_apart() {
    for level in [Consistency::DcOne, Consistency::DcQuorum] {
        let mut world = Testbed::new(Plan {
            level,
            skew: Duration::from_mins(10),
            ..Plan::racks(3)
        });
        world.run(ms(3000));
        for node in world.all() {
            let set = format!("SET set{node} v PX 5000");
            assert_eq!(world.ask(node, &set), Reply::of("OK"));
            assert_eq!(
                world.ask(node, &format!("SET later{node} v")),
                Reply::of("OK")
            );
            let expire = format!("PEXPIRE later{node} 5000");
            assert_eq!(world.ask(node, &expire), Reply::of("1"));
        }
        let read_all = |world: &mut Testbed, nodes: &[usize], expected: &Reply| {
            for &node in nodes {
                for key in ["set0", "set1", "set2", "later0", "later1", "later2"] {
                    let read = world.ask(node, &format!("GET {key}"));
                    assert_eq!(&read, expected, "{key} at n{node}\n{}", world.report());
                }
            }
        };
        world.settle(ms(500));
        read_all(&mut world, &[0, 1, 2], &Reply::of("v"));
        // Kill the leader. The next leader has a different clock, and must still expire the keys at
        // the same real time.
        let leader = world.leader(0).unwrap();
        let others = [(leader + 1) % 3, (leader + 2) % 3];
        world.kill(leader);
        world.run(ms(4000));
        read_all(&mut world, &others, &Reply::of("v"));
        world.run(ms(1300));
        read_all(&mut world, &others, &Reply::Nil);
        assert_eq!(others.map(|node| world.keys(node).len()), [0, 0]);
    }
}

#[test]
fn the_leaders_clock_decides_beside_another_datacenter() {
    let mut world = Testbed::starting(Plan {
        skew: Duration::from_mins(10),
        abroad: true,
        ..Plan::racks(4)
    });
    world.run(ms(3000));
    for node in 0..3 {
        let take = format!("SET lock{node} v NX PX 5000");
        assert_eq!(world.ask(node, &take), Reply::of("OK"));
        assert_eq!(world.ask((node + 1) % 3, &take), Reply::Nil);
        assert_eq!(
            world.ask(node, &format!("SET far{node} v PX 9000000")),
            Reply::of("OK")
        );
    }
    world.run(ms(5500));
    for node in 0..3 {
        assert_eq!(world.ask(node, &format!("GET lock{node}")), Reply::Nil);
        assert!(world.keys(3).contains_key(&format!("far{node}")));
    }
}

#[test]
fn switching_the_order_on_and_off_under_load_loses_nothing() {
    for (seed, level) in (1..=8).zip([Consistency::DcOne, Consistency::DcQuorum].repeat(4)) {
        let mut world = Testbed::new(Plan {
            seed,
            level,
            desired: None,
            tokens: if seed > 4 { 2 } else { 1 },
            ..Plan::racks(3)
        });
        let clients = world.clients_at(world.all());
        // Use `INCR`, because without leaders the stores end equal only if concurrent writes of a
        // key commute.
        let mut count = 0;
        let mut write = |_: usize, _: Option<&Operation>| {
            count += 1;
            format!("INCR k{}", count / 2)
        };
        world.work(&clients, ms(100), &mut write);
        for is_on in [true, false, true, false] {
            world.plan.desired = is_on.then_some(DesiredOrder::default());
            for node in world.all() {
                world.tell_desired(node);
                world.work(&clients, ms(30), &mut write);
            }
            world.work(&clients, ms(700), &mut write);
            for node in world.all() {
                let is_ordered = world.facts(node).role != OrderRole::Classical;
                assert_eq!(is_ordered, is_on, "{}", world.report());
            }
        }
        world.expect_no_errors(&clients);
        world.expect(ms(500), "the stores are equal", |it| {
            it.difference().is_none()
        });
        let items = (0..world.plan.tokens).flat_map(|node| world.keys(node).values());
        let sum = items.map(|item| match &item.value {
            Value::Text(text) => text.parse::<usize>().unwrap(),
            other => panic!("{other:?} is no counter"),
        });
        assert_eq!(sum.sum::<usize>(), count, "{}", world.report());
        assert!(world.nodes.iter().all(Node::is_primary));
        assert_eq!((world.copies, world.ring.complaints), (0, Vec::new()));
    }
}
