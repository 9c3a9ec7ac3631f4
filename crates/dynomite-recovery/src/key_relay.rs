//! `dynomite-sidecar keys`: connects standard input and output to the running sidecar, for `kubectl exec`.

use std::io::{self, BufRead, BufReader, Write};
use std::net::Shutdown;
use std::os::unix::net::UnixStream;
use std::process::ExitCode;

use anyhow::Context as _;

use dynomite_sidecar::site::Site;

pub fn main(site: &Site) -> anyhow::Result<ExitCode> {
    let answers = UnixStream::connect(site.keys_socket())
        .context("the sidecar does not answer: try another --node")?;
    let requests = answers.try_clone()?;
    std::thread::spawn(move || {
        // However the input ends, the sidecar must learn that the caller is gone.
        let _ = copy_lines(io::stdin().lock(), &requests);
        let _ = requests.shutdown(Shutdown::Write);
    });
    copy_lines(BufReader::new(answers), io::stdout().lock())?;
    Ok(ExitCode::SUCCESS)
}

/// Avoids `io::copy`, which would use `splice`. That call can keep a pipe locked, and so block the
/// pipe's reader, while it waits for data on the socket.
fn copy_lines(from: impl BufRead, mut to: impl Write) -> io::Result<()> {
    from.lines().try_for_each(|line| writeln!(to, "{}", line?))
}
