//! Shows the other containers whether a launcher's program uses its processor. They cannot see the
//! program's process themselves.

use std::fs::{self, File};
use std::io::{self, IoSlice, Read};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::path::PathBuf;

use dynomite_protocol::store::main_thread::{MAX_STAT, STAT_SOCKET, ThreadSample, stat_path};
use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};
use tokio::io::AsyncReadExt;
use tokio::net::UnixStream;

use crate::site::Site;

/// Sends the text of the serving thread's `stat` file, and attaches the open file. The engine keeps the
/// file, because it cannot wait for a launcher that is throttled together with the store.
pub(crate) fn send(caller: &UnixStream, pid: i32) -> io::Result<()> {
    let mut stat = File::open(serving_thread(pid))?;
    let mut text = Vec::new();
    stat.read_to_end(&mut text)?;
    let files = [stat.as_fd()];
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
    let mut attached = SendAncillaryBuffer::new(&mut space);
    attached.push(SendAncillaryMessage::ScmRights(&files));
    sendmsg(
        caller,
        &[IoSlice::new(&text)],
        &mut attached,
        SendFlags::NOSIGNAL,
    )?;
    Ok(())
}

/// The `stat` file of the thread that runs requests: a thread named `worker`, or else the main thread.
fn serving_thread(pid: i32) -> PathBuf {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let is_worker =
        |thread: &PathBuf| fs::read(thread.join("comm")).is_ok_and(|it| it == b"worker\n");
    let worker = threads.map(|thread| thread.path()).find(is_worker);
    worker.map_or_else(|| stat_path(pid).into(), |thread| thread.join("stat"))
}

/// Asks the store's launcher. The launcher of a frozen container never answers.
pub(crate) async fn of_store(site: &Site) -> Option<ThreadSample> {
    let launcher = UnixStream::connect(site.run_dir.join(STAT_SOCKET)).await;
    let mut text = Vec::new();
    let mut answer = launcher.ok()?.take(MAX_STAT as u64);
    answer.read_to_end(&mut text).await.ok()?;
    ThreadSample::parse(&text)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_is_watched_in_place_of_the_main_thread() {
        let pid = i32::try_from(std::process::id()).unwrap();
        assert_eq!(serving_thread(pid), PathBuf::from(stat_path(pid)));
        let worker = std::thread::Builder::new().name("worker".to_owned());
        let stat = worker.spawn(move || fs::read_to_string(serving_thread(pid)).unwrap());
        assert!(stat.unwrap().join().unwrap().contains("(worker)"));
    }
}
