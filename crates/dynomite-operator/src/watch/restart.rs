//! Makes a watch restartable on request.
//!
//! A restart helps after a network partition. An open connection may then deliver nothing for
//! minutes, because TCP retransmissions back off.

use futures::{Stream, StreamExt as _, stream};
use tokio::sync::Notify;

/// Yields the items of the stream that `begin` creates. Whenever `signal` notifies its waiters, the
/// stream is replaced by a new one.
pub(super) fn restarted<S: Stream>(
    signal: &Notify,
    begin: impl Fn() -> S,
) -> impl Stream<Item = S::Item> {
    stream::repeat_with(move || begin().take_until(signal.notified())).flatten()
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;

    use super::*;

    #[test]
    fn a_silent_watch_lists_again_once_for_each_signal() {
        let signal = Notify::new();
        let watch = || stream::iter(["list"]).chain(stream::pending());
        let mut events = std::pin::pin!(restarted(&signal, watch));
        for _ in 0..3 {
            assert_eq!(events.next().now_or_never(), Some(Some("list")));
            assert_eq!(events.next().now_or_never(), None);
            signal.notify_waiters();
        }
    }
}
