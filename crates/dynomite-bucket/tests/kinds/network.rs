//! Tests how the client handles the network path to a bucket, including certificates, proxies and
//! cloud metadata services.

use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use axum::Router;
use axum::http::Uri;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use dynomite_api::contract::StoreCredentials;
use dynomite_bucket::{Bucket, ENTRY_CA, FailureReason, PodIdentity, RetryPolicy};
use dynomite_rig::s3::{Act, Fault, S3};
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use rustls::ServerConfig;
use rustls::pki_types::PrivateKeyDer;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpSocket, TcpStream};
use tokio_rustls::TlsAcceptor;

use crate::service::{Habit, start};
use crate::{CLOUDS, Cloud, Store, assert_fails};

/// A password with characters that are reserved in URLs.
const PASSWORD: &str = "canary p@ss:/%41#";

async fn listen<F>(serve: impl Fn(TcpStream) -> F + Send + 'static) -> SocketAddr
where
    F: Future<Output = std::io::Result<()>> + Send + 'static,
{
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((stream, _)) = listener.accept().await {
            tokio::spawn(serve(stream));
        }
    });
    address
}

/// Starts a TLS terminator in front of a server, with a self-signed certificate that is marked as a
/// CA.
async fn tls(server: &S3, name: &str, last_year: i32) -> (SocketAddr, String) {
    let mut wanted = CertificateParams::new([name.to_owned()]).expect("a name");
    wanted.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    wanted.not_after = rcgen::date_time_ymd(last_year, 1, 1);
    let key = KeyPair::generate().expect("a key");
    let certificate = wanted.self_signed(&key).expect("a certificate");
    let key = PrivateKeyDer::try_from(key.serialize_der()).expect("a key");
    let config = ServerConfig::builder_with_provider(Arc::new(dynomite_tls::provider()))
        .with_safe_default_protocol_versions()
        .expect("it has them")
        .with_no_client_auth()
        .with_single_cert(vec![certificate.der().clone()], key);
    let acceptor = TlsAcceptor::from(Arc::new(config.expect("they fit")));
    let target = server.address;
    let serve = move |stream| {
        let handshake = acceptor.accept(stream);
        async move {
            let mut far = TcpStream::connect(target).await?;
            copy_bidirectional(&mut handshake.await?, &mut far)
                .await
                .map(drop)
        }
    };
    (listen(serve).await, certificate.pem())
}

/// A proxy that connects to `target`, whichever host is requested.
async fn proxy(target: SocketAddr, wants_login: bool) -> SocketAddr {
    listen(move |mut near| async move {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(near.read_u8().await?.into());
        }
        if wants_login && !head.contains(&STANDARD.encode(format!("corp\\ann:{PASSWORD}"))) {
            near.write_all(b"HTTP/1.1 407 Login\r\nContent-Length: 0\r\n\r\n")
                .await?;
            return near.read_to_end(&mut Vec::new()).await.map(drop);
        }
        let Ok(mut far) = TcpStream::connect(target).await else {
            return near.write_all(b"HTTP/1.1 502 Bad Gateway\r\n\r\n").await;
        };
        if head.starts_with("CONNECT ") {
            near.write_all(b"HTTP/1.1 200 OK\r\n\r\n").await?;
        } else {
            far.write_all(head.as_bytes()).await?;
        }
        copy_bidirectional(&mut near, &mut far).await.map(drop)
    })
    .await
}

/// Reserves a port that refuses connections until the socket is dropped.
fn closed() -> (TcpSocket, SocketAddr) {
    let socket = TcpSocket::new_v4().expect("a socket");
    socket.bind(([127, 0, 0, 1], 0).into()).expect("a port");
    let address = socket.local_addr().expect("bound");
    (socket, address)
}

#[tokio::test]
async fn a_self_signed_authority_is_trusted_if_it_is_given_valid_and_for_this_host() {
    let server = start(Habit::Plain).await;
    let (good, pem) = tls(&server, "127.0.0.1", 2999).await;
    let (_, other) = tls(&server, "127.0.0.1", 2999).await;
    for cloud in CLOUDS {
        let store = |address, pem: &str| {
            Store::at(cloud, &format!("https://{address}")).with(ENTRY_CA, pem)
        };
        assert_eq!(store(good, &pem).write().await, Ok(()));
        for ((address, pem), words) in [
            ((good, String::new()), "ca.crt"),
            ((good, other.clone()), "ca.crt"),
            (tls(&server, "minio", 2999).await, "subjectAltName"),
            (tls(&server, "127.0.0.1", 2001).await, "renew"),
        ] {
            assert_fails(
                store(address, &pem).write().await,
                FailureReason::CertificateRefused,
                words,
            );
        }
    }
}

#[tokio::test]
async fn a_bucket_is_reached_through_a_proxy_with_and_without_a_password() {
    let server = start(Habit::Plain).await;
    let (secure, pem) = tls(&server, "127.0.0.1", 2999).await;
    let (_socket, unreachable) = closed();
    for (scheme, target) in [("http", server.address), ("https", secure)] {
        for cloud in CLOUDS {
            let mut store =
                Store::at(cloud, &format!("{scheme}://{unreachable}")).with(ENTRY_CA, &pem);
            assert_fails(
                store.write().await,
                FailureReason::Unavailable,
                "accepts no connection",
            );
            store.place.proxy = Some(proxy(target, false).await.to_string());
            assert_eq!(store.write().await, Ok(()));
            assert_eq!(store.open().end_uploads("ring", |_, _| true).await, Ok(0));

            store.place.proxy = Some(format!("http://{}", proxy(target, true).await));
            assert_fails(
                store.write().await,
                FailureReason::ProxyRefused,
                "proxy.credentialsSecret",
            );
            let store = store
                .with(StoreCredentials::PROXY_USERNAME, "corp\\ann\n")
                .with(StoreCredentials::PROXY_PASSWORD, "canary-wrong");
            assert_fails(store.write().await, FailureReason::ProxyRefused, "407");
            let store = store.with(StoreCredentials::PROXY_PASSWORD, PASSWORD);
            assert_eq!(store.write().await, Ok(()));
        }
    }
}

#[tokio::test]
async fn a_broken_way_to_the_bucket_is_named() {
    let server = start(Habit::Plain).await;
    let (_socket, unreachable) = closed();
    let mut store = Store::at(Cloud::Amazon, &format!("https://{}", server.address));
    for (proxy, words) in [
        (None, "does not speak TLS"),
        (Some(unreachable), "check proxy.url"),
        (Some(proxy(unreachable, false).await), "allow that host"),
    ] {
        store.place.proxy = proxy.map(|address| address.to_string());
        assert_fails(store.write().await, FailureReason::Unavailable, words);
    }
    store.place.proxy = Some(format!("http://ann:canary@{unreachable}"));
    assert_fails(
        Bucket::open(&store.place, Some(&store.secret)),
        FailureReason::Invalid,
        "proxy.url",
    );

    server.fails(Act::Get, Fault::Mute, usize::MAX);
    let retry_policy = RetryPolicy::default().within(Duration::from_millis(200));
    let bucket =
        Bucket::open_with(&server.place(), Some(&store.secret), retry_policy).expect("opens");
    assert_fails(
        bucket.get("x", 9).await,
        FailureReason::Unavailable,
        "does not answer in time",
    );
}

#[tokio::test]
async fn a_login_in_the_endpoint_has_no_effect() {
    let server = start(Habit::Plain).await;
    let endpoint = format!("http://u:hush-hush-password@{}", server.address);
    assert_eq!(Store::at(Cloud::Amazon, &endpoint).write().await, Ok(()));
}

#[tokio::test]
async fn no_error_has_a_secret_of_the_endpoint() {
    let echo = listen(|mut stream| async move {
        let mut request = vec![0; 4096];
        let read = stream.read(&mut request).await?;
        let head =
            format!("HTTP/1.1 403 No\r\nConnection: close\r\nContent-Length: {read}\r\n\r\n");
        stream.write_all(head.as_bytes()).await?;
        stream.write_all(&request[..read]).await
    });
    let (echo, (_socket, unreachable)) = (echo.await, closed());
    for cloud in CLOUDS {
        for address in [echo, unreachable] {
            for form in [
                "http://u:hush-hush-password@HOST",
                "http://u:hush-hush/password@HOST",
                "http://HOST/?sv=1&sig=hush-hush%2Bsignature",
                "ftp://HOST/?key=hush-hush-password",
            ] {
                let store = Store::at(cloud, &form.replace("HOST", &address.to_string()));
                let (place, secret) = (&store.place, Some(&store.secret));
                let error = match Bucket::open_as(place, secret, crate::QUICK, &store.identity) {
                    Ok(bucket) => bucket.get("x", 9).await.expect_err(form),
                    Err(error) => error,
                };
                let text = format!("{} {error:?} {place:?}", error.for_status());
                assert!(!text.contains("hush"), "{text}");
            }
        }
    }
}

/// A backup store without access keys, whose metadata service is at `address`.
fn by_metadata(cloud: Cloud, server: &S3, address: SocketAddr) -> Store {
    let mut store = Store::of(cloud, server);
    store.secret.entries.clear();
    let url = format!("http://{address}");
    store.identity = PodIdentity::from([
        ("AWS_EC2_METADATA_SERVICE_ENDPOINT", url.clone()),
        ("IDENTITY_ENDPOINT", url),
    ]);
    store
}

#[tokio::test]
async fn a_metadata_service_that_never_answered_is_asked_once() {
    let server = start(Habit::Plain).await;
    for cloud in [Cloud::Amazon, Cloud::Azure] {
        let asked = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&asked);
        let hang_up = move |_stream| {
            count.fetch_add(1, Ordering::SeqCst);
            async { Ok(()) }
        };
        let store = by_metadata(cloud, &server, listen(hang_up).await);
        assert_fails(
            store.write().await,
            FailureReason::CredentialsMissing,
            "metadata service at 127.0.0.1",
        );
        assert_eq!(asked.load(Ordering::SeqCst), 1);
    }
}

#[tokio::test]
async fn the_metadata_service_is_not_asked_through_the_proxy() {
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
    let address = listener.local_addr().expect("bound");
    let answer = |uri: Uri| async move {
        if uri.path().ends_with("/role") {
            r#"{"AccessKeyId":"a","SecretAccessKey":"b","Token":"c","Expiration":"2099-01-01T00:00:00Z"}"#
        } else {
            "role"
        }
    };
    tokio::spawn(axum::serve(listener, Router::new().fallback(answer)).into_future());
    let server = start(Habit::WantsChecksums).await;
    let mut store = by_metadata(Cloud::Amazon, &server, address);
    store.place.proxy = Some(proxy(server.address, false).await.to_string());
    assert_eq!(store.write().await, Ok(()));
}

#[tokio::test]
async fn a_disabled_metadata_service_is_not_asked() {
    let server = start(Habit::Plain).await;
    let (_socket, address) = closed();
    let mut store = by_metadata(Cloud::Amazon, &server, address);
    store.identity = PodIdentity::from([
        (
            "AWS_EC2_METADATA_SERVICE_ENDPOINT",
            format!("http://{address}"),
        ),
        ("AWS_EC2_METADATA_DISABLED", "true".to_owned()),
    ]);
    assert_fails(
        store.write().await,
        FailureReason::CredentialsMissing,
        "AWS_EC2_METADATA_DISABLED",
    );
}
