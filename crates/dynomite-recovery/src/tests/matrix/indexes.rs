//! Tests that a backup with search indexes is restored only into a ring in which the indexes keep
//! their meaning.

use dynomite_api::contract::{RestoreOrder, RestoreState, RestoredDatabases};
use dynomite_rig::{TestModule, stores};

use crate::tests::bench::{self, Bench};
use crate::tests::entry;

#[tokio::test]
async fn a_restore_is_refused_before_the_store_drops_its_data() {
    let Some(plain) = stores::release("8.8") else {
        return;
    };
    let module = TestModule::search();
    let with_search = module.within(&plain);
    for (requests, target, words) in [
        ("FT.CREATE i SCHEMA a", &with_search, "Staged"),
        ("FT.CREATE i SCHEMA a", &plain, "name Search in"),
        ("FT.CREATE i ON JSON SCHEMA a", &with_search, "name JSON in"),
        ("SELECT 3\r\nSET b 1", &with_search, "1 keys outside of"),
    ] {
        let source = Bench::with_store(&with_search, false).await;
        source.ask(&format!("SET a 1\r\n{requests}"));
        source.order_with_databases(0, true);
        let entry = entry(source.ended().await);
        let target = Bench::with_store(target, false).await;
        for direct in [false, true] {
            target.order_restore(RestoreOrder {
                direct,
                attempt: direct.into(),
                databases: Some(RestoredDatabases::All),
                ..bench::staging("r1", source.server.place(), &entry)
            });
            let state: RestoreState = target.staged().await;
            assert!(
                format!("{state:?}").contains(words),
                "{requests}: {state:?}"
            );
        }
    }
}
