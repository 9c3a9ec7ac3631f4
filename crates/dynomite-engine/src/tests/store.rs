//! Simulates a store. It implements just enough of Redis to show what the engine has sent.

use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};
use dynomite_protocol::limits::Limits;
use dynomite_protocol::resp::{Request, RequestParser, write};

use crate::store::{ECHO_PREFIX, FENCE_PREFIX};

/// The data of one store, and all requests that it has received.
#[derive(Debug, Default)]
pub(super) struct Store {
    pub(super) data: BTreeMap<Vec<u8>, Vec<u8>>,
    /// Requests in the order of execution, with their arguments joined by spaces.
    pub(super) log: Vec<String>,
    /// When set, every request gets this reply.
    pub(super) refuses_with: Option<&'static str>,
    /// When set, every request gets these bytes for an answer.
    pub(super) answers_with: Option<Bytes>,
    /// Whether the store reverses the order of elements in its replies. This imitates two real
    /// stores that order the same set differently.
    pub(super) reversed: bool,
    /// Whether the store has every script cached. Otherwise it has no script.
    pub(super) knows_scripts: bool,
}

/// One connection to a store.
#[derive(Debug, Default)]
pub(super) struct StoreSession {
    parser: RequestParser,
    inbox: BytesMut,
}

impl StoreSession {
    /// Executes the requests that have fully arrived, and returns the replies.
    pub(super) fn receive(&mut self, store: &mut Store, bytes: &[u8]) -> Vec<Bytes> {
        self.inbox.extend_from_slice(bytes);
        let mut replies = Vec::new();
        while let Some(request) = self
            .parser
            .parse(&mut self.inbox, &Limits::REQUEST)
            .expect("the engine sends RESP")
        {
            replies.push(store.execute(&request));
        }
        replies
    }
}

fn nil() -> Bytes {
    Bytes::from_static(b"$-1\r\n")
}

impl Store {
    fn execute(&mut self, request: &Request) -> Bytes {
        let words: Vec<_> = request.args_from(0).map(String::from_utf8_lossy).collect();
        if words[0].starts_with(FENCE_PREFIX) {
            return write::error_reply(&format!("ERR unknown command '{}'", words[0]));
        }
        if request.arg(1).starts_with(ECHO_PREFIX.as_bytes()) {
            return write::bulk_reply(request.arg(1));
        }
        self.log.push(words.join(" "));
        if let Some(text) = self.refuses_with {
            return write::error_reply(text);
        }
        if let Some(answer) = &self.answers_with {
            return answer.clone();
        }
        let key = request.arg(1).to_vec();
        let name = request.arg(0).to_ascii_lowercase();
        match name.as_slice() {
            b"config" | b"command" => write::error_reply("ERR Unknown subcommand"),
            b"info" if key == b"server" => write::bulk_reply(b"run_id:1\r\n"),
            b"ping" => write::status_reply("PONG"),
            b"get" => self
                .data
                .get(&key)
                .map_or_else(nil, |value| write::bulk_reply(value)),
            b"set" => {
                self.data.insert(key, request.arg(2).to_vec());
                write::OK
            }
            b"incr" => {
                let old = self.data.get(&key).map_or(Some(0), |value| {
                    std::str::from_utf8(value).ok()?.parse::<i64>().ok()
                });
                let Some(old) = old else {
                    return write::error_reply("ERR value is not an integer or out of range");
                };
                self.data.insert(key, (old + 1).to_string().into_bytes());
                write::integer_reply(old + 1)
            }
            b"append" => {
                let value = self.data.entry(key).or_default();
                value.extend_from_slice(request.arg(2));
                write::integer_reply(i64::try_from(value.len()).unwrap())
            }
            b"mset" => {
                for at in (1..request.len()).step_by(2) {
                    self.data
                        .insert(request.arg(at).to_vec(), request.arg(at + 1).to_vec());
                }
                write::OK
            }
            b"mget" => {
                let mut out = BytesMut::new();
                write::array(&mut out, request.len() - 1);
                for key in request.args_from(1) {
                    let value = self.data.get(key);
                    out.extend_from_slice(
                        &value.map_or_else(nil, |value| write::bulk_reply(value)),
                    );
                }
                out.freeze()
            }
            b"del" | b"exists" | b"unlink" => {
                let mut count = 0;
                for key in request.args_from(1) {
                    count += i64::from(self.data.contains_key(key));
                    if name != b"exists" {
                        self.data.remove(key);
                    }
                }
                write::integer_reply(count)
            }
            b"smembers" => {
                let mut members: Vec<u8> = self.data.get(&key).cloned().unwrap_or_default();
                if self.reversed {
                    members.reverse();
                }
                let mut out = BytesMut::new();
                write::array(&mut out, members.len());
                for member in members {
                    write::bulk(&mut out, &[member]);
                }
                out.freeze()
            }
            b"pexpireat" => write::integer_reply(i64::from(self.data.contains_key(&key))),
            b"keys" => {
                let mut out = BytesMut::new();
                write::array(&mut out, self.data.len());
                for key in self.data.keys() {
                    write::bulk(&mut out, key);
                }
                out.freeze()
            }
            b"dbsize" => write::integer_reply(i64::try_from(self.data.len()).unwrap()),
            b"randomkey" => {
                let first = self.data.keys().next();
                first.map_or_else(nil, |key| write::bulk_reply(key))
            }
            b"scan" => self.page(request.number(1).unwrap()),
            b"hscan" => self.page(request.number(2).unwrap()),
            b"script" => write::OK,
            // A simulated script is just a command name. That command is run on the script's first
            // key.
            b"eval" => {
                let name = request.arg(1).rsplit(|&byte| byte == b' ').next().unwrap();
                self.execute(&Request::from_args(&[name, request.arg(3)]))
            }
            b"evalsha" if self.knows_scripts => {
                self.execute(&Request::from_args(&[&b"INCR"[..], request.arg(3)]))
            }
            b"evalsha" => write::error_reply("NOSCRIPT no"),
            _ => write::error_reply("ERR unknown command"),
        }
    }

    /// A `SCAN` page with one key. The cursor is the index of that key.
    fn page(&self, cursor: i64) -> Bytes {
        let place = usize::try_from(cursor).unwrap();
        let is_last = place + 1 >= self.data.len();
        let next = if is_last { 0 } else { place + 1 };
        let mut out = BytesMut::new();
        write::array(&mut out, 2);
        write::bulk(&mut out, next.to_string().as_bytes());
        let page: Vec<_> = self.data.keys().skip(place).take(1).collect();
        write::array(&mut out, page.len());
        for key in page {
            write::bulk(&mut out, key);
        }
        out.freeze()
    }
}
