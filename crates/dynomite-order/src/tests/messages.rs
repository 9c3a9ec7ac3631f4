//! Tests that the bytes of a heartbeat keep their layout and meaning, because engines of all
//! releases exchange them.

use bytes::{Bytes, BytesMut};

use crate::Message;
use crate::interface::NodeId;
use crate::message::{Body, Majority, Status, Voting};

/// The fields of a heartbeat in wire order, each with its width in bytes. Optional values are
/// absent.
const LAYOUT: &str = "id:8 away:1 active:1 counter:8 candidate:8 stands:1 admitted:1 began:1 fit:1 \
    copied:1 orphaned:1 overrun:1 preference:8 leads:1 majority:1 just_elected:1 follows:1 \
    successor:8 position:1 first:8 terms:8 joined:8 admits:1 stamp:8 wall:8 echo:8 echo_of:8 \
    echo_age:8 takes_direct_answers:1 works:1 saves:1 has_backlog:1 shutdown:1 serial:8 \
    earlier_serial:8 files_of:1 ready_to_inherit:1 level:1 unapplied:8 repairs_rejections:1 \
    delays:1 knows_databases:1 peers_know_databases:1 first_group:1 knows_receipts:1 \
    is_nearly_full:1 lender:8 gives_read_index:1 merges_entries:1 misses_recipient:1 hangs:1";

/// Encodes a heartbeat in which the fields listed in `set` are 1, and all other fields are 0.
fn encoded(set: &str) -> Bytes {
    let mut bytes = vec![b'b'];
    for (name, width) in LAYOUT.split(' ').filter_map(|it| it.split_once(':')) {
        let is_set = set.split(' ').any(|it| it == name);
        bytes.extend(&u64::from(is_set).to_le_bytes()[..width.parse().unwrap()]);
        if is_set && matches!(name, "leads" | "follows") {
            bytes.extend([7; 16]);
        }
    }
    bytes.into()
}

fn decoded(bytes: &Bytes) -> Box<Status> {
    match Message::read(bytes[0], &mut bytes.slice(1..)).map(|it| it.map(Message::into_body)) {
        Ok(Some(Body::Status(status))) => status,
        other => panic!("{other:?} is no status"),
    }
}

#[test]
fn each_field_of_a_status_keeps_its_place_and_its_meaning() {
    let check = |set, holds: fn(&Status) -> bool| {
        let (status, mut written) = (decoded(&encoded(set)), BytesMut::new());
        assert!(holds(&status) && !holds(&decoded(&encoded(""))), "{set}");
        Message::new(Body::Status(status)).write(&mut written);
        assert_eq!(written, encoded(set), "{set}");
    };
    check("id", |it| it.state.id != NodeId::NONE);
    check("hangs", |it| it.state.store.hangs);
    check("away", |it| it.state.is_away());
    check("active", |it| it.state.is_active());
    check("counter", |it| it.state.promised.is_elected());
    check("stands", |it| it.state.is_candidate());
    check("admitted", |it| it.state.admitted);
    check("began", |it| it.state.has_own_data);
    check("fit", |it| it.state.store.fit);
    check("copied", |it| it.state.keeps_leader);
    check("orphaned", |it| it.state.majority == Majority::Missing);
    check("overrun", |it| it.state.store.overrun);
    check("preference", |it| it.state.preference == 1);
    check("leads", |it| it.state.leads().is_some());
    check("leads majority", |it| it.state.has_majority());
    check("leads just_elected", |it| it.state.is_just_elected());
    check("leads majority just_elected", |it| it.state.has_majority());
    check("leads stands orphaned", |it| it.state.is_candidate());
    check("follows", |it| it.state.follows().is_some());
    check("successor", |it| it.state.successor != NodeId::NONE);
    check("works", |it| it.state.store.busy);
    check("saves", |it| it.state.volume.saving);
    check("has_backlog", |it| it.state.volume.has_backlog);
    check("shutdown", |it| it.state.voting == Voting::ShutDown);
    check("serial", |it| it.state.volume.serial == 1);
    check("earlier_serial", |it| it.earlier_serial == 1);
    check("ready_to_inherit", |it| it.state.may_inherit());
    check("level", |it| it.state.reads_in_sync());
    check("ready_to_inherit level", |it| it.state.reads_in_sync());
    check("admits", |it| it.admits);
    check("takes_direct_answers", |it| it.takes_direct_answers);
    check("unapplied", |it| it.unapplied == 1);
    check("repairs_rejections", |it| it.repairs_rejections);
    check("knows_receipts", |it| it.knows_receipts);
    check("is_nearly_full", |it| it.state.volume.is_nearly_full);
    check("lender", |it| it.state.lender != NodeId::NONE);
    check("gives_read_index", |it| it.gives_read_index);
    check("merges_entries", |it| it.merges_entries);
    check("misses_recipient", |it| it.misses_recipient);
    check("knows_databases", |it| it.layout.knows_databases);
    check("peers_know_databases", |it| it.layout.peers_know_databases);
}

#[test]
fn a_status_of_an_earlier_release_lacks_only_the_later_fields() {
    let whole = encoded("id active admitted fit leads majority stamp echo_age");
    for missing in [1, 2, 3, 11, 12, 13, 16, 17, 18, 26, 28, 29, 48, 49, 50] {
        assert_eq!(
            decoded(&whole.slice(..whole.len() - missing)),
            decoded(&whole)
        );
    }
}
