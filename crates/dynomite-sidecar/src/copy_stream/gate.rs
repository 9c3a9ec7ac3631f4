//! The *gate* controls the replication stream from the donor to the local store. It lets the whole
//! stream through, or stops it at an exact offset for the cutover (the *cut*). At the cutover, the
//! node stops copying from its donor and starts to apply live writes.
//!
//! Offsets count bytes with Redis, and records with Kvrocks.
//!
//! A limit on the offset also applies to later connections. The store reconnects automatically if
//! its link breaks during the cutover, and bytes that have reached the store cannot be taken back.

use std::sync::Arc;

use tokio::sync::watch;

use super::primary::Primary;

/// A replication id, and an offset in the stream that has this id.
#[derive(Clone, Debug, PartialEq, Eq)]
struct Position {
    history: String,
    offset: u64,
}

/// The stage of a full copy from the current donor, for a store that copies files (Kvrocks). The
/// stages advance one at a time, so a late request of an earlier attempt cannot skip a stage.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
enum FileCopy {
    #[default]
    Unknown,
    Demanded,
    Begun,
}

#[derive(Debug, Default)]
struct GateState {
    /// The number of the connection that carries the replication stream, and how far the stream has
    /// been passed to the store.
    stream: Option<(u64, Position)>,
    limit: Option<Position>,
    connections: u64,
    copied: Copied,
    files: FileCopy,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Copied {
    pub done: u64,
    /// The total size in bytes, if the donor announces it.
    pub(crate) total: Option<u64>,
    /// The number of full copies begun, including this one.
    pub begun: u64,
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum GateError {
    #[error("there is no replication stream from the donor")]
    NoStream,
    #[error("the stream is not paused")]
    NotPaused,
    #[error("the stream has the replication id {stream}, but the cutover point has {cut}")]
    OtherHistory { stream: String, cut: String },
    #[error("the stream is already at offset {at}, past the cutover point at {cut}")]
    PastCut { at: u64, cut: u64 },
    #[error("the stream broke before it reached the cutover point")]
    BrokeOff,
    #[error("a full resync would begin during the cutover")]
    CopyDuringCut,
    #[error("the stream would resume beyond the cutover point")]
    ResumesPastCut,
    #[error("another connection carries the stream now")]
    Replaced,
    #[error("the gate is gone")]
    Gone,
}

/// Controls how much of a donor's replication stream reaches the store. Each sidecar has one gate.
#[derive(Debug, Default)]
pub struct Gate {
    state: watch::Sender<GateState>,
    play: watch::Sender<Option<Arc<dyn Primary>>>,
}

impl Gate {
    /// Makes the store copy from this simulated primary, which sends a file, instead of from a
    /// donor. `None` switches back to the donor. Closes the current replication stream.
    pub fn plays(&self, play: Option<Arc<dyn Primary>>) {
        self.play.send_if_modified(|now| {
            let differs = play.is_some() || now.is_some();
            *now = play;
            differs
        });
    }

    /// Subscribes to changes of the simulated primary that [`plays`](Self::plays) sets.
    pub(crate) fn playing(&self) -> watch::Receiver<Option<Arc<dyn Primary>>> {
        self.play.subscribe()
    }

    /// Pauses the replication stream at its current offset.
    pub(crate) fn pause(&self) -> Result<(), GateError> {
        let mut outcome = Err(GateError::NoStream);
        self.state.send_modify(|state| {
            if let Some((_, position)) = &state.stream {
                state.limit = Some(position.clone());
                outcome = Ok(());
            }
        });
        outcome
    }

    /// Ends a pause, so that the whole replication stream reaches the store again.
    pub(crate) fn open(&self) {
        self.state.send_modify(|state| state.limit = None);
    }

    /// Lets the paused stream through up to an offset, and returns when the last byte is passed to
    /// the store. Fails if the stream is not paused, has another replication id, is already past
    /// the offset, or breaks.
    pub(crate) async fn let_through(&self, history: &str, offset: u64) -> Result<(), GateError> {
        let mut seen = self.state.subscribe();
        let mut outcome = Ok(());
        self.state.send_modify(|state| {
            outcome = state.extend(history, offset);
        });
        outcome?;
        let reached = |state: &GateState| {
            let position = state.stream.as_ref().map(|(_, position)| position.offset);
            state.limit.is_none() || position.is_none_or(|at| at >= offset)
        };
        let state = seen.wait_for(reached).await;
        match state.as_ref().map(|state| (&state.stream, &state.limit)) {
            Ok((Some(_), Some(_))) => Ok(()),
            _ => Err(GateError::BrokeOff),
        }
    }

    /// Forces a store that copies files (Kvrocks) to start its full copy again. Call this when the
    /// donor or the store's own data may change.
    pub(crate) fn forget_copy(&self) {
        self.state
            .send_modify(|state| state.files = FileCopy::Unknown);
    }

    /// The progress of the full copy on the newest connection.
    pub fn copied(&self) -> Copied {
        self.state.borrow().copied
    }

    /// Registers a new connection from the store, which may later carry the replication stream.
    pub(crate) fn connect(&self) -> Passage<'_> {
        let mut id = 0;
        self.state.send_modify(|state| {
            state.connections += 1;
            id = state.connections;
        });
        Passage { gate: self, id }
    }
}

impl GateState {
    fn extend(&mut self, history: &str, offset: u64) -> Result<(), GateError> {
        let Some((_, position)) = &self.stream else {
            return Err(GateError::NoStream);
        };
        if self.limit.is_none() {
            return Err(GateError::NotPaused);
        }
        if position.history != history {
            return Err(GateError::OtherHistory {
                stream: position.history.clone(),
                cut: history.to_owned(),
            });
        }
        if position.offset > offset {
            return Err(GateError::PastCut {
                at: position.offset,
                cut: offset,
            });
        }
        self.limit = Some(Position {
            history: history.to_owned(),
            offset,
        });
        Ok(())
    }

    fn claim(&mut self, id: u64, length: usize) -> Result<usize, GateError> {
        let Some((_, position)) = self.stream.as_mut().filter(|(carrier, _)| *carrier == id) else {
            return Err(GateError::Replaced);
        };
        let free = match &self.limit {
            None => u64::MAX,
            Some(limit) => limit.offset.saturating_sub(position.offset),
        };
        let count = usize::try_from(free).map_or(length, |free| free.min(length));
        position.offset += count as u64;
        Ok(count)
    }
}

/// One replication connection of the store. Its data may pass only as far as the [`Gate`] allows.
#[derive(Debug)]
pub struct Passage<'a> {
    gate: &'a Gate,
    id: u64,
}

impl Passage<'_> {
    /// Registers the start of a full copy. Fails while the replication stream is paused, because
    /// the copy would go beyond the offset of the pause.
    pub(crate) fn begins(&self, history: &str, offset: u64) -> Result<(), GateError> {
        let mut outcome = Ok(());
        self.gate.state.send_modify(|state| {
            if state.limit.is_some() {
                outcome = Err(GateError::CopyDuringCut);
                return;
            }
            state.copied = Copied {
                begun: state.copied.begun + 1,
                ..Copied::default()
            };
            state.stream = Some((self.id, position(history, offset)));
        });
        outcome
    }

    /// Returns true if the store has not begun to fetch its donor's files yet. The caller must then
    /// reject the store's request, which forces a full copy. The gate remembers that it has
    /// demanded this copy.
    pub(crate) fn demand_files(&self) -> bool {
        self.gate.state.send_if_modified(|state| {
            let lacks = state.files != FileCopy::Begun;
            if lacks {
                state.files = FileCopy::Demanded;
            }
            lacks
        })
    }

    /// Starts a full copy that consists of files, about `bytes` in total. The replication stream
    /// follows later, on another connection.
    pub(crate) fn begins_files(&self, bytes: u64) -> Result<(), GateError> {
        let mut outcome = Err(GateError::CopyDuringCut);
        self.gate.state.send_modify(|state| {
            if state.limit.is_none() {
                state.copied = Copied {
                    done: 0,
                    total: Some(bytes),
                    begun: state.copied.begun + 1,
                };
                outcome = Ok(());
                if state.files == FileCopy::Demanded {
                    state.files = FileCopy::Begun;
                }
            }
        });
        outcome
    }

    /// Registers that an earlier replication stream resumes at `offset`. Fails if the stream is
    /// paused at an earlier offset, or under another replication id.
    pub(crate) fn resumes(&self, history: &str, offset: u64) -> Result<(), GateError> {
        let mut outcome = Ok(());
        self.gate.state.send_modify(|state| {
            let limit = state.limit.as_ref();
            if limit.is_some_and(|limit| limit.history != history || limit.offset < offset) {
                outcome = Err(GateError::ResumesPastCut);
                return;
            }
            state.stream = Some((self.id, position(history, offset)));
        });
        outcome
    }

    /// Records the length of the copy, if the donor announces it.
    pub(crate) fn copy_has(&self, total: Option<u64>) {
        self.gate
            .state
            .send_modify(|state| state.copied.total = total);
    }

    /// Counts bytes of the copy that go to the store.
    pub(crate) fn copied(&self, bytes: u64) {
        self.gate.state.send_if_modified(|state| {
            state.copied.done += bytes;
            // No task waits for this counter, so do not notify the watchers.
            false
        });
    }

    /// Waits until the gate lets at least one more byte through to the store. Returns how many
    /// bytes may pass, at most `length`. Fails if another connection has taken over the replication
    /// stream.
    pub(crate) async fn claim(&self, length: usize) -> Result<usize, GateError> {
        let mut seen = self.gate.state.subscribe();
        loop {
            seen.mark_unchanged();
            let mut claimed = Ok(0);
            self.gate.state.send_if_modified(|state| {
                claimed = state.claim(self.id, length);
                state.limit.is_some() && matches!(claimed, Ok(1..))
            });
            match claimed {
                Ok(0) => {}
                outcome => return outcome,
            }
            if seen.changed().await.is_err() {
                return Err(GateError::Gone);
            }
        }
    }
}

impl Drop for Passage<'_> {
    fn drop(&mut self) {
        self.gate.state.send_if_modified(|state| {
            let ends = state.stream.as_ref().is_some_and(|(id, _)| *id == self.id);
            if ends {
                state.stream = None;
            }
            ends
        });
    }
}

fn position(history: &str, offset: u64) -> Position {
    Position {
        history: history.to_owned(),
        offset,
    }
}
