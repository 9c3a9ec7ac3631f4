use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::{Bytes, BytesMut};
use proptest::prelude::*;
use proptest::sample::select;

use super::reply::{ReplyParser, items};
use super::*;

const MAX_VALUE: usize = 16;

fn parse(stream: &[u8], piece: usize) -> Vec<Request> {
    let (mut parser, mut buffer) = (RequestParser::default(), BytesMut::new());
    let mut found = Vec::new();
    for chunk in stream.chunks(piece) {
        buffer.extend_from_slice(chunk);
        while let Some(request) = parser.parse(&mut buffer, MAX_VALUE) {
            let is_last = matches!(request.command, Command::Close(_));
            found.push(request);
            if is_last {
                return found;
            }
        }
        assert!(buffer.len() < MAX_COMMAND_LINE);
    }
    found
}

/// The bytes that the engine sends to a store for a command.
fn for_store(command: &Command) -> Option<Vec<u8>> {
    match command {
        Command::Get(line) | Command::Gets(line) | Command::Stats(line) => Some(line.to_vec()),
        Command::Change(change) => Some([&change.line[..], &change.data].concat()),
        Command::Inspect(inspection) => Some(inspection.line.to_vec()),
        _ => None,
    }
}

#[test]
fn a_store_gets_the_plainest_spelling() {
    for (sent, plain, noreply) in [
        ("  get  a   b \n", "get a b\r\n", false),
        ("touch a 2147483648\r\n", "touch a 2147483647\r\n", false),
        (
            "set a 0 99999999999999999999 0 noreply\r\n\r\n",
            "set a 0 2147483647 0\r\n\r\n",
            true,
        ),
        ("mg a v f k q s\r\n", "get a\r\n", false),
        ("mg YQ== b v c q O1\r\n", "mg a v c k\r\n", false),
        ("md YSBi b T30 I q\r\n", "md \x01=YSBi k\r\n", false),
        (
            "ms a 02 c F07 T-9999999999 MS q\nxy\r\n",
            "ms a 2 c F7 T-1 MS k\r\nxy\r\n",
            false,
        ),
        ("get noreply\r\n", "get noreply\r\n", false),
        ("delete noreply\r\n", "delete noreply 0\r\n", false),
        ("delete a 0 noreply\r\n", "delete a 0\r\n", true),
        (
            "cas a 007 -1 +2 9 noreply\nxy\r\n",
            "cas a 7 -1 2 9\r\nxy\r\n",
            true,
        ),
    ] {
        let request = &parse(sent.as_bytes(), 1)[0];
        assert_eq!(for_store(&request.command).unwrap(), plain.as_bytes());
        assert_eq!(request.noreply, noreply, "{sent}");
    }
}

#[test]
fn the_value_of_a_refused_line_is_never_a_command() {
    let long_key = format!("set {} 0 0 9", "k".repeat(MAX_KEY + 1));
    for line in [
        &long_key,
        "set a\0b 0 0 9",
        "set a x 0 9",
        "set a 4294967296 0 9",
        "cas a 0 0 9",
        "set a 0 99999999999x 9",
        "ms a 9 E1",
        "ms a 9 b",
        "ms a 9 MI",
        "ms a 9 T1 T1",
        "ms a 9 qq",
        "ms a 9 F4294967296",
    ] {
        let found = parse(format!("{line}\r\nflush_all\r\nversion\r\n").as_bytes(), 3);
        let found: Vec<_> = found.into_iter().map(|it| it.command).collect();
        assert!(
            matches!(
                found[..],
                [Command::Answer(_) | Command::Refusal(_), Command::Version]
            ),
            "{line}: {found:?}"
        );
    }
}

#[test]
fn each_limit_has_its_error_and_takes_no_memory() {
    let huge = "x".repeat(3 * MAX_COMMAND_LINE);
    let first = |text: String| parse(text.as_bytes(), 4096).remove(0).command;
    let store = |name| first(format!("{name} a 0 0 {}\r\n{huge}\r\n", huge.len()));
    assert_eq!(store("set"), Command::OversizedSet("a".into()));
    assert_eq!(store("add"), Command::Answer(TOO_LARGE));
    assert!(matches!(first(format!("get {huge}")), Command::Close(_)));
    let meta_set = |mode| first(format!("ms a {} {mode}\r\n{huge}\r\n", huge.len()));
    assert_eq!(meta_set("MS"), Command::OversizedSet("a".into()));
    assert_eq!(meta_set("ME"), Command::Answer(TOO_LARGE));
    for (start, piece, most) in [
        ("mg ", "k", MAX_KEY),
        ("mg a O", "x", MAX_OPAQUE),
        ("mg a", " v", 1),
    ] {
        let meta_get = |count| first(format!("{start}{}\r\n", piece.repeat(count)));
        assert!(matches!(meta_get(most), Command::Get(_)));
        assert!(matches!(meta_get(most + 1), Command::Refusal(_)));
    }
    let gat = |keys| first(format!("gat 0{}\r\n", " k".repeat(keys)));
    assert!(matches!(gat(MAX_TOUCHED_KEYS), Command::GetAndTouch(_)));
    assert!(
        matches!(gat(MAX_TOUCHED_KEYS + 1), Command::Answer(text) if text.contains(&MAX_TOUCHED_KEYS.to_string()))
    );
}

#[test]
fn a_reply_that_breaks_the_order_is_an_error() {
    for line in [
        "ERROR\r\n",
        "VALUE a 0 x\r\n",
        "SERVER_ERROR out of memory writing get response\r\n",
    ] {
        assert!(
            ReplyParser::default().parse(&mut line.into(), 100).is_err(),
            "{line}"
        );
    }
}

#[test]
fn a_meta_command_gets_its_own_flags_back_and_q_hides_no_failure() {
    let hit = "VALUE a 7 1\r\nx\r\nEND";
    for (sent, reply, answer) in [
        ("mg YQ== b v f k q s", hit, "VA 1 f7 kYQ== b s1\r\nx\r\n"),
        ("mg a", hit, "HD\r\n"),
        ("mg a f k O1", "END", "EN ka O1\r\n"),
        ("mg a v q", "END", ""),
        ("mg a v c N9", "VA 0 c5 ka W\r\n", "VA 0 c5 W\r\n\r\n"),
        ("md a q", "HD ka", ""),
        ("md a q", "NF ka", "NF\r\n"),
        ("ma a q", "CLIENT_ERROR no", "CLIENT_ERROR no\r\n"),
    ] {
        let form = parse(format!("{sent}\r\n").as_bytes(), 1)
            .remove(0)
            .form
            .unwrap();
        assert_eq!(
            form.answer(&format!("{reply}\r\n").into()).unwrap(),
            answer,
            "{sent}"
        );
    }
}

/// Generates streams of command lines that are often valid, and otherwise nearly valid.
fn streams() -> impl Strategy<Value = Vec<u8>> {
    let names: Vec<_> = "get gets gat set cas append delete incr touch stats ms"
        .split(' ')
        .collect();
    let word = prop_oneof![
        8 => select(&["0", "2", "02", "20", "-1", "", "noreply"][..]).prop_map(Vec::from),
        1 => prop::collection::vec(any::<u8>(), 0..4),
    ];
    let line = (
        select(names),
        prop::collection::vec(word, 0..6),
        select(&["\n", "\r\n", "\r\nxy\r\n"][..]),
    );
    let line = line.prop_map(|(name, words, end)| {
        [name.as_bytes(), b" ", &words.join(&b' '), end.as_bytes()].concat()
    });
    let meta = "(m[gdan] (a|YSBi)|ms (a|YSBi) 2)( [bcfkqtuvI]| [CDFJNORT](-1|02|4294967296)| M[SED]| .){0,4}\r\n(xy\r\n)?";
    let line = prop_oneof![line, meta.prop_map(String::into_bytes)];
    prop::collection::vec(line, 1..30).prop_map(|lines| lines.concat())
}

proptest! {
    #[test]
    fn requests_do_not_depend_on_how_the_stream_is_cut(stream in streams(), piece in 1..20_usize) {
        prop_assert_eq!(parse(&stream, piece), parse(&stream, usize::MAX));
    }

    #[test]
    fn a_store_gets_exactly_one_command_that_it_must_answer(stream in streams()) {
        for request in parse(&stream, usize::MAX) {
            if let Some(text) = for_store(&request.command) {
                let again: Vec<_> = parse(&text, usize::MAX).into_iter().map(|it| (it.command, it.noreply)).collect();
                prop_assert_eq!(again, [(request.command, false)]);
                let mut flags = words(reply::first_line(&text).unwrap()).skip(2);
                prop_assert!(request.form.is_none() || flags.all(|flag| flag[0] != b'q'));
            }
        }
    }

    #[test]
    fn any_bytes_in_base64_become_a_plain_key(key in prop::collection::vec(any::<u8>(), 1..=186)) {
        let sent = STANDARD.encode(&key);
        let command = parse(format!("md {sent} b\r\n").as_bytes(), usize::MAX).remove(0).command;
        let Command::Change(change) = command else { panic!("{command:?}") };
        prop_assert!(is_key(&change.key));
        let stored = if is_key(&key) { key } else { format!("\x01={sent}").into() };
        prop_assert_eq!(change.key, stored);
    }

    #[test]
    fn replies_are_found_whatever_their_values_hold(
        values in prop::collection::vec("(END\r\n|ERROR\r\n|x){0,4}", 0..5),
        piece in 1..20_usize,
        limit in 20..200_usize,
    ) {
        let hits: Vec<_> = values.iter().map(|it| format!("VALUE k 1 {}\r\n{it}\r\n", it.len())).collect();
        let mut replies = [hits.concat() + "END\r\n", "VA 1 t5\r\nx\r\n".into(), "STAT a 1\r\nEND\r\n".into()].map(Bytes::from);
        prop_assert_eq!(items(&replies[0]).count(), values.len());
        let (mut parser, mut buffer, mut found) = (ReplyParser::default(), BytesMut::new(), Vec::new());
        for chunk in replies.concat().chunks(piece) {
            buffer.extend_from_slice(chunk);
            found.extend(std::iter::from_fn(|| parser.parse(&mut buffer, limit).unwrap()));
        }
        if replies[0].len() > limit {
            replies[0] = reply::TOO_LARGE.into();
        }
        prop_assert_eq!(found, replies);
    }
}
