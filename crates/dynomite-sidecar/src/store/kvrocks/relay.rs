//! Relays the replication connections of the local Kvrocks to its donor. The replica uses a
//! separate connection for each of these steps:
//!
//! ```text
//! _db_name, REPLCONF, PSYNC n   refused here
//! _fetch_meta                   the names of the files in a checkpoint
//! _fetch_file a,b,c             their contents, on up to four connections
//! _db_name, REPLCONF, PSYNC n   the writes since the checkpoint, which the sidecar can pause
//! ```
//!
//! `PSYNC` is forwarded only after the store has asked this donor for its files. Each store has its
//! own sequence numbers. A donor would accept a partial resync from any number in its log, even if
//! the replica's data is unrelated. The store sends no `PSYNC` between its request for the files
//! and the end of loading them.

use std::io;
use std::sync::atomic::{AtomicU64, Ordering};

use dynomite_protocol::hidden::Gist;
use dynomite_protocol::store::Info;
use tokio::io::{
    AsyncBufRead, AsyncBufReadExt, AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader,
    BufWriter,
};

use super::client::command;
use super::configuration::EMPTY_BEFORE_COPY;
use super::files::{Room, discard_partial_copy};
use super::{HISTORY, PEER_RULES, facts};
use crate::copy_stream::{DATA_BUFFER, Duplex, Gate, Passage, Tapped, pipe};
use crate::site::Site;
use crate::store::resp::connect_own;

/// The longest line of a handshake, bytes.
const LINE_LIMIT: u64 = 1024;
const ARGUMENTS_LIMIT: u64 = 16;
/// The size in bytes of a write batch's header, which has the first sequence number and the count
/// of records.
const BATCH_HEAD: u64 = 12;

pub(super) async fn relay(
    site: &Site,
    donor: impl Duplex,
    store: impl Duplex,
    gate: &Gate,
    count: &AtomicU64,
) -> io::Result<()> {
    let (mut donor, mut store) = (BufReader::new(donor), BufReader::new(store));
    let passage = gate.connect();
    loop {
        let words = request(&mut store).await?;
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        match words[..] {
            ["_db_name" | "replconf", ..] => {
                send(&mut donor, &words).await?;
                store.write_all(line(&mut donor).await?.as_bytes()).await?;
            }
            ["psync" | "_fetch_file", ..] if passage.demand_files() => {
                store
                    .write_all(b"-ERR a copy begins with the donor's files\r\n")
                    .await?;
            }
            ["psync", .., next] => {
                let next = number(next, "")?;
                send(&mut donor, &words).await?;
                let reply = line(&mut donor).await?;
                if reply != "+OK\r\n" {
                    store.write_all(reply.as_bytes()).await?;
                    continue;
                }
                passage
                    .resumes(HISTORY, next.saturating_sub(1))
                    .map_err(io::Error::other)?;
                store.write_all(reply.as_bytes()).await?;
                let (from_donor, mut to_donor) = tokio::io::split(donor);
                let (mut from_store, to_store) = tokio::io::split(store);
                return tokio::select! {
                    ended = tokio::io::copy(&mut from_store, &mut to_donor) => ended.map(drop),
                    ended = batches(from_donor, to_store, next, &passage, count) => ended,
                };
            }
            _ => {
                if words == ["_fetch_meta"] {
                    send(&mut donor, &["INFO"]).await?;
                    let bytes = facts::data_bytes(&Info::parse(&bulk(&mut donor).await?));
                    prepare_volume(site, bytes).await?;
                    passage.begins_files(bytes).map_err(io::Error::other)?;
                }
                send(&mut donor, &words).await?;
                let is_data = words.starts_with(&["_fetch_file"]);
                let donor = Tapped::new(donor, |bytes: &[u8]| {
                    if is_data {
                        passage.copied(bytes.len() as u64);
                    }
                    Ok(())
                });
                return pipe(donor, store, count).await;
            }
        }
    }
}

async fn prepare_volume(site: &Site, bytes: u64) -> io::Result<()> {
    discard_partial_copy(site).await?;
    if Room::for_copy(site, bytes).await? == Room::InPlaceOfOldData {
        tracing::warn!(
            bytes,
            "the store drops its old data first, to free disk space for the copy"
        );
        let set = command("CONFIG", &["SET", EMPTY_BEFORE_COPY, "yes"]);
        let mut store = connect_own(site).await.map_err(io::Error::other)?;
        set.exec_async(&mut store).await.map_err(io::Error::other)?;
    }
    Ok(())
}

/// Forwards the donor's write batches to the store. A batch waits while the stream is paused before
/// its last record. No batch is buffered in memory.
async fn batches(
    donor: impl AsyncRead + Unpin,
    store: impl AsyncWrite + Unpin,
    mut next: u64,
    passage: &Passage<'_>,
    count: &AtomicU64,
) -> io::Result<()> {
    let mut donor = BufReader::with_capacity(DATA_BUFFER, donor);
    let mut store = BufWriter::new(store);
    loop {
        let head = line(&mut donor).await?;
        let length = number(&head, "$")?;
        count.fetch_add(length, Ordering::Relaxed);
        let mut batch = (&mut donor).take(length.saturating_add(2));
        if length < BATCH_HEAD {
            // Drop the batch, because it is a heartbeat without records, which the store does not
            // need.
            tokio::io::copy_buf(&mut batch, &mut tokio::io::sink()).await?;
            continue;
        }
        let (first, records) = (batch.read_u64_le().await?, batch.read_u32_le().await?);
        if first != next {
            return Err(invalid(format!(
                "the donor sent record {first} instead of {next}"
            )));
        }
        next = next.saturating_add(records.into());
        let mut unclaimed = records as usize;
        while unclaimed > 0 {
            unclaimed -= passage.claim(unclaimed).await.map_err(io::Error::other)?;
        }
        store.write_all(head.as_bytes()).await?;
        store.write_u64_le(first).await?;
        store.write_u32_le(records).await?;
        // `copy_buf` also flushes. That is necessary, because the stream may be paused for a long
        // time before the next batch.
        tokio::io::copy_buf(&mut batch, &mut store).await?;
    }
}

/// Reads the arguments of a request, with the command name in lower case.
async fn request(store: &mut (impl AsyncBufRead + Unpin)) -> io::Result<Vec<String>> {
    let count = length(store, "*", ARGUMENTS_LIMIT).await?;
    let mut words = vec![bulk(store).await?.to_ascii_lowercase()];
    for _ in 1..count {
        words.push(bulk(store).await?);
    }
    Ok(words)
}

async fn send(donor: &mut impl Duplex, words: &[&str]) -> io::Result<()> {
    let request = redis::Cmd::new().arg(words).get_packed_command();
    donor.write_all(&request).await?;
    donor.flush().await
}

async fn bulk(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let length = length(stream, "$", PEER_RULES.argument_limit).await?;
    let mut text = String::new();
    stream.take(length).read_to_string(&mut text).await?;
    line(stream).await?;
    Ok(text)
}

async fn length(
    stream: &mut (impl AsyncBufRead + Unpin),
    mark: &str,
    limit: u64,
) -> io::Result<u64> {
    match number(&line(stream).await?, mark)? {
        length if length <= limit => Ok(length),
        length => Err(invalid(format!(
            "{mark}{length} is above the limit of {limit}"
        ))),
    }
}

/// Reads one line, including its line ending.
pub(super) async fn line(stream: &mut (impl AsyncBufRead + Unpin)) -> io::Result<String> {
    let mut line = String::new();
    stream.take(LINE_LIMIT).read_line(&mut line).await?;
    if !line.ends_with('\n') {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(line)
}

pub(super) fn number(text: &str, mark: &str) -> io::Result<u64> {
    let number = text
        .trim_end()
        .strip_prefix(mark)
        .and_then(|it| it.parse().ok());
    number.ok_or_else(|| {
        let gist = Gist::of_answer(text.as_bytes());
        invalid(format!("this is not part of a replication: {gist}"))
    })
}

fn invalid(why: String) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, why)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn batch(first: u64, records: u32) -> Vec<u8> {
        [
            b"$13\r\n",
            &first.to_le_bytes()[..],
            &records.to_le_bytes(),
            b"x\r\n",
        ]
        .concat()
    }

    #[tokio::test]
    async fn nothing_reaches_the_store_after_a_gap_or_a_damaged_batch() {
        for bad in [
            batch(11, 1),
            batch(9, 1),
            b"$-1\r\n".to_vec(),
            vec![b'$'; 9999],
        ] {
            let stream = [
                batch(7, 2),
                b"$4\r\nping\r\n".to_vec(),
                batch(9, 1),
                bad,
                batch(10, 1),
            ]
            .concat();
            let (gate, mut store) = (Gate::default(), Vec::new());
            let passage = gate.connect();
            passage.resumes(HISTORY, 6).unwrap();
            batches(&stream[..], &mut store, 7, &passage, &AtomicU64::default())
                .await
                .unwrap_err();
            assert_eq!(store, [batch(7, 2), batch(9, 1)].concat());
        }
    }
}
