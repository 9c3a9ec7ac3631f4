//! A client of memcached's text protocol. It shares no code with the engine.

use std::io::{BufRead as _, Read as _};

use dynomite_rig::Connection;

pub const MISS: &str = "END\r\n";
pub const STORED: &str = "STORED\r\n";

pub struct Client(pub Connection);

impl Client {
    /// Sends the request, followed by a line end.
    pub fn send(&mut self, request: &str) {
        self.0.write(format!("{request}\r\n")).unwrap();
    }

    pub fn answer(&mut self) -> String {
        let mut answer = String::new();
        loop {
            let start = answer.len();
            assert_ne!(
                self.0.reader().read_line(&mut answer).unwrap(),
                0,
                "the connection has ended"
            );
            let length: u64 = match answer[start..].split_whitespace().collect::<Vec<_>>()[..] {
                ["VALUE", _, _, length, ..] | ["VA", length, ..] => length.parse().unwrap(),
                ["STAT", ..] => continue,
                _ => return answer,
            };
            self.0
                .reader()
                .take(length + 2)
                .read_to_string(&mut answer)
                .unwrap();
            if answer.starts_with("VA ") {
                return answer;
            }
        }
    }

    pub fn ask(&mut self, request: &str) -> String {
        self.send(request);
        self.answer()
    }

    pub fn set(&mut self, key: &str, value: &str) {
        assert_eq!(
            self.ask(&format!("set {key} 0 0 {}\r\n{value}", value.len())),
            STORED
        );
    }

    /// The value and the CAS number.
    pub fn gets(&mut self, key: &str) -> (String, String) {
        let answer = self.ask(&format!("gets {key}"));
        let ["VALUE", _, _, _, cas, value, "END"] =
            answer.split_whitespace().collect::<Vec<_>>()[..]
        else {
            panic!("no hit: {answer}");
        };
        (value.to_owned(), cas.to_owned())
    }

    pub fn cas(&mut self, key: &str, value: &str, cas: &str) -> String {
        self.ask(&format!("cas {key} 0 0 {} {cas}\r\n{value}", value.len()))
    }
}

pub fn hit(key: &str, value: &str) -> String {
    format!("VALUE {key} 0 {}\r\n{value}\r\nEND\r\n", value.len())
}
