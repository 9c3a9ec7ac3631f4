//! Lets the other containers see whether a container's program is using the CPU. They cannot see
//! the program's process themselves. So the program's supervisor process (the launcher) passes them
//! the `stat` files from `/proc`.

use std::fs::{self, File};
use std::io::{self, IoSlice, IoSliceMut, Read};
use std::mem::MaybeUninit;
use std::os::fd::AsFd;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;

use dynomite_lifecycle::ProcessName;
use dynomite_protocol::store::main_thread::{MAX_STAT, ThreadSample, process_stat_path, stat_path};
use rustix::io::Errno;
use rustix::net::{
    RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, recvmsg, sendmsg,
};
use tokio::net::UnixStream;

use crate::site::Site;

/// Sends the text of the first `stat` file, and attaches open descriptors of all the files. The
/// receiver keeps the descriptors and rereads them. It cannot ask this process each time, because
/// this process is throttled together with its program.
pub(crate) fn send(caller: &UnixStream, paths: &[PathBuf]) -> io::Result<()> {
    let stats: Vec<_> = paths.iter().map(File::open).collect::<io::Result<_>>()?;
    let mut text = Vec::new();
    if let Some(mut first) = stats.first() {
        first.read_to_end(&mut text)?;
    }
    let files: Vec<_> = stats.iter().map(File::as_fd).collect();
    let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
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

/// The `stat` file of the thread that runs requests: a worker of Kvrocks or memcached, or else the main thread.
pub(super) fn serving_thread(pid: i32) -> PathBuf {
    let threads = fs::read_dir(format!("/proc/{pid}/task"))
        .into_iter()
        .flatten()
        .flatten();
    let is_worker = |thread: &PathBuf| {
        fs::read(thread.join("comm"))
            .is_ok_and(|it| matches!(&it[..], b"worker\n" | b"mc-worker\n"))
    };
    let worker = threads.map(|thread| thread.path()).find(is_worker);
    worker.map_or_else(|| stat_path(pid).into(), |thread| thread.join("stat"))
}

/// The `stat` files that show whether a store is busy. If the main thread serves the requests, the
/// file of the whole process is added, because that thread may be waiting for other threads.
pub(crate) fn of_store(pid: i32) -> Vec<PathBuf> {
    let mut files = vec![serving_thread(pid)];
    if files[0] == *stat_path(pid) {
        files.push(process_stat_path(pid).into());
    }
    files
}

/// A field of a `stat` file. Index 0 is the process state, which follows the program's name.
pub(super) fn stat_field(stat: &str, index: usize) -> Option<&str> {
    stat.rsplit(')').next()?.split_ascii_whitespace().nth(index)
}

/// Lets the sidecar read the CPU usage of a program in another container. The program's supervisor
/// process (the launcher) sends the `stat` files for that.
pub(crate) struct StatReader {
    socket: PathBuf,
    /// The connection of the pending request, which the launcher has not answered yet.
    request: Option<UnixStream>,
    /// The `stat` file of the thread that serves requests, optionally followed by that of the whole
    /// process.
    files: Vec<File>,
}

impl StatReader {
    pub(crate) fn new(site: &Site, process: ProcessName) -> Self {
        Self {
            socket: site.launcher_socket(process).with_extension("stat"),
            request: None,
            files: Vec::new(),
        }
    }

    /// Reads the files that the launcher sent last, and requests new files, because the program may
    /// have restarted. Never waits for the launcher, which is starved of CPU whenever its program
    /// is.
    pub(crate) async fn sample(&mut self) -> Option<ThreadSample> {
        self.receive();
        if self.request.is_none() {
            self.request = UnixStream::connect(&self.socket).await.ok();
        }
        let read = |file: &File| {
            let mut text = [0; MAX_STAT];
            let length = file.read_at(&mut text, 0).ok()?;
            ThreadSample::parse(&text[..length])
        };
        Some(read(self.files.first()?)?.within(self.files.get(1).and_then(read)))
    }

    fn receive(&mut self) {
        let Some(request) = &self.request else { return };
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut attached = RecvAncillaryBuffer::new(&mut space);
        let mut text = [0; MAX_STAT];
        let pieces = &mut [IoSliceMut::new(&mut text)];
        let received = recvmsg(request, pieces, &mut attached, RecvFlags::CMSG_CLOEXEC);
        if !matches!(received, Err(Errno::AGAIN)) {
            self.request = None;
        }
        if let Some(RecvAncillaryMessage::ScmRights(files)) = attached.drain().next() {
            self.files = files.map(File::from).collect();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_worker_is_watched_in_place_of_the_main_thread() {
        let pid = i32::try_from(std::process::id()).unwrap();
        let both = [stat_path(pid), process_stat_path(pid)];
        assert_eq!(of_store(pid), both.map(PathBuf::from));
        for name in ["worker", "mc-worker"] {
            let worker = std::thread::Builder::new().name(name.to_owned());
            let stat = worker.spawn(move || {
                let [only] = &of_store(pid)[..] else {
                    panic!("a worker waits for no other thread")
                };
                fs::read_to_string(only).unwrap()
            });
            assert!(stat.unwrap().join().unwrap().contains("worker)"));
        }
    }
}
