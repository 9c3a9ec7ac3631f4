//! Tests that a ring and a standalone store with the same ACL users allow the same requests.

use dynomite_rig::Connection;

use super::syntax::Generator;
use super::{commands, databases};
use crate::clients::users::with_same_users;

/// The ACL users to test. Their key patterns select different generated keys, whose names contain
/// the key's type.
const USERS: &[&str] = &[
    "reader %R~* &* +@all",
    "writer %W~* +@all",
    "keyless +@all",
    "some ~*[0-2] %R~*[3-5] %W~*[6-9a-z] &*a* +@all -@dangerous",
    "kinds ~* &* +@read +@pubsub -@slow +@hash -hget +client -client|id +select|0",
    "split (%R~* +@read) (%W~* +@write -@list) (~* +lmove +eval)",
];

/// The answer of `ACL DRYRUN` without the key's name, because with several forbidden keys, any of
/// them may be reported.
fn verdict(client: &mut Connection, user: &str, request: &[String]) -> String {
    let head = ["ACL", "DRYRUN", user].map(str::as_bytes);
    let words = head.into_iter().chain(request.iter().map(String::as_bytes));
    client.send_bytes(&words.collect::<Vec<_>>());
    let answer = client.answer();
    let is_denial = answer.contains("has no permissions");
    let what = answer.rsplit(' ').next().filter(|_| is_denial);
    what.unwrap_or(&answer).to_owned()
}

#[test]
fn users_may_send_what_a_store_lets_them_send() {
    let lines: Vec<String> = USERS.iter().map(|it| format!("user {it}")).collect();
    with_same_users(&lines.join("\n"), |grid, _, mut bare| {
        let (mut client, tags) = (grid.client(0), ["{t}".to_owned()]);
        let (mut differences, mut denials) = (Vec::new(), 0);
        for (_, syntax) in commands::all(commands::GROUPS).chain(commands::all(databases::GROUPS)) {
            let mut generator = Generator::new(1, syntax, &tags, &databases::DATABASES);
            for request in (0..2).flat_map(|_| generator.case(0, false).requests) {
                for user in USERS.iter().filter_map(|it| it.split(' ').next()) {
                    let theirs = verdict(&mut bare, user, &request);
                    let ours = verdict(&mut client, user, &request);
                    denials += usize::from(theirs != "+OK");
                    // Allow the ring to be stricter for these commands, because some stores do not
                    // check their key, or do not treat it as written.
                    let name = request[0].to_ascii_lowercase();
                    let is_lax =
                        theirs == "+OK" && ["sort_ro", "pfmerge", "hgetex"].contains(&&*name);
                    if ours != theirs && !theirs.starts_with('-') && !is_lax {
                        differences.push(format!("{user} {request:?}: {ours}, not {theirs}"));
                    }
                }
            }
        }
        assert!(differences.is_empty(), "{}", differences.join("\n"));
        assert!(denials > 1000, "{denials}");
    });
}
