use bytes::{Bytes, BytesMut};
use proptest::prelude::*;

use super::*;
use crate::limits::{Limits, MAX_REPLY};

fn parse_all(chunks: &[&[u8]], limits: &Limits) -> Result<Vec<Request>, ProtocolError> {
    let mut parser = RequestParser::default();
    let mut buffer = BytesMut::new();
    let mut found = Vec::new();
    for chunk in chunks {
        buffer.extend_from_slice(chunk);
        while let Some(request) = parser.parse(&mut buffer, limits)? {
            found.push(request);
        }
    }
    Ok(found)
}

fn words(request: &Request) -> Vec<Vec<u8>> {
    request.args_from(0).map(<[u8]>::to_vec).collect()
}

const STREAM: &[u8] =
    b"*3\r\n$3\r\nSET\r\n$3\r\nfoo\r\n$0\r\n\r\nPING  hi\r\n*0\r\n\r\n*1\r\n$4\r\nPING\r\n";

#[test]
fn requests_are_found_however_the_stream_is_cut() {
    let whole = parse_all(&[STREAM], &Limits::REQUEST).unwrap();
    assert_eq!(whole.len(), 3);
    assert_eq!(words(&whole[0]), [b"SET".to_vec(), b"foo".to_vec(), vec![]]);
    assert_eq!(words(&whole[1]), [b"PING".to_vec(), b"hi".to_vec()]);
    assert_eq!(whole[1].raw().as_ref(), b"*2\r\n$4\r\nPING\r\n$2\r\nhi\r\n");
    for cut in 0..STREAM.len() {
        let (first, second) = STREAM.split_at(cut);
        assert_eq!(
            parse_all(&[first, second], &Limits::REQUEST).unwrap(),
            whole,
            "cut at {cut}"
        );
    }
    let single: Vec<&[u8]> = STREAM.chunks(1).collect();
    assert_eq!(parse_all(&single, &Limits::REQUEST).unwrap(), whole);
}

#[test]
fn an_invalid_request_gets_its_protocol_error() {
    let table: &[(&[u8], ProtocolError)] = &[
        (b"*x\r\n", ProtocolError::ArrayLength),
        (b"*1048577\r\n", ProtocolError::ArrayLength),
        (b"*99999999999999999999\r\n", ProtocolError::ArrayLength),
        (b"*1\r\n+PING\r\n", ProtocolError::ExpectedBulk('+')),
        (b"*1\r\n$-1\r\n", ProtocolError::BulkLength),
        (b"*1\r\n$9999999999\r\n", ProtocolError::BulkLength),
        (b"*1\r\n$ 4\r\nPING\r\n", ProtocolError::BulkLength),
        (b"*1\r\n$4\r\nPINGxx", ProtocolError::MissingEnd),
        (b"*1\r\r", ProtocolError::MissingEnd),
        (
            b"*11111111111111111111111111111111111111",
            ProtocolError::LengthLine,
        ),
    ];
    for (bytes, expected) in table {
        assert_eq!(
            parse_all(&[bytes], &Limits::REQUEST),
            Err(expected.clone()),
            "{bytes:?}"
        );
    }
    let endless = vec![b'x'; crate::limits::MAX_LINE];
    assert_eq!(
        parse_all(&[&endless], &Limits::REQUEST),
        Err(ProtocolError::LineTooLong)
    );
}

#[test]
fn a_request_above_the_limit_is_skipped_and_the_next_one_is_read() {
    let limits = Limits {
        max_bytes: 64,
        max_args: 4,
    };
    let value = "0123456789".repeat(7);
    for words in [
        vec!["SET", "k", &value],
        vec![&value[..40], &value[..30], "end"],
    ] {
        let large = Request::from_args(&words);
        let stream = [large.raw(), &b"*1\r\n$4\r\nPING\r\n"[..]].concat();
        for piece in 1..stream.len() {
            let (mut parser, mut buffer) = (RequestParser::default(), BytesMut::new());
            let mut found = Vec::new();
            for bytes in stream.chunks(piece) {
                buffer.extend_from_slice(bytes);
                loop {
                    match parser.parse(&mut buffer, &limits) {
                        Ok(None) => break,
                        Ok(Some(request)) => found.push(Ok(request)),
                        Err(error) => found.push(Err(error)),
                    }
                }
                assert!(buffer.len() <= 64, "{} bytes are kept", buffer.len());
            }
            let expected = [
                Err(ProtocolError::TooLarge(64)),
                Ok(Request::from_args(&["PING"])),
            ];
            assert_eq!(found, expected, "in pieces of {piece}");
        }
    }
    assert_eq!(
        parse_all(&[b"*5\r\n"], &limits),
        Err(ProtocolError::ArrayLength)
    );
}

#[test]
fn words_of_a_line_may_be_quoted() {
    for (line, expected) in [
        (r#"SET a "b""#, Some(vec!["SET", "a", "b"])),
        (
            r#"SET a "b c\n\x41\"" "#,
            Some(vec!["SET", "a", "b c\nA\""]),
        ),
        (
            r"SET 'a b' 'it\'s' ''",
            Some(vec!["SET", "a b", "it's", ""]),
        ),
        (r#"SET a"b c" d"#, Some(vec!["SET", "ab c", "d"])),
        (r#"SET a "b"#, None),
        (r#"SET "a"b c"#, None),
    ] {
        let found = parse_all(&[line.as_bytes(), b"\r\n"], &Limits::REQUEST);
        let found = found.map(|requests| requests[0].clone());
        let expected = expected.map(|words| Request::from_args(&words));
        assert_eq!(found, expected.ok_or(ProtocolError::Quotes), "{line}");
    }
}

fn replies(chunks: &[&[u8]]) -> Result<Vec<Bytes>, ProtocolError> {
    let mut parser = ReplyParser::default();
    let mut buffer = BytesMut::new();
    let mut found = Vec::new();
    for chunk in chunks {
        buffer.extend_from_slice(chunk);
        while let Some(reply) = parser.parse(&mut buffer, MAX_REPLY)? {
            found.push(reply);
        }
    }
    Ok(found)
}

#[test]
fn replies_are_found_however_the_stream_is_cut() {
    let stream: &[u8] = b"+OK\r\n:-5\r\n$-1\r\n$2\r\n\r\n\r\n*-1\r\n*0\r\n\
        *2\r\n*2\r\n$1\r\na\r\n:1\r\n*0\r\n-ERR no\r\n";
    let expected: Vec<&[u8]> = vec![
        b"+OK\r\n",
        b":-5\r\n",
        b"$-1\r\n",
        b"$2\r\n\r\n\r\n",
        b"*-1\r\n",
        b"*0\r\n",
        b"*2\r\n*2\r\n$1\r\na\r\n:1\r\n*0\r\n",
        b"-ERR no\r\n",
    ];
    for cut in 0..stream.len() {
        let (first, second) = stream.split_at(cut);
        assert_eq!(replies(&[first, second]).unwrap(), expected, "cut at {cut}");
    }
    let single: Vec<&[u8]> = stream.chunks(1).collect();
    assert_eq!(replies(&single).unwrap(), expected);
}

#[test]
fn invalid_replies_are_refused() {
    for bytes in [
        &b"hello\r\n"[..],
        b"%-2\r\n",
        b">1\r\n",
        b"$-2\r\n",
        b"*-2\r\n",
        b":x\r\n",
        b"$1\r\nabc\r\n",
        b"+a\rb\r\n",
        b"*9223372036854775807\r\n*9223372036854775807\r\n*9223372036854775807\r\n",
    ] {
        assert!(replies(&[bytes]).is_err(), "{bytes:?}");
    }
}

#[test]
fn no_shape_of_a_reply_is_too_much() {
    assert_eq!(replies(&[b"*1048577\r\n"]), Ok(vec![]));
    for reply in [
        [&b"*1048577\r\n"[..], &b":1\r\n".repeat(1_048_577)].concat(),
        [b"*1\r\n".repeat(10_000), b":1\r\n".to_vec()].concat(),
        [&b"+"[..], &b"x".repeat(100_000), b"\r\n"].concat(),
        format!("*2\r\n:{}\r\n:1\r\n", u64::MAX).into_bytes(),
    ] {
        let halves = reply.split_at(reply.len() / 2);
        let found = replies(&[halves.0, halves.1, b"+OK\r\n"]).unwrap();
        assert!(found == [&reply[..], b"+OK\r\n"], "{:?}", &reply[..9]);
        let pieces: Vec<&[u8]> = reply::pieces(&found[0]).collect();
        assert!(pieces.concat() == reply);
    }
}

#[test]
fn a_reply_that_is_too_large_is_skipped_without_being_kept() {
    const MAX: usize = 20;
    let large: &[&[u8]] = &[
        b"$14\r\n0123456789abcd\r\n",
        b"+0123456789abcdefghijk\r\n",
        b"*2\r\n$3\r\nabc\r\n*2\r\n:1\r\n:2\r\n",
        b"*2\r\n:1\r\n$30\r\n0123456789\r\n0123456789\r\n012345\r\n",
    ];
    for reply in large {
        let stream = [&b"$11\r\n0123456789a\r\n"[..], reply, b"+OK\r\n"].concat();
        for piece in 1..stream.len() {
            let mut parser = ReplyParser::default();
            let mut buffer = BytesMut::new();
            let mut found = Vec::new();
            for bytes in stream.chunks(piece) {
                buffer.extend_from_slice(bytes);
                while let Some(reply) = parser.parse(&mut buffer, MAX).unwrap() {
                    found.push(reply);
                }
                assert!(buffer.len() <= MAX, "{} bytes are kept", buffer.len());
            }
            let expected = [&stream[..18], reply::TOO_LARGE, b"+OK\r\n"];
            assert_eq!(found, expected, "in pieces of {piece}");
        }
    }
}

#[test]
fn a_reply_can_be_looked_into() {
    let reply = Bytes::from_static(b"*3\r\n$1\r\na\r\n*1\r\n:1\r\n$-1\r\n");
    let elements = reply::elements(&reply).unwrap();
    assert_eq!(elements, [&b"$1\r\na\r\n"[..], b"*1\r\n:1\r\n", b"$-1\r\n"]);
    assert_eq!(reply::integer(b":-12\r\n"), Some(-12));
    assert_eq!(reply::integer(b"+OK\r\n"), None);
    assert_eq!(reply::elements(&Bytes::from_static(b"*-1\r\n")), None);
}

#[test]
fn an_error_text_cannot_forge_a_second_reply() {
    assert_eq!(
        write::error_reply("ERR a\r\n+OK").as_ref(),
        b"-ERR a  +OK\r\n"
    );
}

proptest! {
    #[test]
    fn a_written_request_is_read_again(args in prop::collection::vec(
        prop::collection::vec(any::<u8>(), 0..40), 1..12), cut in any::<prop::sample::Index>())
    {
        let request = Request::from_args(&args);
        let bytes = request.raw().clone();
        let (first, second) = bytes.split_at(cut.index(bytes.len()));
        let found = parse_all(&[first, second], &Limits::REQUEST).unwrap();
        prop_assert_eq!(&found[..], &[request][..]);
        prop_assert_eq!(words(&found[0]), args);
    }

    #[test]
    fn no_bytes_make_a_parser_fail_to_return(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        let _ = parse_all(&[&bytes], &Limits::REQUEST);
        let _ = replies(&[&bytes]);
    }

    #[test]
    fn bytes_that_look_like_resp_make_no_parser_fail(
        bytes in prop::collection::vec(prop::sample::select(b"*$:+-\r\n0123456789a".to_vec()), 0..80))
    {
        let _ = parse_all(&[&bytes], &Limits::REQUEST);
        let _ = replies(&[&bytes]);
    }
}
