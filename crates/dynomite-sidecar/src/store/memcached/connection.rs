//! Implements a client connection for memcached's text protocol.

use std::io;
use std::str::FromStr;
use std::time::Duration;

use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
    BufWriter, ReadHalf, WriteHalf,
};
use tokio::net::UnixStream;

use dynomite_protocol::hidden::{Gist, Hidden};

use crate::site::Site;

/// Timeout for a single command.
pub(super) const TIMEOUT: Duration = Duration::from_secs(4);

/// The longest accepted line, in bytes. A key in the store's key listing has up to 750 bytes with
/// its escapes.
const LINE_LIMIT: u64 = 2048;

const BUFFER: usize = 32 * 1024;

/// The no-op command that ends a pipeline of meta commands. The store answers with [`LAST_REPLY`].
pub(super) const LAST_REQUEST: &[u8] = b"mn\r\n";
pub(super) const LAST_REPLY: &str = "MN";

/// A line of memcached's protocol, without its line end. It is kept as bytes, because keys need not
/// be UTF-8.
#[derive(Debug)]
pub(super) struct Line(Hidden<Vec<u8>>);

impl Line {
    pub(super) async fn read(reader: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Self> {
        let (mut line, mut limited) = (Vec::new(), reader.take(LINE_LIMIT));
        limited.read_until(b'\n', &mut line).await?;
        if line.pop_if(|it| *it == b'\n').is_none() {
            return Err(if limited.limit() == 0 {
                io::Error::other(format!("a line has more than {LINE_LIMIT} bytes"))
            } else {
                closed()
            });
        }
        line.pop_if(|it| *it == b'\r');
        Ok(Self(Hidden::new(line)))
    }

    fn words(&self) -> impl Iterator<Item = &[u8]> {
        self.0.reveal().split(|it| *it == b' ')
    }

    /// The space-separated word at `index`. Empty if the line has fewer words.
    pub(super) fn word(&self, index: usize) -> &[u8] {
        self.words().nth(index).unwrap_or_default()
    }

    pub(super) fn is(&self, first_word: &str) -> bool {
        self.word(0) == first_word.as_bytes()
    }

    /// The rest of the first word that begins with `name`, such as `60` of the flag `t60`.
    pub(super) fn field(&self, name: &str) -> io::Result<&[u8]> {
        let found = self.words().find_map(|it| it.strip_prefix(name.as_bytes()));
        found.ok_or_else(|| self.unexpected())
    }

    pub(super) fn number<T: FromStr>(&self, name: &str) -> io::Result<T> {
        self.parse(self.field(name)?)
    }

    pub(super) fn number_at<T: FromStr>(&self, index: usize) -> io::Result<T> {
        self.parse(self.word(index))
    }

    fn parse<T: FromStr>(&self, digits: &[u8]) -> io::Result<T> {
        String::from_utf8_lossy(digits)
            .parse()
            .map_err(|_| self.unexpected())
    }

    /// The error for an unexpected line. Only an error reply is quoted, because other lines may
    /// contain keys, which must not appear in the ring's status.
    pub(super) fn unexpected(&self) -> io::Error {
        if self.word(0).ends_with(b"ERROR") {
            io::Error::other(Gist::of_answer(self.0.reveal()).to_string())
        } else {
            io::Error::other("a line of memcached's protocol cannot be understood")
        }
    }
}

pub(super) fn closed() -> io::Error {
    io::Error::new(io::ErrorKind::UnexpectedEof, "the connection was closed")
}

/// Builds one of memcached's meta commands, including the line end.
pub(super) fn meta(command: &str, key: &[u8], flags: &str) -> Vec<u8> {
    [
        command.as_bytes(),
        b" ",
        key,
        b" ",
        flags.as_bytes(),
        b"\r\n",
    ]
    .concat()
}

pub(super) async fn send(writer: &mut (impl AsyncWrite + Unpin), bytes: &[u8]) -> io::Result<()> {
    writer.write_all(bytes).await?;
    writer.flush().await
}

/// Reads the replies to a pipeline of at most `limit` commands that return no values.
pub(super) async fn replies(
    reader: &mut (impl AsyncBufRead + Unpin),
    limit: usize,
) -> io::Result<Vec<Line>> {
    let mut lines = Vec::new();
    loop {
        match Line::read(reader).await? {
            line if line.is(LAST_REPLY) => return Ok(lines),
            line if lines.len() == limit => return Err(line.unexpected()),
            line => lines.push(line),
        }
    }
}

pub(super) struct Connection<S> {
    reader: BufReader<ReadHalf<S>>,
    writer: BufWriter<WriteHalf<S>>,
}

impl<S: AsyncRead + AsyncWrite> Connection<S> {
    pub(super) fn new(stream: S) -> Self {
        let (reader, writer) = tokio::io::split(stream);
        Self {
            reader: BufReader::with_capacity(BUFFER, reader),
            writer: BufWriter::with_capacity(BUFFER, writer),
        }
    }

    /// The read half and the write half. A long pipeline must use both concurrently, because a
    /// store stops reading requests while its replies are unread.
    pub(super) fn halves(&mut self) -> (&mut BufReader<ReadHalf<S>>, &mut BufWriter<WriteHalf<S>>) {
        (&mut self.reader, &mut self.writer)
    }

    pub(super) async fn say(&mut self, line: &str) -> io::Result<()> {
        self.writer.write_all(line.as_bytes()).await?;
        send(&mut self.writer, b"\r\n").await
    }

    pub(super) async fn line(&mut self) -> io::Result<Line> {
        Line::read(&mut self.reader).await
    }

    /// Sends meta commands that return no values, and returns one reply for each.
    pub(super) async fn pipeline(&mut self, requests: &[Vec<u8>]) -> io::Result<Vec<Line>> {
        let write = async {
            for request in requests {
                self.writer.write_all(request).await?;
            }
            send(&mut self.writer, LAST_REQUEST).await
        };
        let ((), lines) = tokio::try_join!(write, replies(&mut self.reader, requests.len()))?;
        one_each(lines, requests.len())
    }
}

/// Checks that there is exactly one reply for each request, because replies are matched to requests
/// only by their position.
pub(super) fn one_each(replies: Vec<Line>, requests: usize) -> io::Result<Vec<Line>> {
    if replies.len() == requests {
        return Ok(replies);
    }
    Err(io::Error::other(format!(
        "{requests} requests got {} replies",
        replies.len()
    )))
}

impl Connection<UnixStream> {
    /// Connects to this node's store. Its socket is either at the private path, which only the
    /// sidecar uses, or at the path that the engine connects to.
    pub(super) async fn to_own(site: &Site) -> io::Result<Self> {
        match UnixStream::connect(site.store_private_socket()).await {
            Ok(stream) => Ok(Self::new(stream)),
            Err(_) => UnixStream::connect(site.store_socket())
                .await
                .map(Self::new),
        }
    }

    pub(super) async fn empty(&mut self) -> io::Result<()> {
        self.say("flush_all").await?;
        let reply = self.line().await?;
        reply
            .is("OK")
            .then_some(())
            .ok_or_else(|| reply.unexpected())
    }
}
