//! A client that shows answers with their exact types, in RESP2 and RESP3.

use std::io::{BufRead as _, BufReader, Read as _, Write as _};
use std::net::{Shutdown, SocketAddr, TcpStream};

use dynomite_protocol::resp::Request;

use crate::rig::{PATIENCE, eventually};

pub struct Client(BufReader<TcpStream>);

impl Client {
    pub fn to(address: SocketAddr) -> Self {
        let mut stream = None;
        eventually("the server takes clients", || {
            stream = TcpStream::connect(address).ok();
            stream.is_some()
        });
        let stream = stream.unwrap();
        stream.set_nodelay(true).unwrap();
        stream.set_read_timeout(Some(PATIENCE / 4)).unwrap();
        Self(BufReader::new(stream))
    }

    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.0.get_mut().write_all(bytes).unwrap();
    }

    pub fn send_words(&mut self, words: &[&[u8]]) {
        self.send_bytes(Request::from_args(words).raw());
    }

    /// The answer to a request, which must be a string.
    pub fn ask_for_bytes(&mut self, request: &str) -> Vec<u8> {
        self.send(request);
        let mut line = String::new();
        self.0.read_line(&mut line).unwrap();
        let length: usize = line[1..].trim_end().parse().expect(&line);
        let mut bytes = vec![0; length + 2];
        self.0.read_exact(&mut bytes).unwrap();
        bytes.truncate(length);
        bytes
    }

    /// Sends requests in one write. `; ` is between requests, and `~` is a blank within a word.
    pub fn send(&mut self, requests: &str) {
        let mut bytes = Vec::new();
        for request in requests.split("; ") {
            let words: Vec<String> = request.split(' ').map(|it| it.replace('~', " ")).collect();
            bytes.extend_from_slice(Request::from_args(&words).raw());
        }
        self.send_bytes(&bytes);
    }

    /// Sends requests in one write, and returns their answers with `; ` between them.
    pub fn ask(&mut self, requests: &str) -> String {
        self.send(requests);
        self.answers(requests.split("; ").count())
    }

    pub fn answers(&mut self, count: usize) -> String {
        let answers: Vec<String> = (0..count).map(|_| self.answer()).collect();
        answers.join("; ")
    }

    /// The next answer, such as `+OK`, `$-1` or `*[:1 "text"]`; `closed` at the end.
    pub fn answer(&mut self) -> String {
        let mut line = String::new();
        if self.0.read_line(&mut line).unwrap() == 0 {
            return "closed".to_owned();
        }
        let line = line.strip_suffix("\r\n").unwrap();
        let (kind, rest) = line.split_at(1);
        match (kind, rest.parse::<usize>()) {
            ("$" | "=", Ok(length)) => {
                let mut bytes = vec![0; length + 2];
                self.0.read_exact(&mut bytes).unwrap();
                let text = String::from_utf8_lossy(&bytes[..length]);
                format!("{}\"{text}\"", kind.trim_matches('$'))
            }
            ("*" | "~" | ">" | "%", Ok(length)) => {
                let count = if kind == "%" { 2 * length } else { length };
                let elements: Vec<String> = (0..count).map(|_| self.answer()).collect();
                format!("{kind}[{}]", elements.join(" "))
            }
            _ => line.to_owned(),
        }
    }

    /// Ends the connection, and waits until the server has noticed that.
    pub fn leave(mut self) {
        self.0.get_ref().shutdown(Shutdown::Write).unwrap();
        assert_eq!(self.answer(), "closed");
    }

    /// Asserts the answers to requests.
    #[track_caller]
    pub fn expect(&mut self, requests: &str, answers: &str) {
        assert_eq!(self.ask(requests), answers, "{requests}");
    }

    /// Asserts that a request gets an error with these words.
    #[track_caller]
    pub fn expect_error(&mut self, request: &str, words: &str) {
        let answer = self.ask(request);
        let is_error = answer.starts_with('-') && answer.contains(words);
        assert!(is_error, "{request}: {answer}");
    }
}

/// The strings in an answer.
pub fn strings(answer: &str) -> Vec<String> {
    let quoted = answer.split('"').skip(1).step_by(2);
    quoted.map(str::to_owned).collect()
}
