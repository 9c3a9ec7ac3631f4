//! Puts a TLS proxy in front of the mock API server, because kubectl sends credentials only over
//! TLS.

use std::net::SocketAddr;
use std::sync::Arc;

use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{DigitallySignedStruct, DistinguishedName, Error, ServerConfig, SignatureScheme};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::server::{Server, recorded};

/// Starts a TLS proxy for `server` that accepts only the recorded client certificate. Writes the
/// proxy's own certificate, for the name `api`, to `ca.pem`.
pub fn front(server: &Server) -> SocketAddr {
    let own = rcgen::generate_simple_self_signed(["api".to_owned()]).unwrap();
    std::fs::write(server.file("ca.pem"), own.cert.pem()).unwrap();
    let key = PrivateKeyDer::Pkcs8(own.signing_key.serialize_der().into());
    let config = ServerConfig::builder_with_provider(Arc::new(dynomite_tls::provider()))
        .with_safe_default_protocol_versions()
        .expect("it has them")
        .with_client_cert_verifier(Arc::new(RecordedClient))
        .with_single_cert(vec![own.cert.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.unwrap()));
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()
        .unwrap();
    let listener = runtime.block_on(TcpListener::bind("127.0.0.1:0")).unwrap();
    let (front, back) = (listener.local_addr().unwrap(), server.address());
    let serve = async move {
        while let Ok((client, _)) = listener.accept().await {
            let handshake = acceptor.accept(client);
            tokio::spawn(async move {
                let mut client = handshake.await?;
                tokio::io::copy_bidirectional(&mut client, &mut TcpStream::connect(back).await?)
                    .await
            });
        }
    };
    std::thread::spawn(move || runtime.block_on(serve));
    front
}

/// Accepts only the recorded client certificate. It compares the raw bytes, because rustls cannot
/// parse an X.509 certificate of version 1.
#[derive(Debug)]
struct RecordedClient;

impl ClientCertVerifier for RecordedClient {
    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &[]
    }

    fn verify_client_cert(
        &self,
        shown: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let known = CertificateDer::from_pem_slice(recorded("client-v1.pem").as_bytes());
        assert_eq!(*shown, known.unwrap());
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        vec![SignatureScheme::ECDSA_NISTP256_SHA256]
    }
}
