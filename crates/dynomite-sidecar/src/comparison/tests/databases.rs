//! Tests the comparison of replicas that differ in databases 1 to 15.

use dynomite_protocol::database::Database;

use super::*;

/// Sends a command to one store, and returns the reply. `database` is the store's own database
/// number. A missing key reads as empty.
pub(super) fn ask(replicas: &TestReplicas, at: usize, database: u32, line: &str) -> String {
    let mut store = replicas.0[at].store.try_connect().unwrap();
    redis::cmd("SELECT").arg(database).exec(&mut store).unwrap();
    let words: Vec<_> = line.split(' ').collect();
    let answer: Option<String> = redis::Cmd::new().arg(words).query(&mut store).unwrap();
    answer.unwrap_or_default()
}

#[tokio::test]
async fn all_databases_are_repaired_once_every_replica_knows_that_it_holds_them() {
    let Some(server) = stores::first() else {
        return;
    };
    let replicas = TestReplicas::new((0..3).map(|_| Store::start(&server, &[])).collect());
    let ask = |at, database, line: &str| ask(&replicas, at, database, line);
    let forged =
        String::from_utf8(Database::new(3).unwrap().qualify(b"k").encode().into()).unwrap();
    // Use enough keys to need several `SCAN` calls.
    let many: Vec<_> = (0..300).map(|it| format!("{it} 1")).collect();
    for at in 0..3 {
        for database in [0, 3, 16] {
            ask(at, database, &format!("SET k {database}"));
        }
        ask(at, 16, &format!("MSET {}", many.join(" ")));
        ask(at, 1, &format!("SET bookmark {at}"));
    }
    ask(0, 3, "DEL k");
    ask(1, 16, "SET k wrong");
    ask(2, 17, "SET k surplus");

    // Enable databases 1 to 15 on two replicas only. The third replica then answers like a sidecar
    // of an older release, which knows only database 0.
    replicas.0[..2].iter().for_each(Replica::hold_databases);
    for (round, differences) in [(1, 1), (2, 4)] {
        ask(2, 0, &format!("SET {forged} surplus"));
        let found = replicas.compare(round, true).await;
        assert_eq!((found.different, found.left), (differences, 0));
        assert_eq!(found.compared > 300, round == 2);
        assert_eq!(ask(2, 0, "DBSIZE"), "1");
        replicas.0[2].hold_databases();
    }
    for at in 0..3 {
        let values = [0, 3, 16, 17].map(|database| ask(at, database, "GET k"));
        assert_eq!(values, ["0", "3", "16", ""]);
        assert_eq!(ask(at, 1, "GET bookmark"), at.to_string());
    }
}
