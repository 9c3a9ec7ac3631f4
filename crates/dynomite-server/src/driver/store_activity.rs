//! Tells a busy store from a hung store, by watching the store's main thread in `/proc`. A replica
//! can then stay leader while its store is unresponsive but busy.
//!
//! The thread's `stat` file is opened whenever the engine connects to the store. An open file keeps
//! referring to the same process, even if its pid is reused. In a pod, the containers share no pid
//! namespace, so the store's parent process (the *launcher*) passes the open file over a socket.
//! Reading the file needs no CPU time in the store's container, which may be throttled.

use std::fs::{self, File};
use std::io::{self, IoSliceMut};
use std::mem::MaybeUninit;
use std::net::IpAddr;
use std::os::unix::fs::FileExt;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

use dynomite_protocol::config::Endpoint;
use dynomite_protocol::store::main_thread::{
    MAX_STAT, ROUNDING_MARGIN, STAT_SOCKET, ThreadSample, process_stat_path, stat_path,
};
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use tokio::runtime::Handle;
use tokio::task::AbortHandle;

use super::dialer::ask;
use crate::socket::{AsyncSocket, Socket};

/// The age limit for the previous sample of the store's activity. An older sample is ignored,
/// because it is from an earlier period in which the store was unresponsive.
const MAX_SAMPLE_AGE: Duration = Duration::from_secs(1);

const SEARCH_BACKOFF: Duration = Duration::from_secs(1);

struct StatFiles {
    main_thread: File,
    /// The `stat` file of the whole store process. It is missing if the store's container runs the
    /// launcher of release 0.5.
    process: Option<File>,
}

pub(super) struct StoreActivity {
    store: Endpoint,
    search: Option<AbortHandle>,
    stat: Arc<OnceLock<StatFiles>>,
    last: Option<(ThreadSample, Instant)>,
}

impl StoreActivity {
    pub(super) fn new(store: Endpoint) -> Self {
        Self {
            store,
            search: None,
            stat: Arc::default(),
            last: None,
        }
    }

    /// Looks for the store's process again, because a new connection may lead to a new process.
    pub(super) fn find_process(&mut self, background: &Handle) {
        (self.stat, self.last) = (Arc::default(), None);
        let task = background.spawn(search(self.store.clone(), Arc::clone(&self.stat)));
        if let Some(earlier) = self.search.replace(task.abort_handle()) {
            earlier.abort();
        }
    }

    pub(super) fn processor_time(&self) -> Option<Duration> {
        Some(sample(&self.stat.get()?.main_thread)?.processor_time())
    }

    /// Whether the store has been busy since the last call.
    pub(super) fn has_worked(&mut self, now: Instant) -> bool {
        let read = |files: &StatFiles| {
            Some(sample(&files.main_thread)?.within(files.process.as_ref().and_then(sample)))
        };
        let Some(sample) = self.stat.get().and_then(read) else {
            return false;
        };
        self.last.replace((sample, now)).is_some_and(|(last, at)| {
            let age = now.duration_since(at);
            age < MAX_SAMPLE_AGE && sample.has_worked_since(last, age)
        })
    }
}

fn sample(stat: &File) -> Option<ThreadSample> {
    let mut text = [0; MAX_STAT];
    let count = stat.read_at(&mut text, 0).ok()?;
    ThreadSample::parse(&text[..count])
}

async fn search(store: Endpoint, found: Arc<OnceLock<StatFiles>>) {
    loop {
        let stat = match stat_from_launcher(&store).await {
            Some(stat) => Ok(Some(stat)),
            None => stat_by_pid(&store).await,
        };
        match stat {
            Ok(Some(stat)) => {
                found.get_or_init(|| stat);
                return;
            }
            Ok(None) => {
                return tracing::info!(
                    "the store's process is not visible, so a slow request can cause a \
                     failover; run both in one pid namespace, and connect by loopback or Unix socket"
                );
            }
            Err(error) => tracing::debug!(%error, "cannot ask the store for its pid"),
        }
        tokio::time::sleep(SEARCH_BACKOFF).await;
    }
}

async fn stat_from_launcher(store: &Endpoint) -> Option<StatFiles> {
    let Endpoint::Unix(path) = store else {
        return None;
    };
    let (directory, _) = path.rsplit_once('/')?;
    let launcher = Endpoint::Unix(format!("{directory}/{STAT_SOCKET}"));
    let launcher = AsyncSocket::new(Socket::connect(&launcher).await.ok()?).ok()?;
    let mut stat = None;
    let received = launcher.read_by(|socket| {
        let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(2))];
        let mut attached = RecvAncillaryBuffer::new(&mut space);
        let mut text = [0; MAX_STAT];
        let text = &mut [IoSliceMut::new(&mut text)];
        let message = recvmsg(socket, text, &mut attached, RecvFlags::CMSG_CLOEXEC)?;
        if let Some(RecvAncillaryMessage::ScmRights(mut files)) = attached.drain().next() {
            stat = files.next().map(|first| StatFiles {
                main_thread: first.into(),
                process: files.next().map(File::from),
            });
        }
        Ok(message.bytes)
    });
    received.await.ok()?;
    stat
}

/// Finds the `stat` files by the pid in the store's `INFO`. If the store is in another pid
/// namespace, that pid refers to an unrelated process. So the process must also have the name and
/// the CPU time that the store reports.
async fn stat_by_pid(store: &Endpoint) -> io::Result<Option<StatFiles>> {
    let socket = Socket::connect(store).await?;
    let address = socket.remote().parse::<IpAddr>();
    if address.is_ok_and(|address| !address.is_loopback()) {
        return Ok(None);
    }
    let store = AsyncSocket::new(socket)?;
    let Some(stat) = open_named_process(&info(&store).await?) else {
        return Ok(None);
    };
    let thread = &stat.main_thread;
    let (before, info, after) = (sample(thread), info(&store).await?, sample(thread));
    let is_same = match (before, processor_time(&info), after) {
        (Some(before), Some(reported), Some(after)) => {
            let least = before.processor_time().saturating_sub(ROUNDING_MARGIN);
            (least..=after.processor_time() + ROUNDING_MARGIN).contains(&reported)
        }
        _ => false,
    };
    Ok(is_same.then_some(stat))
}

async fn info(store: &AsyncSocket) -> io::Result<String> {
    let answer = ask(store, b"*1\r\n$4\r\nINFO\r\n").await?;
    if answer.starts_with(b"-BUSY ") {
        return Err(io::ErrorKind::ResourceBusy.into());
    }
    Ok(String::from_utf8_lossy(&answer).into_owned())
}

fn field<'a>(info: &'a str, name: &str) -> Option<&'a str> {
    let value = |line: &'a str| line.strip_prefix(name)?.strip_prefix(':');
    info.lines().find_map(value)
}

fn open_named_process(info: &str) -> Option<StatFiles> {
    let pid = field(info, "process_id")?.parse().ok()?;
    let stat = StatFiles {
        main_thread: File::open(stat_path(pid)).ok()?,
        process: File::open(process_stat_path(pid)).ok(),
    };
    let program = field(info, "executable")?.rsplit('/').next()?;
    let command = fs::read(format!("/proc/{pid}/cmdline")).ok()?;
    let is_named = String::from_utf8_lossy(&command).contains(program);
    is_named.then_some(stat)
}

fn processor_time(info: &str) -> Option<Duration> {
    let part = |name| Duration::try_from_secs_f64(field(info, name)?.parse().ok()?).ok();
    part("used_cpu_user_main_thread")?.checked_add(part("used_cpu_sys_main_thread")?)
}

#[cfg(test)]
mod tests {
    use std::io::{IoSlice, Read, Write};
    use std::net::TcpListener;
    use std::os::fd::AsFd;
    use std::os::unix::net::UnixListener;
    use std::process::{Command, Stdio};

    use dynomite_protocol::resp::write::bulk_reply;
    use rustix::net::{SendAncillaryBuffer, SendAncillaryMessage, SendFlags, sendmsg};

    use super::*;

    #[tokio::test]
    async fn a_pid_counts_only_if_its_process_matches_the_store() {
        let mut cat = Command::new("cat");
        let cat = cat.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut cat = cat.spawn().unwrap();
        // Wait for `cat` to echo a byte, which shows that it has started.
        cat.stdin.as_mut().unwrap().write_all(b"x").unwrap();
        cat.stdout.as_mut().unwrap().read_exact(&mut [0]).unwrap();
        let pid = cat.id().cast_signed();
        let used = sample(&File::open(stat_path(pid)).unwrap()).unwrap();
        let used = used.processor_time().as_secs_f64();
        for (program, more, counts) in [("cat", 0, true), ("redis", 0, false), ("cat", 9, false)] {
            let info = format!(
                "#\r\nprocess_id:{pid}\r\nexecutable:/bin/{program}\r\n\
                 used_cpu_user_main_thread:{used}\r\nused_cpu_sys_main_thread:{more}\r\n"
            );
            let listener = TcpListener::bind("127.0.0.1:0").unwrap();
            let store = Endpoint::Tcp("127.0.0.1".into(), listener.local_addr().unwrap().port());
            std::thread::spawn(move || {
                let (mut stream, _) = listener.accept().unwrap();
                while stream.read(&mut [0; 64]).is_ok_and(|count| count > 0) {
                    stream.write_all(&bulk_reply(info.as_bytes())).unwrap();
                }
            });
            let found = stat_by_pid(&store).await.unwrap();
            assert_eq!(found.is_some(), counts, "{program}, {more} s more");
        }
        cat.wait().unwrap();
    }

    #[tokio::test]
    async fn the_file_of_a_launcher_outlasts_the_connection() {
        let dir = std::env::temp_dir().join(format!("dyn-{}-launcher", std::process::id()));
        let socket = dir.join(STAT_SOCKET);
        fs::create_dir_all(socket.parent().unwrap()).unwrap();
        let listener = UnixListener::bind(socket).unwrap();
        let launcher = std::thread::spawn(move || {
            let stat = File::open("/proc/self/stat").unwrap();
            let files = [stat.as_fd()];
            let mut space = [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))];
            let mut attached = SendAncillaryBuffer::new(&mut space);
            attached.push(SendAncillaryMessage::ScmRights(&files));
            let (stream, _) = listener.accept().unwrap();
            sendmsg(
                stream,
                &[IoSlice::new(b"7")],
                &mut attached,
                SendFlags::empty(),
            )
            .unwrap();
        });
        let store = Endpoint::Unix(format!("{}/store.sock", dir.display()));
        let stat = stat_from_launcher(&store).await.unwrap().main_thread;
        launcher.join().unwrap();
        fs::remove_dir_all(dir).unwrap();
        assert!(sample(&stat).is_some() && sample(&stat).is_some());
    }
}
