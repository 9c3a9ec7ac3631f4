//! A blocking client for nodes and stores, over plain TCP, TLS or a Unix socket.

use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;

use rustls::{ClientConnection, SupportedProtocolVersion};
use socket2::Socket;

use crate::{Answer, Authority, Identity, Reply, WAIT_TIMEOUT};

struct Stream {
    socket: Socket,
    tls: Option<Box<ClientConnection>>,
}

impl Read for Stream {
    fn read(&mut self, bytes: &mut [u8]) -> io::Result<usize> {
        match &mut self.tls {
            Some(tls) => rustls::Stream::new(&mut **tls, &mut self.socket).read(bytes),
            None => self.socket.read(bytes),
        }
    }
}

/// A connection with two styles of request. Methods such as [`Self::ask`] take a list of arguments
/// and return a plain [`Reply`]. Methods such as [`Self::ask_text`] take a line of text and return
/// a formatted [`Answer`] with its exact types.
pub struct Connection(BufReader<Stream>);

impl Connection {
    pub fn to(address: SocketAddr) -> io::Result<Self> {
        let stream = TcpStream::connect(address)?;
        stream.set_nodelay(true)?;
        Self::over(stream.into())
    }

    pub fn to_socket(path: &Path) -> io::Result<Self> {
        Self::over(UnixStream::connect(path)?.into())
    }

    fn over(socket: Socket) -> io::Result<Self> {
        socket.set_read_timeout(Some(WAIT_TIMEOUT))?;
        socket.set_write_timeout(Some(WAIT_TIMEOUT))?;
        Ok(Self(BufReader::new(Stream { socket, tls: None })))
    }

    /// Connects with TLS 1.3. The handshake happens with the first request.
    pub fn tls(address: SocketAddr, trusted: &Authority, own: Option<&Identity>) -> Self {
        Self::tls_of(&rustls::version::TLS13, address, trusted, own)
    }

    pub fn tls_of(
        version: &'static SupportedProtocolVersion,
        address: SocketAddr,
        trusted: &Authority,
        own: Option<&Identity>,
    ) -> Self {
        Self::to(address).unwrap().with_tls(version, trusted, own)
    }

    pub(crate) fn with_tls(
        self,
        version: &'static SupportedProtocolVersion,
        trusted: &Authority,
        own: Option<&Identity>,
    ) -> Self {
        self.with_session(trusted.client(version, own))
    }

    /// Speaks TLS with a session that the test has configured itself.
    #[must_use]
    pub fn with_session(mut self, session: ClientConnection) -> Self {
        self.0.get_mut().tls = Some(Box::new(session));
        self
    }

    pub fn socket(&self) -> &Socket {
        &self.0.get_ref().socket
    }

    /// The raw stream, for reading protocols other than RESP.
    pub fn reader(&mut self) -> &mut impl BufRead {
        &mut self.0
    }

    /// The next line without its line break; empty at the end of the stream.
    pub fn line(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        Ok(line.trim_end().to_owned())
    }

    pub fn write(&mut self, bytes: impl AsRef<[u8]>) -> io::Result<()> {
        let Stream { socket, tls } = self.0.get_mut();
        let Some(tls) = tls else {
            return socket.write_all(bytes.as_ref());
        };
        let mut stream = rustls::Stream::new(&mut **tls, socket);
        stream.write_all(bytes.as_ref())?;
        stream.flush()
    }

    /// Sends several requests in one write. Their arguments may contain any bytes.
    pub fn send_words<W: AsRef<[u8]>>(&mut self, requests: &[impl AsRef<[W]>]) -> io::Result<()> {
        let mut bytes = Vec::new();
        for words in requests {
            write!(bytes, "*{}\r\n", words.as_ref().len())?;
            for word in words.as_ref().iter().map(W::as_ref) {
                write!(bytes, "${}\r\n", word.len())?;
                bytes.extend_from_slice(word);
                bytes.extend_from_slice(b"\r\n");
            }
        }
        self.write(bytes)
    }

    /// Sends one request whose arguments may contain any bytes.
    #[track_caller]
    pub fn send_bytes(&mut self, words: &[&[u8]]) {
        self.send_words(&[words]).unwrap();
    }

    /// Reads the next answer. Returns `None` if the server has closed the connection. With TLS, a
    /// close without `close_notify` is an error.
    pub fn next_answer(&mut self) -> io::Result<Option<Answer>> {
        if self.0.fill_buf()?.is_empty() {
            return Ok(None);
        }
        Answer::read(&mut self.0).map(Some)
    }

    pub fn read_to_end(&mut self) -> String {
        io::read_to_string(&mut self.0).unwrap()
    }

    pub fn send(&mut self, requests: &[&[&str]]) -> io::Result<()> {
        self.send_words(requests)
    }

    pub fn reply(&mut self) -> io::Result<Reply> {
        Answer::read(&mut self.0).map(Reply::from)
    }

    /// Sends all requests, then reads all replies.
    pub fn pipeline(&mut self, requests: &[&[&str]]) -> io::Result<Vec<Reply>> {
        self.send(requests)?;
        requests.iter().map(|_| self.reply()).collect()
    }

    #[track_caller]
    pub fn ask(&mut self, words: &[&str]) -> Reply {
        self.pipeline(&[words]).unwrap().remove(0)
    }

    /// A field of `INFO`; empty if there is no such field.
    pub fn info(&mut self, field: &str) -> String {
        let text = self.ask(&["INFO"]).text();
        let value = text
            .lines()
            .find_map(|line| line.strip_prefix(field)?.strip_prefix(':'));
        value.unwrap_or_default().to_owned()
    }

    /// Sends requests in one write. `; ` separates requests, a space separates arguments, and `~`
    /// stands for a space within an argument.
    #[track_caller]
    pub fn send_text(&mut self, requests: &str) {
        self.send_words(&words_of(requests)).unwrap();
    }

    /// Reads the next answer and formats it as text. Returns `closed` if the server has closed the
    /// connection.
    #[track_caller]
    pub fn answer(&mut self) -> String {
        self.answers(1)
    }

    /// The texts of the next answers, with `; ` between them.
    #[track_caller]
    pub fn answers(&mut self, count: usize) -> String {
        self.try_answers(count).unwrap()
    }

    fn try_answers(&mut self, count: usize) -> io::Result<String> {
        let text = |_| {
            Ok(self
                .next_answer()?
                .map_or("closed".to_owned(), |it| it.to_string()))
        };
        Ok((0..count)
            .map(text)
            .collect::<io::Result<Vec<_>>>()?
            .join("; "))
    }

    /// Sends requests as [`Self::send_text`] does, and returns their [`Self::answers`].
    #[track_caller]
    pub fn ask_text(&mut self, requests: &str) -> String {
        self.try_ask_text(requests).unwrap()
    }

    pub fn try_ask_text(&mut self, requests: &str) -> io::Result<String> {
        let requests = words_of(requests);
        self.send_words(&requests)?;
        self.try_answers(requests.len())
    }

    /// Sends one request, and returns the bytes of its answer. Panics unless the answer is a bulk
    /// string.
    #[track_caller]
    pub fn ask_for_bytes(&mut self, request: &str) -> Vec<u8> {
        self.send_text(request);
        Answer::read(&mut self.0).unwrap().into_bytes()
    }

    /// Asserts the answers to requests.
    #[track_caller]
    pub fn expect(&mut self, requests: &str, answers: &str) {
        assert_eq!(self.ask_text(requests), answers, "{requests}");
    }

    /// Asserts that a request gets an error that contains the text `words`.
    #[track_caller]
    pub fn expect_error(&mut self, request: &str, words: &str) {
        let answer = self.ask_text(request);
        let is_error = answer.starts_with('-') && answer.contains(words);
        assert!(is_error, "{request}: {answer}");
    }

    /// Shuts down the sending side, and waits until the server has closed the connection.
    pub fn leave(mut self) {
        self.socket().shutdown(std::net::Shutdown::Write).unwrap();
        assert_eq!(self.answer(), "closed");
    }
}

fn words_of(requests: &str) -> Vec<Vec<String>> {
    let words = |request: &str| request.split(' ').map(|it| it.replace('~', " ")).collect();
    requests.split("; ").map(words).collect()
}
