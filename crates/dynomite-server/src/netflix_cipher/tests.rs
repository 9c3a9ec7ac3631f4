use std::fmt::Write as _;
use std::sync::LazyLock;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::dnode::{self, Header, HeaderParser, Kind, RawHeader, Tag};
use proptest::prelude::*;
use proptest::sample::Index;
use proptest::test_runner::RngSeed;
use rsa::PrivateKey;
use rsa::pkcs1::{EncodeRsaPrivateKey as _, LineEnding};
use rsa::pkcs8::EncodePrivateKey as _;
use sha1::{Digest as _, Sha1};

use super::chunks::ChunkCipher;
use super::frames::MAX_PAYLOAD;
use super::shared_key::SharedKey;
use super::*;

/// The smallest allowed buffer size, so that even small payloads are encrypted in several chunks.
const MBUF_SIZE: usize = 512;
const FULL_CHUNK: usize = 448;
const RSA_BLOCK: usize = 128;
const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

static KEY: LazyLock<PrivateKey> =
    LazyLock::new(|| PrivateKey::new(&mut getrandom::SysRng, 1024).unwrap());

fn connecting() -> CipherLayer {
    CipherLayer::connecting(&KeyFile::holding(KEY.clone()), MBUF_SIZE).unwrap()
}

fn accepting() -> CipherLayer {
    CipherLayer::accepting(KeyFile::holding(KEY.clone()).into(), MBUF_SIZE)
}

/// The cipher with the key 00 01 02 ... 1f.
fn counting_cipher() -> ChunkCipher {
    let key = std::array::from_fn(|at| u8::try_from(at).unwrap());
    ChunkCipher::new(&key, MBUF_SIZE)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().fold(String::new(), |mut text, byte| {
        write!(text, "{byte:02x}").unwrap();
        text
    })
}

fn array(strings: &[Vec<u8>]) -> Vec<u8> {
    let mut out = format!("*{}\r\n", strings.len()).into_bytes();
    for string in strings {
        out.extend([format!("${}\r\n", string.len()).as_bytes(), string, b"\r\n"].concat());
    }
    out
}

fn message(kind: Kind, tag: Tag, payload: &[u8]) -> Bytes {
    let header = Header {
        id: 7,
        kind,
        encrypted: false,
        same_dc: true,
        tag,
    };
    let mut out = BytesMut::new();
    dnode::write_header(&mut out, &header, payload.len());
    out.extend_from_slice(payload);
    out.freeze()
}

fn first_header(bytes: &[u8]) -> RawHeader {
    let parsed = HeaderParser::default().parse_raw(&mut bytes.into());
    parsed.unwrap().unwrap()
}

fn pieces<'a>(bytes: &'a [u8], cuts: &[Index]) -> Vec<&'a [u8]> {
    let mut ends: Vec<usize> = cuts.iter().map(|cut| cut.index(bytes.len())).collect();
    ends.extend([0, bytes.len()]);
    ends.sort_unstable();
    ends.dedup();
    ends.windows(2).map(|it| &bytes[it[0]..it[1]]).collect()
}

/// Encrypts as Netflix's Dynomite does, with a separate AES chunk for each buffer. A buffer ends at
/// each offset in `ends`, and whenever it is full.
fn encrypt_unevenly(clear: &[u8], ends: &[usize]) -> BytesMut {
    let (mut out, mut start) = (BytesMut::new(), 0);
    for &end in ends.iter().chain([&clear.len()]) {
        counting_cipher().encrypt(&clear[start..end], &mut out);
        start = end;
    }
    out
}

/// Tests the encryption against OpenSSL. The expected values come from `openssl enc -aes-128-cbc -K
/// $key -iv $key`, run once for each chunk, with `key=000102030405060708090a0b0c0d0e0f`.
#[test]
fn payloads_are_encrypted_as_openssl_does() {
    let encrypted = |clear: &[u8]| encrypt_unevenly(clear, &[]);
    assert_eq!(hex(&encrypted(PING)), "42f667678f1446c8a5e85a475cc6aaf5");
    assert_eq!(
        hex(&encrypted(b"+thirteen-long\r\n")),
        "43c6513c688620aa97133e988e4f794b9bde40712474f01d24500e5a11e62a04"
    );
    let two_chunks = format!("$500\r\n{}\r\n", "x".repeat(500));
    assert_eq!(
        hex(&Sha1::digest(encrypted(two_chunks.as_bytes()))),
        "970652ff21cf6d21eff94f7894765f8460aa895b"
    );
}

#[test]
fn only_the_first_message_has_the_key_and_netflix_finds_the_key_first() {
    for (tag, after_key) in [(Tag::None, &b""[..]), (Tag::Offer, b"n")] {
        let mut layer = connecting();
        let first = layer.encrypt(message(Kind::Request, tag, PING)).unwrap();
        let header = first_header(&first);
        assert_eq!((header.encrypted, header.payload), (true, 16));
        let (block, rest) = header.data.split_at(RSA_BLOCK);
        assert_eq!(KEY.oaep_decrypt::<Sha1>(block).unwrap().len(), 32);
        assert_eq!(rest, after_key);
        let second = layer.encrypt(message(Kind::Request, Tag::None, PING));
        let second = second.unwrap();
        assert!(second.starts_with(b"   $2014$ 7 3 1 1 1 *1 d *16\r\n"));
    }
}

#[test]
fn each_connection_has_a_key_of_its_own() {
    let ping = || connecting().encrypt(message(Kind::Request, Tag::None, PING));
    let [one, other] = [ping().unwrap(), ping().unwrap()];
    assert_ne!(one.last_chunk::<16>(), other.last_chunk::<16>());
}

#[test]
fn a_payload_ends_with_its_resp_whatever_length_a_clear_header_announces() {
    let clear = b"$2014$ 0 15 0 1 1 *1 d *3\r\n$3\r\nabc\r\n";
    let encrypted = connecting().encrypt(Bytes::from_static(clear)).unwrap();
    assert_eq!(
        accepting().decrypt(encrypted.into()).unwrap(),
        b"   $2014$ 0 15 0 1 1 *1 d *9\r\n$3\r\nabc\r\n"[..]
    );
}

#[test]
fn clear_messages_are_still_accepted_and_a_clear_connection_needs_no_key() {
    let ping = message(Kind::Request, Tag::Offer, PING);
    let mut layer = CipherLayer::accepting(KeyFile::new("/missing").into(), MBUF_SIZE);
    for _ in 0..2 {
        assert_eq!(layer.decrypt(ping.clone().into()).unwrap(), ping);
        assert_eq!(layer.encrypt(ping.clone()).unwrap(), ping);
        assert_eq!(layer.sent(5), 5);
    }
    let answer = message(Kind::Response, Tag::None, b"+PONG\r\n");
    assert_eq!(connecting().decrypt(answer.clone().into()).unwrap(), answer);
}

#[test]
fn the_engine_sees_the_error_line_of_a_port_for_clients() {
    let line = BytesMut::from("-ERR unknown command\r\n");
    assert_eq!(connecting().decrypt(line.clone()).unwrap(), line);
}

#[test]
fn every_wrong_key_block_gets_the_same_error() {
    let public = KEY.as_public_key();
    for data in [
        b"d".to_vec(),
        vec![0; RSA_BLOCK],
        vec![0xff; RSA_BLOCK],
        public.oaep_encrypt::<Sha1>(&[1; 31]).unwrap(),
        public.oaep_encrypt::<Sha1>(&[1; 32]).unwrap()[1..].to_vec(),
    ] {
        let mut header = first_header(b"$2014$ 1 3 1 1 1 *1 d *16\r\n");
        header.data = data;
        let mut bytes = BytesMut::new();
        header.write(&mut bytes);
        assert_eq!(accepting().decrypt(bytes), Err(CipherError::PeerKey));
    }
}

#[test]
fn a_payload_above_the_limit_is_refused_before_it_arrives() {
    let header = format!("$2014$ 1 5 1 1 1 *1 d *{}\r\n", MAX_PAYLOAD + 1);
    assert_eq!(
        connecting().decrypt(header.as_str().into()),
        Err(CipherError::TooLarge(MAX_PAYLOAD))
    );
}

#[test]
fn a_key_file_may_have_either_format_and_other_text() {
    let pkcs1 = KEY.to_pkcs1_pem(LineEnding::LF).unwrap();
    let pkcs8 = KEY.to_pkcs8_pem(LineEnding::CRLF).unwrap();
    for pem in [&*pkcs1, &*pkcs8] {
        assert!(SharedKey::from_pem(&format!("our ring\n{pem}\n\n# end\n")).is_ok());
    }
    let damaged = pkcs1.replacen("MII", "AII", 1);
    let why = SharedKey::from_pem(&damaged).err().unwrap();
    assert!(why.contains("openssl genrsa"), "{why}");
}

#[test]
fn a_short_chunk_is_found_wherever_it_ends() {
    let text = |length| b"text".iter().copied().cycle().take(length).collect();
    let clear = array(&[text(3), text(0), text(FULL_CHUNK * 2), text(20)]);
    for end in 1..FULL_CHUNK {
        for kind in [Kind::Request, Kind::Response] {
            let found = counting_cipher().decrypt(kind, &encrypt_unevenly(&clear, &[end]));
            assert_eq!(found.as_deref(), Some(&clear[..]), "a chunk of {end} bytes");
        }
    }
}

#[test]
fn two_possible_ends_of_a_chunk_are_not_guessed() {
    // Make the end of the first AES chunk ambiguous: bytes 15 and 31 both look like one byte of
    // padding.
    let clear = array(&[[&[b'a'; 6][..], &[1], &[b'b'; 60]].concat()]);
    assert_eq!(clear[15], 1);
    let encrypted = encrypt_unevenly(&clear, &[31]);
    for kind in [Kind::Request, Kind::Response] {
        assert_eq!(counting_cipher().decrypt(kind, &encrypted), None);
    }
}

#[test]
fn a_moved_key_of_a_request_may_imitate_padding() {
    // The key begins at byte 31, so its first chunk has one byte of padding.
    let key = [&[b'k'; 31][..], &[1], &[b'k'; 20]].concat();
    let clear = array(&[vec![b'c'; 15], key.clone()]);
    assert!(clear[31..].starts_with(&key));
    let encrypted = encrypt_unevenly(&clear, &[31]);
    for kind in [Kind::Request, Kind::Forward] {
        let found = counting_cipher().decrypt(kind, &encrypted);
        assert_eq!(found.as_deref(), Some(&clear[..]));
    }
    assert_eq!(counting_cipher().decrypt(Kind::Response, &encrypted), None);
}

#[test]
fn a_moved_key_of_a_request_may_imitate_the_end_of_a_string() {
    // The key would also fit if its four bytes of padding belonged to it.
    let key = [&[b'k'; 48][..], b"\r\n+!"].concat();
    let clear = array(&[vec![b'c'; 12], key.clone()]);
    assert!(clear[28..].starts_with(&key));
    let found = counting_cipher().decrypt(Kind::Request, &encrypt_unevenly(&clear, &[28]));
    assert_eq!(found.as_deref(), Some(&clear[..]));
}

#[test]
fn a_key_that_imitates_padding_stays_in_a_chunk_that_begins_with_its_length() {
    // The key would also fit after its first 11 bytes, if it ended where the last string ends.
    let key = [&[11; 11][..], &[b'k'; 9]].concat();
    let clear = array(&[vec![b'c'; 12], key, vec![b'v'; 5]]);
    assert!(clear[23..].starts_with(b"$20\r\n"));
    let found = counting_cipher().decrypt(Kind::Request, &encrypt_unevenly(&clear, &[23]));
    assert_eq!(found.as_deref(), Some(&clear[..]));
}

/// Generates strings that could confuse the decryption. Some imitate AES padding, RESP or message
/// headers, and others end near the end of an encrypted chunk.
fn string() -> impl Strategy<Value = Vec<u8>> {
    let imitation = prop::sample::select(vec![
        &[1][..],
        &[16; 32],
        b"\r\n$",
        b"   $2014$ 1 3 1 1 1 *1 d *16\r\n",
    ]);
    prop_oneof![
        prop::collection::vec(imitation, 0..60).prop_map(|parts| parts.concat()),
        prop::collection::vec(any::<u8>(), 0..40),
        prop::collection::vec(any::<u8>(), FULL_CHUNK - 30..FULL_CHUNK),
    ]
}

/// Plaintext messages of every kind that the engine sends.
fn stream() -> impl Strategy<Value = Vec<u8>> {
    let kind = prop::sample::select(vec![
        Kind::Request,
        Kind::Forward,
        Kind::Response,
        Kind::Order,
        Kind::Numbers,
    ]);
    let tag = prop_oneof![
        Just(Tag::None),
        Just(Tag::Offer),
        Just(Tag::Where),
        any::<u64>().prop_map(Tag::Number),
        "[!-~]{1,128}".prop_map(|ring| Tag::Ring(ring.into())),
    ];
    let strings = prop::collection::vec(string(), 0..4);
    let one = (kind, tag, strings).prop_map(|(kind, tag, strings)| match kind {
        Kind::Numbers => message(kind, tag, b""),
        _ => message(kind, tag, &array(&strings)),
    });
    prop::collection::vec(one, 1..6).prop_map(|messages| messages.concat())
}

fn cuts() -> impl Strategy<Value = Vec<Index>> {
    prop::collection::vec(any::<Index>(), 0..200)
}

/// Sends the plaintext `clear` from one encryption layer to the other. Checks the counts of sent
/// bytes that the engine would get.
fn carry(from: &mut CipherLayer, to: &mut CipherLayer, clear: &[u8], cuts: &[Index]) -> Vec<u8> {
    let (mut wire, mut arrived, mut reported) = (Vec::new(), Vec::new(), 0);
    for piece in pieces(clear, cuts) {
        wire.extend(from.encrypt(Bytes::copy_from_slice(piece)).unwrap());
    }
    assert!(first_header(&wire).encrypted);
    for piece in pieces(&wire, cuts) {
        assert!(reported < clear.len(), "no backlog, but bytes are unsent");
        reported += from.sent(piece.len());
        arrived.extend(to.decrypt(piece.into()).unwrap());
    }
    assert_eq!(reported, clear.len());
    arrived
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 96,
        rng_seed: RngSeed::Fixed(2014),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn messages_and_tags_arrive_in_both_directions_however_the_bytes_are_split(
        requests in stream(), answers in stream(), cuts in cuts())
    {
        let (mut near, mut far) = (connecting(), accepting());
        prop_assert_eq!(carry(&mut near, &mut far, &requests, &cuts), requests);
        prop_assert_eq!(carry(&mut far, &mut near, &answers, &cuts), answers);
    }

    /// Tests payloads whose encrypted chunks end early. Netflix's Dynomite ends a chunk early to
    /// avoid splitting a RESP length line or a key between two buffers.
    #[test]
    fn short_chunks_between_any_strings_are_decrypted(
        strings in prop::collection::vec((prop::collection::vec(any::<u8>(), 1..600), 0..3), 1..8))
    {
        let clear = array(&strings.iter().map(|it| it.0.clone()).collect::<Vec<_>>());
        let (mut ends, mut at) = (Vec::new(), "*1\r\n".len());
        for (string, place) in &strings {
            let line = format!("${}\r\n", string.len()).len();
            ends.extend([None, Some(at), Some(at + line)][usize::try_from(*place).unwrap()]);
            at += line + string.len() + 2;
        }
        let found = counting_cipher().decrypt(Kind::Request, &encrypt_unevenly(&clear, &ends));
        prop_assert_eq!(found.as_deref(), Some(&clear[..]));
    }

    /// Tests that a corrupted payload is either rejected or decrypted to exactly one RESP message.
    /// Corruption inside a string may go unnoticed. But the engine must never get broken RESP, in
    /// which a later message would become part of a value.
    #[test]
    fn a_damaged_payload_is_refused_or_is_one_message(
        strings in prop::collection::vec(string(), 0..4), at: Index, bits in 1..=255_u8, cut: bool)
    {
        let mut encrypted = encrypt_unevenly(&array(&strings), &[]);
        let at = at.index(encrypted.len());
        encrypted[at] ^= bits;
        if cut {
            encrypted.truncate(at / 16 * 16);
        }
        for kind in [Kind::Request, Kind::Response] {
            if let Some(clear) = counting_cipher().decrypt(kind, &encrypted) {
                let found = dynomite_protocol::resp::reply::elements(&clear);
                prop_assert_eq!(found.map(|it| it.len()), Some(strings.len()));
            }
        }
    }

    #[test]
    fn a_damaged_stream_ends_in_an_error_or_in_clear_messages(
        clear in stream(), damage in prop::collection::vec(any::<(Index, u8)>(), 1..4), cuts in cuts())
    {
        let (mut near, mut far) = (connecting(), accepting());
        carry(&mut near, &mut far, &message(Kind::Request, Tag::Offer, PING), &[]);
        let mut wire = near.encrypt(clear.into()).unwrap().to_vec();
        for (at, byte) in damage {
            *at.get_mut(&mut wire) = byte;
        }
        let mut arrived = frames::Frames::default();
        for bytes in pieces(&wire, &cuts).into_iter().map_while(|it| far.decrypt(it.into()).ok()) {
            arrived.push(&bytes);
            while let Some(header) = arrived.header().unwrap() {
                prop_assert!(!header.encrypted && arrived.payload(&header).unwrap().is_some());
            }
        }
    }
}
