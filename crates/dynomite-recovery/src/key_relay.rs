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
        // Shut the socket down even after an error, so that the sidecar learns that the caller is gone.
        let _ = copy_lines(io::stdin().lock(), &requests);
        let _ = requests.shutdown(Shutdown::Write);
    });
    copy_lines(BufReader::new(answers), io::stdout().lock())?;
    Ok(ExitCode::SUCCESS)
}

/// Copies line by line instead of with `io::copy`, which would use `splice`. While `splice` waits
/// for data on the socket, it can keep a pipe locked, and so block the pipe's reader.
fn copy_lines(from: impl BufRead, mut to: impl Write) -> io::Result<()> {
    from.lines().try_for_each(|line| writeln!(to, "{}", line?))
}
