//! An HTTP server that gives an engine its list of peers (*seeds*). It speaks the protocol of
//! Florida, the sidecar of Netflix's Dynomite.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::time::Duration;

/// How long the server delays its response while the test has not yet set a peer list. An immediate
/// 503 would make the engine back off for 250 ms, which would be most of a ring's startup time.
const FIRST_LIST_TIMEOUT: Duration = Duration::from_millis(500);
const REFUSAL: &str = "HTTP/1.0 503 Service Unavailable\r\n\r\n";

pub struct Provider {
    pub(crate) address: SocketAddr,
    answers: Sender<String>,
}

impl Provider {
    /// Starts the server. It answers 503 until the test sets the first peer list.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let (answers, updates) = channel();
        std::thread::spawn(move || {
            let mut answer: Option<String> = None;
            for mut stream in listener.incoming().flatten() {
                let asked = stream.read(&mut [0; 1024]);
                answer = answer.or_else(|| updates.recv_timeout(FIRST_LIST_TIMEOUT).ok());
                loop {
                    match updates.try_recv() {
                        Ok(newer) => answer = Some(newer),
                        Err(TryRecvError::Empty) => break,
                        Err(TryRecvError::Disconnected) => return,
                    }
                }
                // Ignore errors: the engine may have timed out and closed the connection.
                let text = answer.as_deref().unwrap_or(REFUSAL);
                let _ = asked.and_then(|_| stream.write_all(text.as_bytes()));
            }
        });
        Self { address, answers }
    }

    pub fn set(&self, seeds: &str) {
        self.set_with_headers(&[], seeds);
    }

    /// Sets the peer list, and further HTTP headers for the response. Each header is one line,
    /// without its line break.
    pub fn set_with_headers(&self, headers: &[String], seeds: &str) {
        let head: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
        let answer = format!("HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n{head}\r\n{seeds}");
        self.answers.send(answer).unwrap();
    }
}

impl Drop for Provider {
    /// Closes the `mpsc` channel, and connects once to wake the server thread, which then exits.
    fn drop(&mut self) {
        self.answers = channel().0;
        let _ = TcpStream::connect(self.address);
    }
}
