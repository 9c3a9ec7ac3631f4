//! Tests what happens when the Secret with the access settings in force is lost, damaged or in an
//! earlier format.

use super::*;
use crate::ring::access::AccessRecord;

#[test]
fn a_lost_or_damaged_record_opens_nothing() {
    let name = SourceName::secret("ring-access-record");
    for is_lost in [true, false] {
        let mut world = FakeCluster::closed_ring(&closed());
        let application = world.application();
        let mut record = world.source(&name).cloned().filter(|_| !is_lost);
        if let Some(record) = &mut record {
            record.entries.clear();
        }
        world.put_source(&name, record);
        // Simulate that an older operator release has rewritten the status meanwhile, and dropped
        // `status.access`.
        world.resource.status.as_mut().unwrap().access = None;
        world.kill(NODE);
        world.lives.remove(NODE);
        for _ in 0..10 {
            world.pass();
            assert!(world.refuses(&Application::default()) && world.admits(&application));
        }
        assert_eq!(world.reasons().contains(&"AccessUnknown"), !is_lost);
    }
}

#[test]
fn records_of_all_formats_open() {
    let samples = [
        include_str!("../record-1.json"),
        include_str!("../record-2.json"),
    ];
    let records = samples.map(|text| AccessRecord::parse(text).expect("it opens"));
    for record in &records {
        let node = record.for_nodes();
        assert!(
            logs_in(&node, "default", Some("first")) && logs_in(&node, "default", Some("second"))
        );
        assert!(logs_in(&node, "shop", Some("third")) && !logs_in(&node, "default", None));
        assert!(node.peer_tls_required && node.clients.unwrap().required);
        assert!(record.text().reveal().starts_with(r#"{"format":2,"#));
    }
    let as_json = |text: &str| serde_json::from_str::<Value>(text).unwrap();
    assert_eq!(as_json(records[1].text().reveal()), as_json(samples[1]));
    let later = samples[1].replace(r#""format": 2"#, r#""format": 3"#);
    assert!(
        AccessRecord::parse(&later)
            .unwrap_err()
            .contains("later operator")
    );
}
