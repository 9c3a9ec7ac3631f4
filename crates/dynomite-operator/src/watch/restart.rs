//! A watch that can be restarted on request.
//!
//! After a partition, an open connection may deliver nothing for minutes, because TCP
//! retransmissions back off.

use futures::{Stream, StreamExt as _, stream};
use tokio::sync::Notify;

/// The items of a stream, which is replaced whenever `signal` notifies its waiters.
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
