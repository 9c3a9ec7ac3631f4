//! A minimal client of the node's own engine, for commands with one-line replies. The usual client
//! library would keep three extra copies of each value in memory.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use tokio::io::{
    AsyncBufReadExt as _, AsyncRead, AsyncReadExt as _, AsyncWrite, AsyncWriteExt as _, BufStream,
};
use tokio::net::{TcpStream, UnixStream};
use tokio::time::timeout;

use dynomite_sidecar::site::Site;

const ENGINE_TIMEOUT: Duration = Duration::from_mins(1);
const ANSWER_MAX: u64 = 64 << 10;
const AWAY: &str = "its engine does not answer, so try another --node";

trait Socket: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Socket for T {}

pub(super) struct EngineClient(BufStream<Box<dyn Socket>>);

impl EngineClient {
    pub(super) async fn connect(site: &Site) -> Result<Self> {
        // The engine has a Unix socket only if it uses passwords or TLS. Otherwise, connect by TCP.
        let socket: Box<dyn Socket> =
            if let Ok(socket) = UnixStream::connect(site.engine_socket()).await {
                Box::new(socket)
            } else {
                let socket = TcpStream::connect(site.client()).await.context(AWAY)?;
                socket.set_nodelay(true)?;
                Box::new(socket)
            };
        Ok(Self(BufStream::new(socket)))
    }

    /// Changes a setting of the connection.
    pub(super) async fn set(&mut self, command: &str, value: &str) -> Result<()> {
        self.send(&[command.as_bytes(), value.as_bytes()]).await?;
        let answer = self.answer().await?;
        ensure!(
            answer == "+OK",
            "the ring answers {command} {value} with {answer}"
        );
        Ok(())
    }

    pub(super) async fn send(&mut self, words: &[&[u8]]) -> Result<()> {
        self.write(format!("*{}\r\n", words.len()).as_bytes())
            .await?;
        self.send_words(words).await
    }

    /// Sends further arguments of a command whose array header is already sent.
    pub(super) async fn send_words(&mut self, words: &[&[u8]]) -> Result<()> {
        for word in words {
            for part in [format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"] {
                self.write(part).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn write(&mut self, bytes: &[u8]) -> Result<()> {
        timeout(ENGINE_TIMEOUT, self.0.write_all(bytes))
            .await
            .context(AWAY)?
            .context(AWAY)
    }

    pub(super) async fn answer(&mut self) -> Result<String> {
        let mut line = Vec::new();
        let read = async {
            self.0.flush().await?;
            (&mut self.0)
                .take(ANSWER_MAX)
                .read_until(b'\n', &mut line)
                .await
        };
        timeout(ENGINE_TIMEOUT, read)
            .await
            .context(AWAY)?
            .context(AWAY)?;
        Ok(String::from_utf8_lossy(line.strip_suffix(b"\r\n").context(AWAY)?).into_owned())
    }
}
