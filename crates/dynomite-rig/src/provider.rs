//! A florida seeds provider.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::time::Duration;

/// How long a request waits for the first list. After a refusal, an engine pauses for 250 ms, which
/// would be most of the time that a ring takes to start.
const FIRST_LIST: Duration = Duration::from_millis(500);
const REFUSAL: &str = "HTTP/1.0 503 Service Unavailable\r\n\r\n";

pub struct Provider {
    pub(crate) address: SocketAddr,
    answers: Sender<String>,
}

impl Provider {
    /// Before the first list is set, it answers 503.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (answers, updates) = channel();
        std::thread::spawn(move || {
            let mut answer: Option<String> = None;
            for mut stream in listener.incoming().flatten() {
                let asked = stream.read(&mut [0; 1024]);
                answer = answer.or_else(|| updates.recv_timeout(FIRST_LIST).ok());
                loop {
                    match updates.try_recv() {
                        Ok(newer) => answer = Some(newer),
                        Err(TryRecvError::Empty) => break,
                        Err(TryRecvError::Disconnected) => return,
                    }
                }
                // The engine may have given up.
                let text = answer.as_deref().unwrap_or(REFUSAL);
                let _ = asked.and_then(|_| stream.write_all(text.as_bytes()));
            }
        });
        Self { address, answers }
    }

    pub fn set(&self, seeds: &str) {
        self.set_with_headers(&[], seeds);
    }

    /// Each header is a line without its end.
    pub fn set_with_headers(&self, headers: &[String], seeds: &str) {
        let head: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
        let answer = format!("HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n{head}\r\n{seeds}");
        self.answers.send(answer).unwrap();
    }
}

impl Drop for Provider {
    /// Closes the channel, and wakes the thread that accepts so that it ends.
    fn drop(&mut self) {
        self.answers = channel().0;
        let _ = TcpStream::connect(self.address);
    }
}
