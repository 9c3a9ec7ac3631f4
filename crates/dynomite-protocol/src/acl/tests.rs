use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::AclMistake::{
    BadHash, ChannelsAfterAll, DuplicateUser, KeysAfterAll, NoSuchPassword, NoUser, OpenSelector,
    Syntax, TooLarge, UnknownName,
};
use super::*;

fn user(rules: &str) -> User {
    parse_users(&format!("user u {rules}")).unwrap().remove(0)
}

#[test]
fn a_password_is_kept_as_its_sha_256() {
    let hash = "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad";
    assert_eq!(password_hash(b"abc"), hash);
    let user = user(&format!("on >abc #{hash} >other <other"));
    assert_eq!(user.passwords, [hash]);
    assert_eq!(
        user.to_string(),
        format!("user u on #{hash} resetchannels -@all")
    );
    assert!(!format!("{user:?}").contains(hash));
}

#[test]
fn later_rules_change_earlier_rules() {
    for (rules, line) in [
        ("", "off resetchannels -@all"),
        ("~* &* alldbs +@all", "off ~* &* +@all"),
        ("~* &* resetdbs db=3,0 +@all", "off ~* &* db=0,3 +@all"),
        (
            "~* &* db=0 db=1 +@all (~a &* resetdbs +get)",
            "off ~* &* db=1 +@all (~a &* resetdbs -@all +get)",
        ),
        (
            "ON >a NoPass allkeys allchannels allcommands",
            "on nopass ~* &* +@all",
        ),
        ("on >a ~a &b +get (+set) reset", "off resetchannels -@all"),
        (
            "%R~a %w~a %W~b ~c resetkeys %r~A",
            "off %R~A resetchannels -@all",
        ),
        ("%R~a %w~a %W~b &c &c", "off ~a %W~b resetchannels &c -@all"),
        ("~a %R~* %W~* &* +get +@all -GET", "off ~* &* +@all -get"),
        (
            "&* +config|get +select|0 -config -@read +@read",
            "off &* -@all +select|0 -config +@read",
        ),
        (
            "&* (+get) clearselectors ( &* +set ) ()",
            "off &* -@all (&* -@all +set) (resetchannels -@all)",
        ),
    ] {
        assert_eq!(user(rules).to_string(), format!("user u {line}"));
    }
}

#[test]
fn comments_blank_lines_and_marks_of_editors_are_skipped() {
    let users = parse_users("\u{feff}# users\r\n\r\n  user a  on \r\n\tuser b").unwrap();
    let found: Vec<_> = users.iter().map(|it| (&*it.name, it.is_on())).collect();
    assert_eq!(found, [("a", true), ("b", false)]);
}

#[test]
fn a_mistake_has_its_line_and_word_and_quotes_nothing() {
    for (line, word, mistake) in [
        ("secret", 1, NoUser),
        ("user", 1, NoUser),
        ("user a\t>secret", 1, NoUser),
        ("user first", 2, DuplicateUser),
        ("user a >my secret", 4, Syntax),
        ("user a %X~secret", 3, Syntax),
        ("user a %~secret", 3, Syntax),
        ("user a (+get >secret)", 4, Syntax),
        ("user a +secret", 3, UnknownName),
        ("user a -@secret", 3, UnknownName),
        ("user a +config|secret", 3, UnknownName),
        ("user a -get|secret", 3, UnknownName),
        ("user a db=secret", 3, AclMistake::BadDatabases),
        ("user a #secret", 3, BadHash),
        ("user a >b <secret", 4, NoSuchPassword),
        ("user a ~* ~secret", 4, KeysAfterAll),
        ("user a &* &secret", 4, ChannelsAfterAll),
        ("user a on (+get ~secret", 4, OpenSelector),
    ] {
        let error = parse_users(&format!("user first\n\n{line}")).unwrap_err();
        assert_eq!(
            (error.line, error.word, error.mistake),
            (3, word, mistake),
            "{line}"
        );
        assert!(!error.to_string().contains("secret"));
    }
}

#[test]
fn commands_of_modules_are_allowed_by_name_or_by_their_category() {
    let categories = ["write", "bloom"].map(|it| find_category(it).unwrap());
    for (rules, expected) in [
        ("+VADD", [true, false]),
        ("+@bloom +@search", [false, true]),
        ("+@all -bf.add", [true, false]),
        ("+@all -@write +bf.add", [false, true]),
    ] {
        let allows = |name| user(rules).root.allows_unknown(name, &categories);
        assert_eq!(["vadd", "bf.add"].map(allows), expected, "{rules}");
    }
}

#[test]
fn a_file_is_limited() {
    let many: Vec<String> = (0..=MAX_USERS).map(|it| format!("user u{it}")).collect();
    let long = format!("user a{}", " on".repeat(MAX_USER_WORDS));
    for text in [many.join("\n"), long, "#".repeat(MAX_ACL_FILE + 1)] {
        assert_eq!(parse_users(&text).unwrap_err().mistake, TooLarge);
    }
}

#[rustfmt::skip]
const WORDS: &[&str] = &[
    "on", "off", ">a", ">b", "<a", "nopass", "resetpass", "reset", "~a", "~", "~é)", "%R~a", "%W~a",
    "%R~*", "%W~*", "~*", "resetkeys", "&a", "&*", "resetchannels", "+@all", "-@all", "+@read",
    "-@read", "+get", "-get", "+get|a", "+config", "-config|get", "clearselectors", "(+get)",
    "(~a +set)", "(", ")", "(&a", "-set)", "alldbs", "resetdbs", "db=1", "db=99,0", "+vadd", "-bf.add",
];

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 4000,
        rng_seed: RngSeed::Fixed(1),
        ..ProptestConfig::default()
    })]

    #[test]
    fn a_user_is_read_as_it_was_written(words in prop::collection::vec(
        prop_oneof![
            30 => select(WORDS).prop_map(str::to_owned),
            1 => prop::collection::vec(any::<char>(), 0..4).prop_map(String::from_iter),
        ],
        0..10,
    )) {
        for user in parse_users(&format!("user u {}", words.join(" "))).unwrap_or_default() {
            prop_assert_eq!(parse_users(&user.to_string()), Ok(vec![user]));
        }
    }
}
