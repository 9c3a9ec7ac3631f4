//! Tests a ring in which one store is older than Redis 6.2, and so does not know the option `PXAT`.

use super::world::ring;
use crate::Greeting;

#[test]
fn only_the_store_without_pxat_gets_relative_times() {
    let mut world = ring(2, 1);
    world.nodes[1]
        .engine
        .handle_store_greeting(&Greeting::new(["*1\r\n$-1\r\n".into()]))
        .unwrap();
    for node in 0..2 {
        for (sent, new, old) in [
            (
                "SETEX b 60 1",
                "SET b 1 PXAT 1700000060000",
                "SET b 1 PX 60000",
            ),
            (
                "SET l me PX 30 NX",
                "SET l me PXAT 1700000000030 NX",
                "SET l me PX 30 NX",
            ),
            ("SET k v PXAT 5", "SET k v PXAT 5", "SET k v PX 1"),
            ("SET pxat pxat", "SET pxat pxat", "SET pxat pxat"),
            ("MSET a 1 pxat 5", "MSET a 1 pxat 5", "MSET a 1 pxat 5"),
        ] {
            world.once(node, sent);
            let got = [0, 1].map(|node| world.nodes[node].store.log.last().unwrap().as_str());
            assert_eq!(got, [new, old]);
        }
    }
}
