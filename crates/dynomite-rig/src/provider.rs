//! A florida seeds provider.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};

pub struct Provider {
    pub(crate) address: SocketAddr,
    answer: Arc<Mutex<String>>,
}

impl Provider {
    /// Before the first list is set, it answers 503.
    pub(crate) fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let address = listener.local_addr().unwrap();
        let answer = "HTTP/1.0 503 Service Unavailable\r\n\r\n".to_owned();
        let answer = Arc::new(Mutex::new(answer));
        let shared = Arc::downgrade(&answer);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten() {
                let asked = stream.read(&mut [0; 1024]);
                let Some(answer) = shared.upgrade() else {
                    return;
                };
                // The engine may have given up.
                let _ = asked.and_then(|_| stream.write_all(answer.lock().unwrap().as_bytes()));
            }
        });
        Self { address, answer }
    }

    pub fn set(&self, seeds: &str) {
        self.set_with_headers(&[], seeds);
    }

    /// Each header is a line without its end.
    pub fn set_with_headers(&self, headers: &[String], seeds: &str) {
        let head: String = headers.iter().flat_map(|line| [line, "\r\n"]).collect();
        *self.answer.lock().unwrap() =
            format!("HTTP/1.0 200 OK\r\nContent-Type: text/plain\r\n{head}\r\n{seeds}");
    }
}

impl Drop for Provider {
    /// Wakes the thread that accepts, which ends when it finds no answer.
    fn drop(&mut self) {
        self.answer = Arc::default();
        let _ = TcpStream::connect(self.address);
    }
}
