//! Tests what each absent field means, in new rings and in rings that have served.

use serde_json::{Value, json};

use super::*;

fn spec(racks: usize, fields: &Value) -> DynomiteClusterSpec {
    let racks: Vec<Value> = (0..racks)
        .map(|it| json!({"name": format!("r{it}")}))
        .collect();
    let mut spec = fields.clone();
    (spec["racks"], spec["nodesPerRack"]) = (json!(racks), json!(1));
    let spec: DynomiteClusterSpec = serde_json::from_value(spec).expect("a spec");
    spec.with_defaults_of_kind()
}

#[test]
fn the_default_image_has_a_minor_version_and_a_stored_one_keeps_its_meaning() {
    let earlier = "docker.io/valkey/valkey:8";
    for (store, expected) in [
        (json!({}), "docker.io/valkey/valkey:8.1"),
        (json!({"image": earlier}), earlier),
        (
            json!({"kind": "kvrocks"}),
            "docker.io/apache/kvrocks:2.14.0",
        ),
        (
            json!({"kind": "kvrocks", "image": earlier}),
            "docker.io/apache/kvrocks:2.14.0",
        ),
    ] {
        assert_eq!(spec(3, &json!({"store": store})).store.image, expected);
    }
}

fn summary(it: &EffectiveStatus) -> String {
    let (read, write) = (it.read.name(), it.write.name());
    let syncs = if it.syncs { " syncs" } else { "" };
    format!(
        "{read} {write} {:?}{syncs} {:?}",
        it.durability, it.afterwards
    )
}

#[test]
fn an_absent_field_is_safe_unless_a_choice_excludes_that() {
    const DISK: &str = "DC_QUORUM DC_QUORUM Disk syncs Ask";
    const MEMORY: &str = "DC_QUORUM DC_QUORUM Memory Ask";
    const CACHE: &str = "DC_QUORUM DC_QUORUM Memory Serve";
    let settings = |it: Value| json!({"store": {"settings": it}});
    let home = |name, local| json!({"home": {"datacenter": name, "localWrites": local}});
    let kvrocks = json!({"kind": "kvrocks", "settings": {"rocksdb.write_options.sync": "no"}});
    #[rustfmt::skip]
    let cases = [
        (3, json!({}), DISK, "by default"),
        (5, json!({"store": {"kind": "kvrocks"}}), DISK, "by default"),
        (3, json!({"consistency": {"read": "DC_ONE"}}), "DC_ONE DC_QUORUM Disk syncs Ask", "by default"),
        (3, json!({"consistency": {"write": "DC_ONE"}}), "DC_QUORUM DC_ONE Memory Serve", "write is DC_ONE"),
        (3, json!({"consistency": {"write": "DC_ONE"}, "recovery": {"afterwards": "Ask"}}), "DC_QUORUM DC_ONE Memory Ask", "write is DC_ONE"),
        (3, json!({"consistency": {"durability": "Memory"}}), MEMORY, "as the spec says"),
        (3, json!({"consistency": {"durability": "Memory"}, "recovery": {"afterwards": "Serve"}}), CACHE, "as the spec says"),
        (3, json!({"recovery": {"afterwards": "Serve"}}), DISK, "Serve has no effect"),
        (3, json!({"consistency": {"order": "Classical"}}), MEMORY, "Classical"),
        (3, json!({"storage": {"medium": "None"}}), CACHE, "no volumes"),
        (3, json!({"store": {"persistence": "none"}}), CACHE, "persistence"),
        (3, json!({"store": {"persistence": "rdb"}}), MEMORY, "persistence"),
        (3, json!({"store": {"kind": "memcached"}}), CACHE, "memcached has no files"),
        (3, json!({"store": kvrocks}), MEMORY, "rocksdb.write_options.sync no"),
        (3, settings(json!({"maxmemory-policy": "allkeys-lru"})), MEMORY, "maxmemory-policy allkeys-lru"),
        (3, settings(json!({"MaxMemory-Policy": "AllKeys-Random"})), MEMORY, "AllKeys-Random"),
        (3, settings(json!({"maxmemory-policy": "volatile-ttl"})), DISK, "by default"),
        (3, settings(json!({"maxmemory-policy": "noevicton"})), DISK, "by default"),
        (3, settings(json!({"appendfsync": "everysec"})), MEMORY, "appendfsync everysec"),
        (3, settings(json!({"appendfsync": "always"})), DISK, "by default"),
        (3, settings(json!({"no-appendfsync-on-rewrite": "yes"})), MEMORY, "on-rewrite yes"),
        (3, settings(json!({"aof-load-truncated": "no"})), MEMORY, "truncated no"),
        (3, home("dc1", true), DISK, "by default"),
        (3, home("dc2", false), DISK, "by default"),
        (3, home("dc2", true), MEMORY, "localWrites"),
        (2, json!({}), "DC_ONE DC_ONE Memory Serve", "fewer than three racks"),
        (1, json!({}), "DC_QUORUM DC_QUORUM Memory syncs Ask", "sync each write"),
        (1, home("dc2", false), "DC_QUORUM DC_QUORUM Memory syncs Ask", "one rack"),
        (1, json!({"consistency": {"durability": "Memory"}}), MEMORY, "as the spec says"),
        (1, settings(json!({"maxmemory-policy": "allkeys-lfu"})), MEMORY, "allkeys-lfu"),
    ];
    for (racks, fields, expected, why) in cases {
        let spec = spec(racks, &fields);
        let effective = spec.effective(&RingFacts::default());
        assert_eq!(summary(&effective), expected, "{racks} racks, {fields}");
        assert!(effective.why.contains(why), "{fields}: {}", effective.why);
        assert_eq!(spec.durability_conflicts().count(), 0, "{fields}");
    }
}

#[test]
fn facts_about_the_ring_can_exclude_disk_too() {
    let facts = |set: fn(&mut RingFacts)| {
        let mut facts = RingFacts::default();
        set(&mut facts);
        facts
    };
    let local = json!({"home": {"datacenter": "dc1", "localWrites": true}});
    for (facts, why) in [
        (facts(|it| it.awaits_upgrade = true), "not approved"),
        (facts(|it| it.has_netflix_engine = true), "Netflix's engine"),
        (facts(|it| it.is_deposed = true), "localWrites"),
    ] {
        for racks in [1, 3] {
            let effective = spec(racks, &local).effective(&facts);
            assert_eq!(summary(&effective), "DC_QUORUM DC_QUORUM Memory Ask");
            assert!(effective.why.contains(why), "{}", effective.why);
        }
    }
}

fn demands(it: &ResolvedAccess) -> String {
    let login = match (it.has_password(), it.needs_certificate()) {
        (true, true) => "both",
        (true, false) => "password",
        (false, true) => "certificate",
        (false, false) => "nothing",
    };
    format!("{login} {:?} {:?}", it.clients(), it.peers())
}

/// The facts about a ring that has served with these fields.
fn after(fields: &Value) -> RingFacts {
    let was = spec(3, fields).resolved_access(&RingFacts::default());
    RingFacts {
        access: PastAccess::Known(Box::new(was)),
        ..RingFacts::default()
    }
}

#[test]
fn a_new_ring_is_closed_unless_its_spec_opens_it() {
    let certificates = json!({"clientCertificates": {"caSecret": "ca"}});
    let (none, memcached) = (
        json!({"passwordRequired": false}),
        json!({"kind": "memcached"}),
    );
    #[rustfmt::skip]
    let cases = [
        (json!({}), "password Required Required"),
        (json!({"access": {}}), "password Required Required"),
        (json!({"access": none}), "nothing Required Required"),
        (json!({"tls": {"peers": "optional"}}), "password Required Optional"),
        (json!({"tls": {"clients": "disabled"}}), "password Disabled Required"),
        (json!({"tls": certificates}), "password Required Required"),
        (json!({"access": none, "tls": certificates}), "certificate Required Required"),
        (json!({"store": memcached, "tls": certificates}), "certificate Required Required"),
        (json!({"store": memcached, "access": none}), "nothing Required Required"),
    ];
    for (fields, expected) in cases {
        let (spec, new) = (spec(3, &fields), RingFacts::default());
        assert_eq!(demands(&spec.resolved_access(&new)), expected, "{fields}");
        assert_eq!(spec.undecided_access(&new), None, "{fields}");
    }
}

#[test]
fn an_absent_field_neither_opens_a_ring_nor_locks_its_clients_out() {
    let none = json!({"passwordRequired": false});
    let open = json!({"access": none, "tls": {"clients": "disabled", "peers": "optional"}});
    let offered = json!({"clientCertificates": {"caSecret": "ca"}});
    let certificates = |required| json!({"access": none, "tls": {"clientCertificates": {"caSecret": "ca", "required": required}}});
    #[rustfmt::skip]
    let cases = [
        (json!({}), json!({}), "password Required Required"),
        (open.clone(), json!({}), "nothing Disabled Required"),
        (open.clone(), json!({"tls": {"peers": "optional"}}), "nothing Disabled Optional"),
        (open.clone(), json!({"tls": {}}), "nothing Disabled Required"),
        (open.clone(), json!({"tls": {"certificateSecret": "mine"}}), "nothing Optional Required"),
        (open.clone(), json!({"tls": offered}), "nothing Optional Required"),
        (json!({"tls": {"clients": "optional"}}), json!({"tls": {}}), "password Optional Required"),
        (certificates(true), json!({}), "certificate Required Required"),
        (certificates(true), json!({"tls": {}}), "certificate Required Required"),
        (certificates(true), json!({"tls": offered}), "certificate Required Required"),
        (certificates(false), json!({"tls": offered}), "nothing Required Required"),
        // Explicit values close and open.
        (open.clone(), json!({"access": {}, "tls": {"clients": "required"}}), "password Required Required"),
        (open.clone(), certificates(true), "certificate Required Required"),
        (json!({"tls": offered}), json!({"access": none, "tls": offered}), "certificate Required Required"),
        (certificates(true), open.clone(), "nothing Disabled Optional"),
        (json!({}), open, "nothing Disabled Optional"),
    ];
    for (was, is, expected) in cases {
        let resolved = spec(3, &is).resolved_access(&after(&was));
        assert_eq!(demands(&resolved), expected, "{was}, then {is}");
    }
}

#[test]
fn an_absent_block_keeps_its_secrets_and_the_recorded_sample_opens() {
    let sample = include_str!("access-1.json");
    let was = ResolvedAccess::parse(sample).expect("format 1");
    assert_eq!(was.text(), sample.trim_end());
    assert_eq!(demands(&was), "both Required Required");
    let facts = RingFacts {
        access: PastAccess::Known(Box::new(was.clone())),
        ..RingFacts::default()
    };
    assert_eq!(spec(3, &json!({})).resolved_access(&facts), was);
    let later = sample.replace(r#""format":1"#, r#""format":2"#);
    assert_eq!(ResolvedAccess::parse(&later), None);
}

#[test]
fn a_ring_without_a_safe_default_needs_a_choice() {
    let unknown = RingFacts {
        access: PastAccess::Unknown,
        ..RingFacts::default()
    };
    let is_undecided = |fields, facts| spec(3, &fields).undecided_access(facts).is_some();
    assert!(is_undecided(json!({}), &unknown));
    assert!(is_undecided(json!({"access": {}}), &unknown));
    assert!(is_undecided(json!({"tls": {}}), &unknown));
    assert!(!is_undecided(json!({"access": {}, "tls": {}}), &unknown));
    let (memcached, new) = (
        json!({"store": {"kind": "memcached"}}),
        RingFacts::default(),
    );
    let served = after(&memcached);
    assert!(is_undecided(memcached.clone(), &new));
    assert!(!is_undecided(memcached, &served));
}
