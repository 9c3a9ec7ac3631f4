//! A Redis client, for nodes and for stores.

use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;

use crate::rig::PATIENCE;

/// A reply in RESP 2. A status and a bulk string are both text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Reply {
    Nil,
    Text(String),
    Number(i64),
    List(Vec<Reply>),
    Error(String),
}

impl Reply {
    pub fn of(text: &str) -> Self {
        Self::Text(text.to_owned())
    }

    /// The text of a string or a number; empty for nil.
    #[track_caller]
    pub fn text(&self) -> String {
        match self {
            Self::Nil => String::new(),
            Self::Text(text) => text.clone(),
            Self::Number(number) => number.to_string(),
            other => panic!("not a string: {other:?}"),
        }
    }

    #[track_caller]
    pub fn list(&self) -> &[Self] {
        match self {
            Self::List(list) => list,
            other => panic!("not a list: {other:?}"),
        }
    }

    #[track_caller]
    pub fn texts(&self) -> Vec<String> {
        self.list().iter().map(Self::text).collect()
    }
}

trait Stream: Read + Write + Send {}

impl<T: Read + Write + Send> Stream for T {}

pub struct Connection(BufReader<Box<dyn Stream>>);

impl Connection {
    pub fn to_node(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        stream.set_write_timeout(Some(PATIENCE))?;
        Ok(Self(BufReader::new(Box::new(stream))))
    }

    pub fn to_store(socket: &Path) -> io::Result<Self> {
        let stream = UnixStream::connect(socket)?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(Self(BufReader::new(Box::new(stream))))
    }

    #[track_caller]
    pub fn ask(&mut self, words: &[&str]) -> Reply {
        self.pipeline(&[words]).unwrap().remove(0)
    }

    /// Sends all requests, then reads all replies.
    pub fn pipeline(&mut self, requests: &[&[&str]]) -> io::Result<Vec<Reply>> {
        self.send(requests)?;
        requests.iter().map(|_| self.reply()).collect()
    }

    pub fn send(&mut self, requests: &[&[&str]]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for words in requests {
            write!(bytes, "*{}\r\n", words.len())?;
            for word in *words {
                write!(bytes, "${}\r\n{word}\r\n", word.len())?;
            }
        }
        self.0.get_mut().write_all(&bytes)
    }

    /// A field of `INFO`; empty if there is no such field.
    pub fn info(&mut self, field: &str) -> String {
        let text = self.ask(&["INFO"]).text();
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value.unwrap_or_default().to_owned()
    }

    pub fn reply(&mut self) -> io::Result<Reply> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        let line = line.strip_suffix("\r\n");
        let (kind, rest) = line.ok_or(io::ErrorKind::UnexpectedEof)?.split_at(1);
        Ok(match (kind, rest.parse::<usize>()) {
            ("+", _) => Reply::of(rest),
            ("-", _) => Reply::Error(rest.to_owned()),
            (":", _) => Reply::Number(rest.parse().unwrap()),
            ("$" | "*", Err(_)) => Reply::Nil,
            ("$", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes)?;
                bytes.truncate(length);
                let text = String::from_utf8(bytes);
                Reply::Text(text.unwrap_or_else(|it| it.as_bytes().escape_ascii().to_string()))
            }
            ("*", Ok(count)) => {
                let elements: io::Result<_> = (0..count).map(|_| self.reply()).collect();
                Reply::List(elements?)
            }
            _ => panic!("not a reply: {kind}{rest}"),
        })
    }
}
