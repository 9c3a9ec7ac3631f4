//! Answers in RESP2 and RESP3 with their exact types, and a connection that reads them.

use std::fmt;
use std::io::{BufRead as _, BufReader, ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

use dynomite_protocol::resp::Request;

use crate::rig::PATIENCE;

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Answer {
    /// The type's first byte on the wire. A null of RESP2 is `$-1` or `*-1`.
    kind: String,
    text: String,
    /// The elements of a map are pairs.
    elements: Vec<Answer>,
}

impl Answer {
    fn new(kind: &str, text: &str, elements: Vec<Self>) -> Self {
        Self {
            kind: kind.to_owned(),
            text: text.to_owned(),
            elements,
        }
    }

    pub(super) fn error(&self) -> Option<&str> {
        (self.kind == "-").then_some(&self.text)
    }

    /// The same answer with the elements in a fixed order.
    pub(super) fn sorted(mut self) -> Self {
        self.elements.sort();
        self
    }

    /// The same answer with types and lengths only.
    pub(super) fn shape(self) -> Self {
        let elements = self.elements.into_iter().map(Self::shape).collect();
        Self::new(&self.kind, "", elements)
    }

    /// The outermost type.
    pub(super) fn outline(&self) -> Self {
        Self::new(&self.kind, "", Vec::new())
    }

    /// The same answer without the texts of its errors.
    pub(super) fn without_wording(self) -> Self {
        if self.kind == "-" {
            return self.outline();
        }
        let elements = self.elements.into_iter().map(Self::without_wording);
        Self::new(&self.kind, &self.text, elements.collect())
    }
}

impl fmt::Debug for Answer {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{}{}", self.kind, self.text)?;
        if !self.elements.is_empty() {
            self.elements.fmt(out)?;
        }
        Ok(())
    }
}

pub(super) struct Wire(BufReader<TcpStream>);

impl Wire {
    pub(super) fn open(address: SocketAddr, protocol: u8) -> Self {
        let stream = TcpStream::connect(address).unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE / 4)).unwrap();
        let mut wire = Self(BufReader::new(stream));
        if protocol == 3 {
            let hello = wire.ask(&[vec!["hello".to_owned(), "3".to_owned()]]);
            assert_eq!(hello[0].kind, "%");
        }
        wire
    }

    /// Sends requests in one write. Each character is one byte, so that words can be binary.
    fn send(&mut self, requests: &[Vec<String>]) {
        let mut bytes = Vec::new();
        for request in requests {
            let binary = |word: &String| word.chars().map(|it| u8::try_from(it).unwrap()).collect();
            let words: Vec<Vec<u8>> = request.iter().map(binary).collect();
            bytes.extend_from_slice(Request::from_args(&words).raw());
        }
        self.0.get_mut().write_all(&bytes).unwrap();
    }

    /// One answer for each request.
    pub(super) fn ask(&mut self, requests: &[Vec<String>]) -> Vec<Answer> {
        self.send(requests);
        let answers = requests.iter().map(|_| self.read());
        let answers: Option<_> = answers.collect();
        answers.unwrap_or_else(|| panic!("closed after {requests:?}"))
    }

    /// Every answer until `QUIT`, for requests that get several answers or no answer.
    pub(super) fn ask_and_quit(mut self, requests: &[Vec<String>]) -> Vec<Answer> {
        self.send(&[requests, &[vec!["quit".to_owned()]]].concat());
        std::iter::from_fn(|| self.read()).collect()
    }

    fn read(&mut self) -> Option<Answer> {
        let mut line = Vec::new();
        let result = self.0.read_until(b'\n', &mut line);
        let is_silent = result.is_err_and(|error| error.kind() == ErrorKind::WouldBlock);
        assert!(!is_silent, "the server neither answers nor closes");
        let line = line.strip_suffix(b"\r\n")?.escape_ascii().to_string();
        let (kind, rest) = line.split_at(line.len().min(1));
        Some(match (kind, rest.parse::<usize>()) {
            ("$" | "=", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).ok()?;
                let text = bytes[..length].escape_ascii().to_string();
                Answer::new(kind, &text, Vec::new())
            }
            ("*" | "~" | ">", Ok(length)) => {
                let elements: Option<_> = (0..length).map(|_| self.read()).collect();
                Answer::new(kind, "", elements?)
            }
            ("%", Ok(length)) => {
                let mut pair = |_| Some(Answer::new("", "", vec![self.read()?, self.read()?]));
                let pairs: Option<_> = (0..length).map(&mut pair).collect();
                Answer::new(kind, "", pairs?)
            }
            ("$" | "*", Err(_)) => Answer::new(&line, "", Vec::new()),
            _ => Answer::new(kind, rest, Vec::new()),
        })
    }
}
