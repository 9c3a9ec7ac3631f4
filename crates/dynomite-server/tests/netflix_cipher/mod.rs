//! Tests the peer encryption of Netflix's Dynomite, between real processes on loopback.
//!
//! A test whose name ends in `_with_netflix` needs the path of Netflix's engine in `DYNOMITE_C`.

mod member;
mod traffic;

use dynomite_rig::{Addresses, Authority, Dir, NodeConfig, Relay, Reply, eventually};

use self::member::{Member, Place, Site};
use crate::PROGRAM as OURS;
use crate::run_engine;

const CANARY: &str = "a-value-that-nobody-may-read";

const HERE: Place = Place::new("dc1", "a", 0);
/// A second node in the rack of `HERE`. Its token makes it own all keys of that rack.
const SAME_RACK: Place = Place::new("dc1", "a", u32::MAX);
const OTHER_RACK: Place = Place::new("dc1", "b", 0);
const OTHER_DATACENTER: Place = Place::new("dc2", "a", 0);

fn netflix() -> Option<String> {
    Some(test_tier::path_in("DYNOMITE_C")?.display().to_string())
}

/// Starts two nodes, `near` and `far`. `near` reaches `far` through a test proxy that records the
/// traffic.
fn pair(site: &Site, programs: [&str; 2], far: Place, option: &str) -> (Member, Member, Relay) {
    let [near_at, far_at] = [Addresses::unused(), Addresses::unused()];
    let settings = |seed: String| format!("{}  dyn_seeds:\n  - {seed}\n", site.secure(option));
    let far_member = site.start(
        programs[1],
        far,
        far_at,
        &settings(HERE.seed(near_at.peers)),
    );
    let tap = Relay::tap(far_at.peers);
    let near = site.start(
        programs[0],
        HERE,
        near_at,
        &settings(far.seed(tap.address())),
    );
    (near, far_member, tap)
}

/// Writes and reads a value on `far` through `near`. Returns whether the proxy between them has
/// seen that value in plaintext.
fn is_readable(near: &Member, far: &Member, tap: &Relay) -> bool {
    eventually("the peer has the value", || {
        near.node.client().ask(&["GETSET", "k", CANARY]) == Reply::of(CANARY)
            && far.store.client().ask(&["GET", "k"]) == Reply::of(CANARY)
    });
    tap.has_seen(CANARY)
}

fn the_option_decides_which_links_are_readable(programs: [&str; 2]) {
    let Some(site) = Site::with_key() else {
        return;
    };
    for (option, far, expected) in [
        ("datacenter", OTHER_RACK, true),
        ("datacenter", OTHER_DATACENTER, false),
        ("rack", SAME_RACK, true),
        ("rack", OTHER_RACK, false),
        ("all", SAME_RACK, false),
    ] {
        let (near, far_member, tap) = pair(&site, programs, far, option);
        let found = is_readable(&near, &far_member, &tap);
        assert_eq!(found, expected, "{programs:?} with {option} to {far:?}");
    }
}

#[test]
fn our_engines_encrypt_the_links_that_the_option_names() {
    the_option_decides_which_links_are_readable([OURS, OURS]);
}

#[test]
fn mixed_engines_encrypt_the_links_that_the_option_names_with_netflix() {
    let Some(netflix) = netflix() else { return };
    the_option_decides_which_links_are_readable([OURS, &netflix]);
    the_option_decides_which_links_are_readable([&netflix, OURS]);
}

/// Starts two nodes with encryption, and sends the kinds of traffic that both our engine and
/// Netflix's can decrypt.
fn encrypted_pair_under_load(programs: [&str; 2]) -> Option<(Site, Member, Member, Relay)> {
    let site = Site::with_key()?;
    let (near, far, tap) = pair(&site, programs, SAME_RACK, "all");
    assert!(!is_readable(&near, &far, &tap));
    traffic::values_of_many_sizes(&near, &far);
    traffic::pipelines(&near);
    traffic::several_keys(&near);
    Some((site, near, far, tap))
}

#[test]
fn large_values_and_pipelines_pass_between_our_engines() {
    let Some((_site, near, far, _tap)) = encrypted_pair_under_load([OURS, OURS]) else {
        return;
    };
    traffic::requests_of_many_strings(&near, &far);
    traffic::answers_of_many_strings(&near, &far);
}

#[test]
fn large_values_and_pipelines_leave_our_engine_with_netflix() {
    let Some(netflix) = netflix() else { return };
    if let Some((_site, near, far, _tap)) = encrypted_pair_under_load([OURS, &netflix]) {
        traffic::answers_of_many_strings(&near, &far);
    }
}

#[test]
fn large_values_and_pipelines_reach_our_engine_with_netflix() {
    let Some(netflix) = netflix() else { return };
    if let Some((_site, near, far, _tap)) = encrypted_pair_under_load([&netflix, OURS]) {
        traffic::requests_of_many_strings(&near, &far);
    }
}

/// Starts two nodes with `secure_server_option: all` that share no key file. `near` uses the files
/// of `ours`, and `far` those of `theirs`.
fn strangers(ours: &Site, theirs: &Site) -> (Member, Member, Relay) {
    let at = Addresses::unused();
    let far = theirs.start(OURS, SAME_RACK, at, &theirs.secure("all"));
    let tap = Relay::tap(at.peers);
    let seed = SAME_RACK.seed(tap.address());
    let settings = format!("{}  dyn_seeds:\n  - {seed}\n", ours.secure("all"));
    (
        ours.start(OURS, HERE, Addresses::unused(), &settings),
        far,
        tap,
    )
}

#[test]
fn a_peer_with_another_key_is_refused_until_tls_replaces_this_encryption() {
    let (Some(ours), Some(theirs)) = (Site::with_key(), Site::with_key()) else {
        return;
    };
    let (near, far, tap) = strangers(&ours, &theirs);
    eventually("the log names the key", || {
        far.node
            .log()
            .contains("give all nodes the same pem_key_file")
    });
    let ca = Authority::new("ca");
    theirs.offer_tls(&ca, false);
    ours.offer_tls(&ca, false);
    assert!(!is_readable(&near, &far, &tap));
}

#[test]
fn this_encryption_does_not_count_as_tls() {
    let (Some(ours), Some(theirs)) = (Site::with_key(), Site::without_key()) else {
        return;
    };
    std::fs::copy(ours.key_file(), theirs.key_file()).unwrap();
    let (near, far, tap) = strangers(&ours, &theirs);
    assert!(!is_readable(&near, &far, &tap));
    assert_eq!(near.node.access().clear_peers, [tap.address().to_string()]);
    theirs.offer_tls(&Authority::new("ca"), true);
    eventually("the peer is refused", || {
        near.node.log().contains("requires TLS")
    });
    let refused = near.node.client().ask(&["GET", "k"]);
    assert!(matches!(refused, Reply::Error(_)), "{refused:?}");
}

#[test]
fn one_datacenter_needs_no_key_and_a_later_datacenter_gets_nothing_until_there_is_a_key() {
    let (Some(site), Some(mut keyless)) = (Site::with_key(), Site::without_key()) else {
        return;
    };
    let at = Addresses::unused();
    let far = site.start(OURS, OTHER_DATACENTER, at, &site.secure("datacenter"));
    let tap = Relay::tap(at.peers);
    keyless.has_provider = true;
    let near = keyless.start(
        OURS,
        HERE,
        Addresses::unused(),
        &keyless.secure("datacenter"),
    );
    near.node
        .provider()
        .set(&OTHER_DATACENTER.seed(tap.address()));
    eventually("the node serves, and its log names the key", || {
        near.node.client().ask(&["SET", "k", CANARY]) == Reply::of("OK")
            && near.node.log().contains("key.pem' cannot be read")
    });
    assert!(!tap.has_seen("$2014$"));
    std::fs::copy(site.key_file(), keyless.key_file()).unwrap();
    assert!(!is_readable(&near, &far, &tap));
}

#[test]
fn an_engine_that_must_encrypt_does_not_start_without_the_key() {
    let dir = Dir::fresh();
    let remote = "datacenter\n  dyn_seeds:\n  - 127.0.0.1:1:a:dc2:0";
    for option in ["all", "rack", remote] {
        let extra = format!("  secure_server_option: {option}\n");
        let file = NodeConfig::new(&dir, "a", "a", &extra).write();
        assert_eq!(run_engine(&file, &["-t"]).0, Some(0));
        let (code, said) = run_engine(&file, &[]);
        assert_eq!(code, Some(1));
        let expected = "pem_key_file 'conf/dynomite.pem' cannot be read";
        assert!(said.contains(expected), "{said}");
    }
}
