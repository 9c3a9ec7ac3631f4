//! A client in clear, with TLS, or at the local socket.

use std::fmt::Write as _;
use std::io::{self, BufRead as _, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::Path;
use std::sync::Arc;

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{
    ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion,
};

use crate::authority::{Authority, HOST, Identity};
use crate::rig::PATIENCE;

trait Stream: Read + Write + Send {}
impl<T: Read + Write + Send> Stream for T {}

pub struct Caller(BufReader<Box<dyn Stream>>);

fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(PATIENCE)).unwrap();
    stream.set_nodelay(true).unwrap();
    stream
}

impl Caller {
    pub fn clear(address: SocketAddr) -> Self {
        Self(BufReader::new(Box::new(connect(address))))
    }

    pub fn local(path: &Path) -> Self {
        Self(BufReader::new(Box::new(UnixStream::connect(path).unwrap())))
    }

    /// The handshake happens with the first request.
    pub fn tls(address: SocketAddr, trusted: &Authority, own: Option<&Identity>) -> Self {
        Self::tls_of(&rustls::version::TLS13, address, trusted, own)
    }

    pub fn tls_of(
        version: &'static SupportedProtocolVersion,
        address: SocketAddr,
        trusted: &Authority,
        own: Option<&Identity>,
    ) -> Self {
        let certificate = |pem: &str| CertificateDer::from_pem_slice(pem.as_bytes()).unwrap();
        let mut roots = RootCertStore::empty();
        roots.add(certificate(&trusted.pem())).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let builder = ClientConfig::builder_with_provider(provider)
            .with_protocol_versions(&[version])
            .unwrap()
            .with_root_certificates(roots);
        let config = match own {
            None => builder.with_no_client_auth(),
            Some(own) => {
                let key = PrivateKeyDer::from_pem_slice(own.key.as_bytes()).unwrap();
                let chain = vec![certificate(&own.certificate)];
                // Unlike `with_client_auth_cert`, this also sends a certificate of the wrong kind.
                let key = rustls::crypto::ring::sign::any_supported_type(&key).unwrap();
                let own = SingleCertAndKey::from(CertifiedKey::new(chain, key));
                builder.with_client_cert_resolver(Arc::new(own))
            }
        };
        let tls = ClientConnection::new(Arc::new(config), HOST.try_into().unwrap()).unwrap();
        let stream = StreamOwned::new(tls, connect(address));
        Self(BufReader::new(Box::new(stream)))
    }

    pub fn write(&mut self, text: &str) -> io::Result<()> {
        self.0.get_mut().write_all(text.as_bytes())?;
        self.0.get_mut().flush()
    }

    pub fn send(&mut self, words: &[&str]) -> io::Result<()> {
        let mut request = format!("*{}\r\n", words.len());
        for word in words {
            write!(request, "${}\r\n{word}\r\n", word.len()).unwrap();
        }
        self.write(&request)
    }

    /// The next line, or the text of the next bulk string; empty at the end of the stream.
    pub fn answer(&mut self) -> io::Result<String> {
        let mut line = String::new();
        self.0.read_line(&mut line)?;
        if line.starts_with('$') && !line.starts_with("$-") {
            line.clear();
            self.0.read_line(&mut line)?;
        }
        Ok(line.trim_end().to_owned())
    }

    /// The answer, or the text of the connection's error.
    pub fn ask(&mut self, words: &[&str]) -> String {
        let answer = self.send(words).and_then(|()| self.answer());
        answer.unwrap_or_else(|error| error.to_string())
    }

    /// Waits until the engine closes the connection; with TLS it must say so first.
    pub fn is_closed(&mut self) -> bool {
        self.answer().is_ok_and(|line| line.is_empty())
    }
}
