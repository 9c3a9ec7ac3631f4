//! Tests how a snapshot handles a store's replies, and a store that stops responding.

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixListener;

use crate::job_failure::JobFailure;
use crate::store::SnapshotBytes as _;
use crate::store::redis::backup::psync::SnapshotStream;

const RESYNC: &str = "+FULLRESYNC 00112233445566778899aabbccddeeff00112233 5\r\n";
const MARK: &str = "0123456789012345678901234567890123456789";

/// Requests a snapshot from a fake store. The store completes the handshake and sends `words`. Then
/// it disconnects or, if `stays`, keeps the connection open without sending anything.
async fn asked(words: &str, stays: bool) -> Result<Vec<u8>, JobFailure> {
    let directory = tempfile::tempdir().expect("a directory");
    let socket = directory.path().join("store.sock");
    let listener = UnixListener::bind(&socket).expect("a socket");
    let words = words.to_owned();
    let store = tokio::spawn(async move {
        let (stream, _) = listener.accept().await.expect("it comes");
        let mut stream = BufReader::new(stream);
        loop {
            let mut line = String::new();
            let read = stream.read_line(&mut line).await.expect("it speaks");
            assert!(read > 0, "it asks for a snapshot");
            if line.starts_with("PSYNC") {
                break;
            }
            stream.write_all(b"+OK\r\n").await.expect("it listens");
        }
        stream
            .write_all(words.as_bytes())
            .await
            .expect("it listens");
        if stays {
            std::future::pending::<()>().await;
        }
    });
    let taken = async {
        let mut snapshot = SnapshotStream::ask(&[&socket]).await?;
        let mut all = Vec::new();
        while let Some(piece) = snapshot.next().await? {
            all.extend_from_slice(&piece);
        }
        Ok(all)
    };
    let taken = taken.await;
    store.abort();
    taken
}

#[tokio::test]
async fn a_stream_without_its_end_is_no_snapshot() {
    let whole = format!("{RESYNC}$4\r\nRDB.");
    assert_eq!(asked(&whole, true).await, Ok(b"RDB.".to_vec()));
    let whole = format!("{RESYNC}\n\n$EOF:{MARK}\r\nRDB.{MARK}");
    assert_eq!(asked(&whole, true).await, Ok(b"RDB.".to_vec()));
    for (words, reason) in [
        // The store refuses, cannot fork, or cannot save because its disk is full.
        ("-NOMASTERLINK Can't SYNC\r\n".to_owned(), "SaveFailed"),
        (RESYNC.to_owned(), "SaveFailed"),
        (format!("{RESYNC}\n"), "SaveFailed"),
        // The stream breaks in the middle of the data, or before the last byte of its EOF marker.
        (format!("{RESYNC}$4\r\nRDB"), "StreamBroke"),
        (format!("{RESYNC}$EOF:{MARK}\r\nRDB."), "StreamBroke"),
        (
            format!("{RESYNC}$EOF:{MARK}\r\nRDB.{}", &MARK[..39]),
            "StreamBroke",
        ),
    ] {
        let broken = asked(&words, false).await.expect_err("no snapshot");
        assert_eq!((broken.reason, broken.retry), (reason, true), "{words:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_store_that_falls_silent_is_given_up() {
    let soon = std::time::Duration::from_mins(2);
    for words in [RESYNC.to_owned(), format!("{RESYNC}$4\r\nRDB")] {
        let asked = tokio::time::timeout(soon, asked(&words, true)).await;
        let broken = asked.expect("soon").expect_err("no snapshot");
        assert_eq!(broken.reason, "StreamStalled", "{words:?}");
    }
}
