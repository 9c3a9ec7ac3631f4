//! Implements just enough HTTP/2 to call etcd's `Put`. A full gRPC client would take CPU time away
//! from the servers.

use std::io;

use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpStream;

const DATA: u8 = 0;
const HEADERS: u8 = 1;
const RST_STREAM: u8 = 3;
const SETTINGS: u8 = 4;
const GOAWAY: u8 = 7;
const WINDOW_UPDATE: u8 = 8;

const ACK: u8 = 1;
const END_STREAM: u8 = 1;
const END_HEADERS: u8 = 4;

/// The headers of the first call, in HPACK: method, scheme, path, authority and content type. The
/// server adds the last three to its dynamic table, so later calls send only their indexes.
const FIRST_HEADERS: &[u8] =
    b"\x83\x86\x44\x14/etcdserverpb.KV/Put\x41\x04etcd\x5f\x10application/grpc";
const LATER_HEADERS: &[u8] = b"\x83\x86\xc0\xbf\xbe";

/// The etcd `Put` call that one connection sends repeatedly.
pub struct Put {
    message: Vec<u8>,
    stream_id: u32,
}

impl Put {
    pub fn new(key: &str, value: &str) -> Self {
        let mut fields = Vec::new();
        for (tag, text) in [(0x0a, key), (0x12, value)] {
            assert!(text.len() < 128, "the length needs a second byte");
            fields.extend([tag, u8::try_from(text.len()).unwrap()]);
            fields.extend(text.as_bytes());
        }
        let message = [&[0][..], &length_of(&fields), &fields].concat();
        Self {
            message,
            stream_id: 1,
        }
    }

    pub async fn call(&mut self, stream: &mut BufReader<TcpStream>) -> io::Result<()> {
        let (mut bytes, mut headers) = (Vec::new(), LATER_HEADERS);
        if self.stream_id == 1 {
            headers = FIRST_HEADERS;
            bytes.extend(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n");
            bytes.extend(frame(SETTINGS, 0, 0, &[]));
            // Open a flow-control window that is large enough for all replies of one measurement,
            // so that it never needs an update.
            bytes.extend(frame(WINDOW_UPDATE, 0, 0, &(1_u32 << 30).to_be_bytes()));
        }
        bytes.extend(frame(HEADERS, END_HEADERS, self.stream_id, headers));
        bytes.extend(frame(DATA, END_STREAM, self.stream_id, &self.message));
        self.stream_id += 2;
        stream.write_all(&bytes).await?;

        // Track whether the reply has a message, because a failed call ends without one.
        let (mut head, mut has_message) = ([0; 9], false);
        loop {
            stream.read_exact(&mut head).await?;
            let [high, middle, low, kind, flags, ..] = head;
            bytes.resize(u32::from_be_bytes([0, high, middle, low]) as usize, 0);
            stream.read_exact(&mut bytes).await?;
            match (kind, flags & !END_HEADERS) {
                (DATA, _) => has_message = true,
                (SETTINGS, 0) => stream.write_all(&frame(SETTINGS, ACK, 0, &[])).await?,
                (HEADERS, END_STREAM) if has_message => return Ok(()),
                (HEADERS, END_STREAM) | (RST_STREAM | GOAWAY, _) => {
                    return Err(io::Error::other("etcd has refused a Put"));
                }
                _ => {}
            }
        }
    }
}

fn length_of(bytes: &[u8]) -> [u8; 4] {
    u32::try_from(bytes.len()).unwrap().to_be_bytes()
}

fn frame(kind: u8, flags: u8, stream_id: u32, payload: &[u8]) -> Vec<u8> {
    [
        &length_of(payload)[1..],
        &[kind, flags],
        &stream_id.to_be_bytes(),
        payload,
    ]
    .concat()
}
