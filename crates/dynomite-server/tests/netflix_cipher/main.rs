//! The encryption of Netflix's engine, between processes on loopback.
//!
//! The stores are those that `DYNOMITE_STORES` names, or else those of this machine. If
//! `DYNOMITE_C` is the path of Netflix's engine, that engine runs as a peer too.

#[expect(
    dead_code,
    unused_imports,
    reason = "these tests need real stores, so they use only a part of the rig"
)]
#[path = "../rig/mod.rs"]
mod rig;

#[expect(dead_code, reason = "these tests need only a part of this client")]
#[path = "../order/connection.rs"]
mod connection;
#[expect(dead_code, reason = "no store copies another store")]
#[path = "../order/server.rs"]
mod server;

#[expect(dead_code, reason = "only peers get certificates")]
#[path = "../access/authority.rs"]
mod authority;
#[expect(dead_code, reason = "this encryption does not notice damage")]
#[path = "../access/tap.rs"]
mod tap;

mod member;
mod traffic;

use authority::Authority;
use connection::Reply;
use member::{Member, Place, Ring};
use rig::eventually;
use tap::Tap;

const OURS: &str = env!("CARGO_BIN_EXE_dynomite");
const CANARY: &str = "a-value-that-nobody-may-read";

const HERE: Place = Place::new("dc1", "a", 0);
/// Owns all keys of its rack.
const SAME_RACK: Place = Place::new("dc1", "a", u32::MAX);
const OTHER_RACK: Place = Place::new("dc1", "b", 0);
const OTHER_DATACENTER: Place = Place::new("dc2", "a", 0);

fn netflix() -> Option<String> {
    let program = std::env::var("DYNOMITE_C").ok().filter(|it| !it.is_empty());
    if program.is_none() {
        println!("Netflix's engine is left out: DYNOMITE_C is not set");
    }
    program
}

/// Starts two nodes. `near` reaches `far` through a tap.
fn pair(ring: &Ring, programs: [&str; 2], far: Place, option: &str) -> (Member, Member, Tap) {
    let [near_at, far_at] = [rig::ports(), rig::ports()];
    let settings = |seed: String| format!("{}  dyn_seeds:\n  - {seed}\n", ring.secure(option));
    let far_member = ring.start(programs[1], far, far_at, &settings(HERE.seed(near_at[1])));
    let tap = Tap::start(far_at[1]);
    let near = ring.start(programs[0], HERE, near_at, &settings(far.seed(tap.address)));
    (near, far_member, tap)
}

/// Whether a value that `near` writes to `far`, and reads, can be seen on the link.
fn is_readable(near: &Member, far: &Member, tap: &Tap) -> bool {
    eventually("the peer has the value", || {
        near.client().ask(&["GETSET", "k", CANARY]) == Reply::of(CANARY)
            && far.store.client().ask(&["GET", "k"]) == Reply::of(CANARY)
    });
    tap.has_seen(CANARY)
}

fn the_option_decides_which_links_are_readable(name: &str, programs: [&str; 2]) {
    let Some(ring) = Ring::with_key(name) else {
        return;
    };
    for (option, far, expected) in [
        ("datacenter", OTHER_RACK, true),
        ("datacenter", OTHER_DATACENTER, false),
        ("rack", SAME_RACK, true),
        ("rack", OTHER_RACK, false),
        ("all", SAME_RACK, false),
    ] {
        let (near, far_member, tap) = pair(&ring, programs, far, option);
        let found = is_readable(&near, &far_member, &tap);
        assert_eq!(found, expected, "{programs:?} with {option} to {far:?}");
    }
}

#[test]
fn our_engines_encrypt_the_links_that_the_option_names() {
    the_option_decides_which_links_are_readable("links", [OURS, OURS]);
}

#[test]
fn mixed_engines_encrypt_the_links_that_the_option_names() {
    let Some(netflix) = netflix() else { return };
    the_option_decides_which_links_are_readable("to-c", [OURS, &netflix]);
    the_option_decides_which_links_are_readable("from-c", [&netflix, OURS]);
}

/// Sends the traffic that every engine can decrypt.
fn encrypted_pair_under_load(name: &str, programs: [&str; 2]) -> Option<(Ring, Member, Member)> {
    let ring = Ring::with_key(name)?;
    let (near, far, tap) = pair(&ring, programs, SAME_RACK, "all");
    assert!(!is_readable(&near, &far, &tap));
    traffic::values_of_many_sizes(&near, &far);
    traffic::pipelines(&near);
    traffic::several_keys(&near);
    Some((ring, near, far))
}

#[test]
fn large_values_and_pipelines_pass_between_our_engines() {
    let Some((_ring, near, far)) = encrypted_pair_under_load("load", [OURS, OURS]) else {
        return;
    };
    traffic::requests_of_many_strings(&near, &far);
    traffic::answers_of_many_strings(&near, &far);
}

#[test]
fn large_values_and_pipelines_pass_from_our_engine_to_netflix() {
    let Some(netflix) = netflix() else { return };
    if let Some((_ring, near, far)) = encrypted_pair_under_load("load-to-c", [OURS, &netflix]) {
        traffic::answers_of_many_strings(&near, &far);
    }
}

#[test]
fn large_values_and_pipelines_pass_from_netflix_to_our_engine() {
    let Some(netflix) = netflix() else { return };
    if let Some((_ring, near, far)) = encrypted_pair_under_load("load-from-c", [&netflix, OURS]) {
        traffic::requests_of_many_strings(&near, &far);
    }
}

/// Starts two nodes with `all` that share no file: `near` with those of `ours`, `far` with `theirs`.
fn strangers(ours: &Ring, theirs: &Ring) -> (Member, Member, Tap) {
    let at = rig::ports();
    let far = theirs.start(OURS, SAME_RACK, at, &theirs.secure("all"));
    let tap = Tap::start(at[1]);
    let seed = SAME_RACK.seed(tap.address);
    let settings = format!("{}  dyn_seeds:\n  - {seed}\n", ours.secure("all"));
    (ours.start(OURS, HERE, rig::ports(), &settings), far, tap)
}

#[test]
fn a_peer_with_another_key_is_refused_until_tls_replaces_this_encryption() {
    let (Some(ours), Some(theirs)) = (Ring::with_key("own"), Ring::with_key("other")) else {
        return;
    };
    let (near, far, tap) = strangers(&ours, &theirs);
    eventually("the log names the key", || {
        far.log().contains("give all nodes the same pem_key_file")
    });
    let ca = Authority::new("ca");
    theirs.offer_tls(&ca, false);
    ours.offer_tls(&ca, false);
    assert!(!is_readable(&near, &far, &tap));
}

#[test]
fn this_encryption_does_not_count_as_tls() {
    let (Some(ours), Some(theirs)) = (Ring::with_key("weak"), Ring::without_key("tls")) else {
        return;
    };
    std::fs::copy(ours.key_file(), theirs.key_file()).unwrap();
    let (near, far, tap) = strangers(&ours, &theirs);
    assert!(!is_readable(&near, &far, &tap));
    assert_eq!(near.access().clear_peers, [tap.address.to_string()]);
    theirs.offer_tls(&Authority::new("ca"), true);
    eventually("the peer is refused", || {
        near.log().contains("requires TLS")
    });
    let refused = near.client().ask(&["GET", "k"]);
    assert!(matches!(refused, Reply::Error(_)), "{refused:?}");
}

#[test]
fn one_datacenter_needs_no_key_and_a_later_datacenter_gets_nothing_until_there_is_a_key() {
    let (Some(ring), Some(keyless)) = (Ring::with_key("late"), Ring::without_key("keyless")) else {
        return;
    };
    let at = rig::ports();
    let far = ring.start(OURS, OTHER_DATACENTER, at, &ring.secure("datacenter"));
    let tap = Tap::start(at[1]);
    let provided = "  dyn_seed_provider: florida_provider\n  gos_interval: 250\n";
    let settings = keyless.secure("datacenter") + provided;
    keyless.provider.set(&OTHER_DATACENTER.seed(tap.address));
    let near = keyless.start(OURS, HERE, rig::ports(), &settings);
    eventually("the node serves, and its log names the key", || {
        near.client().ask(&["SET", "k", CANARY]) == Reply::of("OK")
            && near.log().contains("key.pem' cannot be read")
    });
    assert!(!tap.has_seen("$2014$"));
    std::fs::copy(ring.key_file(), keyless.key_file()).unwrap();
    assert!(!is_readable(&near, &far, &tap));
}

#[test]
fn an_engine_that_must_encrypt_does_not_start_without_the_key() {
    let dir = rig::socket_dir("no-key");
    let file = dir.join("dynomite.yml");
    let remote = "datacenter\n  dyn_seeds:\n  - 127.0.0.1:1:a:dc2:0";
    for option in ["all", "rack", remote] {
        let extra = format!("  secure_server_option: {option}\n");
        let config = rig::config(&dir, "a", "a", 0, &extra, &rig::ports());
        std::fs::write(&file, config).unwrap();
        assert_eq!(rig::test_config(&file).0, Some(0));
        let mut command = std::process::Command::new(OURS);
        let ended = command.current_dir(&*dir).arg("-c").arg(&file).output();
        let ended = ended.unwrap();
        let said = String::from_utf8_lossy(&ended.stderr);
        assert_eq!(ended.status.code(), Some(1));
        let expected = "pem_key_file 'conf/dynomite.pem' cannot be read";
        assert!(said.contains(expected), "{said}");
    }
}
