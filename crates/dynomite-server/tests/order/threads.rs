//! Tests an engine that serves its clients on several threads.

use std::thread;

use dynomite_rig::{Reply, Shape, THREADS, alone, usage};

use crate::order::start_ring;

#[test]
fn threads_share_the_work_and_every_client_gets_its_answers_in_order() {
    const CLIENTS: usize = 40;
    let _alone = alone();
    let Some(ring) = start_ring(Shape::THREE_AT_QUORUM) else {
        return;
    };
    let node = ring.node(ring.leader()).pid();
    let seconds = || {
        let threads = usage::threads(node).into_iter();
        threads.map(|it| usage::seconds_of_thread(it).unwrap_or_default())
    };
    let before: Vec<f64> = seconds().collect();
    thread::scope(|scope| {
        for client in 0..CLIENTS {
            let mut connection = ring.client(client % 3);
            scope.spawn(move || {
                let key = format!("list:{client}");
                // Vary the size, so that the largest answers fill the socket's send buffer.
                let filler = "x".repeat([1, 1_000, 1, 50_000][client % 4]);
                for round in 0..10 {
                    let values: Vec<_> =
                        (0..10).map(|it| format!("{round}.{it}{filler}")).collect();
                    let pair = |it| [["LPUSH", &key, it], ["LINDEX", &key, "0"]];
                    let requests: Vec<_> =
                        values.iter().map(String::as_str).flat_map(pair).collect();
                    let requests: Vec<&[&str]> = requests.iter().map(|it| &it[..]).collect();
                    let replies = connection.pipeline(&requests).unwrap();
                    for ((pair, value), length) in
                        replies.chunks(2).zip(&values).zip(round * 10 + 1..)
                    {
                        assert_eq!(pair[0], Reply::Number(length));
                        assert!(pair[1] == Reply::of(value), "{key}: wrong element {length}");
                    }
                }
            });
        }
    });
    ring.wait_until_in_sync();
    ring.wait_until_equal();
    if std::env::var_os(THREADS).is_none() {
        let mut used: Vec<f64> = seconds()
            .zip(before)
            .map(|(now, then)| now - then)
            .collect();
        used.sort_by(|a, b| b.total_cmp(a));
        assert!(used[1] > used[0] / 10.0, "seconds of each thread: {used:?}");
    }
}
