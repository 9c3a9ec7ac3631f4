//! Tests the requests that client libraries send when they connect.

use dynomite_rig::{stores, strings};

use crate::clients::grid::Grid;

#[test]
fn a_node_answers_questions_as_its_store_does_but_keeps_secrets() {
    for program in stores::each() {
        let grid = Grid::start(&program, (1, 1));
        let (_store, mut bare) = grid.bare_store(&program, "bare");
        let mut client = grid.client(0);
        for requests in [
            "CONFIG GET maxmemory-policy; CONFIG GET save; CONFIG GET nosuch",
            "SET k v; MEMORY USAGE k; MEMORY USAGE none; ACL WHOAMI",
            "SLOWLOG RESET; SLOWLOG GET 0; LATENCY LATEST; LATENCY RESET",
            "XGROUP HELP; OBJECT HELP; COMMAND GETKEYS SORT a STORE b; CLIENT UNBLOCK 999",
            "CLIENT LIST x; CLIENT LIST ID 999; CLIENT LIST TYPE pubsub",
            "CLIENT KILL ID 999; CLIENT KILL nobody:1; CLIENT KILL TYPE pubsub; CLIENT KILL a b",
            "CLIENT GETREDIR; CLIENT TRACKINGINFO; CLIENT CACHING yes; CLIENT TRACKING maybe",
            "CLIENT TRACKING ON PREFIX a; CLIENT TRACKING ON BCAST OPTIN; CLIENT REPLY maybe",
            "CLIENT TRACKING ON OPTIN NOLOOP; CLIENT CACHING yes; CLIENT GETREDIR; CLIENT CACHING no",
            "CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX ab PREFIX a",
            "CLIENT TRACKING OFF; CLIENT TRACKING ON BCAST PREFIX a; CLIENT TRACKINGINFO; RESET",
        ] {
            client.expect(requests, &bare.ask_text(requests));
        }
        if !bare.ask_text("COMMAND DOCS get").starts_with('-') {
            client.expect("COMMAND DOCS get", &bare.ask_text("COMMAND DOCS get"));
        }
        client.expect(
            "CLIENT NO-EVICT on; CLIENT NO-TOUCH off; CLIENT MAINT_NOTIFICATIONS ON moving-endpoint-type none",
            "+OK; +OK; +OK",
        );
        client.expect_error("CLIENT PAUSE 1", "CLIENT PAUSE is not supported: it would");
        let all = if stores::is_redis_6(&program) {
            bare.ask_text("COMMAND INFO")
        } else {
            client.ask_text("COMMAND")
        };
        assert_eq!(client.ask_text("COMMAND INFO"), all);
        client.send_text("CLIENT REPLY SKIP; INCR n; INCR n; CLIENT REPLY OFF; INCR n; NOSUCH");
        client.send_text("CLIENT REPLY SKIP; INCR n; INCR n; CLIENT REPLY ON; GET n");
        assert_eq!(client.answers(3), ":2; +OK; \"5\"");
        client.send_text("CLIENT REPLY OFF; SUBSCRIBE c; RESET");
        assert_eq!(client.answers(2), "*[\"subscribe\" \"c\" :1]; +RESET");

        for name in ["masterauth", "requirepass"] {
            let set = grid.store(0).ask(&["CONFIG", "SET", name, "hidden"]);
            assert_eq!(set.text(), "OK");
        }
        let settings = strings(&client.ask_text("CONFIG GET *"));
        assert!(settings.len() > 200 && !settings.contains(&"hidden".to_owned()));
        client.expect(
            "CONFIG GET requirepass; CONFIG GET databases",
            "*[]; *[\"databases\" \"1\"]",
        );
        client.expect_error("CONFIG SET maxmemory 1", "spec.store.settings");
    }
}
