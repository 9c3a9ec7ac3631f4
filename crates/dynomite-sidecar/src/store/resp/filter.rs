//! Allows a peer to send only replication commands to this node's store.

use std::io;
use std::sync::atomic::AtomicU64;

use dynomite_protocol::acl::AclCommand;

use crate::copy_stream::{Duplex, Tapped, pipe};

/// The length limit for a line of a request, in bytes. Replication needs far less.
const LINE_LIMIT: usize = 512;

const ARGUMENTS_LIMIT: u64 = 16;

/// What a peer may send to a kind of store.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Rules {
    /// The length limit for an argument, in bytes.
    pub(crate) argument_limit: u64,
    /// Whether a request is allowed, given its command name in lower case and its first argument.
    pub(crate) allows: fn(&str, &str) -> bool,
}

impl Rules {
    /// Connects a peer to the store, and fails at the first forbidden request.
    pub(crate) async fn serve(
        self,
        store: impl Duplex,
        peer: &mut dyn Duplex,
        sent: &AtomicU64,
    ) -> io::Result<()> {
        pipe(store, Tapped::new(peer, self.filter()), sent).await
    }

    fn filter(self) -> impl FnMut(&[u8]) -> io::Result<()> {
        let mut guard = Guard {
            rules: self,
            line: Vec::new(),
            missing: 0,
            argument: None,
            words: Vec::new(),
        };
        move |bytes| guard.pass(bytes)
    }
}

/// Parses and checks a peer's requests on their way to the store. The bytes may arrive in pieces of
/// any size.
#[derive(Debug)]
struct Guard {
    rules: Rules,
    line: Vec<u8>,
    /// How many arguments of the current request are still to come; 0 between requests.
    missing: u64,
    /// Bytes of the argument that are still to come, its line end included.
    argument: Option<u64>,
    /// The command name and the first argument of the request.
    words: Vec<String>,
}

impl Guard {
    fn pass(&mut self, bytes: &[u8]) -> io::Result<()> {
        bytes.iter().try_for_each(|&byte| self.byte(byte))
    }

    fn byte(&mut self, byte: u8) -> io::Result<()> {
        if let Some(left) = self.argument {
            return self.argument_byte(left, byte);
        }
        if byte != b'\n' {
            self.line.push(byte);
            return limit(self.line.len() as u64, LINE_LIMIT as u64, "line");
        }
        let line = String::from_utf8_lossy(&std::mem::take(&mut self.line)).into_owned();
        let line = line.trim_end_matches('\r');
        if self.missing > 0 {
            let length = number(line, '$')?;
            limit(length, self.rules.argument_limit, "argument")?;
            self.argument = Some(length + 2);
            return Ok(());
        }
        if line.starts_with('*') {
            self.missing = number(line, '*')?;
            return limit(self.missing, ARGUMENTS_LIMIT, "request");
        }
        // Treat any other line as an inline command, which older replicas send. An empty line is
        // the keepalive of a replica that is loading.
        self.words = line
            .split_ascii_whitespace()
            .take(2)
            .map(str::to_owned)
            .collect();
        self.request()
    }

    fn argument_byte(&mut self, left: u64, byte: u8) -> io::Result<()> {
        if left > 2 {
            self.line.push(byte);
        }
        if left > 1 {
            self.argument = Some(left - 1);
            return Ok(());
        }
        self.argument = None;
        self.missing -= 1;
        let word = std::mem::take(&mut self.line);
        if self.words.len() < 2 {
            self.words.push(String::from_utf8_lossy(&word).into_owned());
        }
        if self.missing > 0 {
            return Ok(());
        }
        self.request()
    }

    /// Checks a complete request, before its last byte is forwarded.
    fn request(&mut self) -> io::Result<()> {
        let words = std::mem::take(&mut self.words);
        let Some(name) = words.first() else {
            return Ok(());
        };
        let argument = words.get(1).map_or("", String::as_str);
        if (self.rules.allows)(&name.to_ascii_lowercase(), argument) {
            return Ok(());
        }
        let known = AclCommand::named(name.to_ascii_lowercase().as_bytes());
        let name = known.map_or("this command", |it| it.name);
        Err(refused(&format!("the peer may not send {name}")))
    }
}

fn number(line: &str, mark: char) -> io::Result<u64> {
    let digits = line.strip_prefix(mark);
    digits
        .and_then(|digits| digits.parse().ok())
        .ok_or_else(|| refused("the peer does not speak the store's protocol"))
}

fn limit(is: u64, most: u64, what: &str) -> io::Result<()> {
    if is <= most {
        return Ok(());
    }
    Err(refused(&format!("the peer sent too large a {what}")))
}

fn refused(why: &str) -> io::Error {
    io::Error::new(io::ErrorKind::PermissionDenied, why)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::store::redis::PEER_RULES;

    /// Whether the filter allows `text`. Tries the text split in two at every position, and asserts
    /// that all splits give the same result.
    fn passes(text: &[u8]) -> bool {
        let outcome = |cut: usize| {
            let mut guard = PEER_RULES.filter();
            let (first, second) = text.split_at(cut);
            guard(first).and_then(|()| guard(second)).is_ok()
        };
        let whole = outcome(0);
        for cut in 0..=text.len() {
            assert_eq!(outcome(cut), whole, "{text:?} cut at {cut}");
        }
        whole
    }

    #[test]
    fn replication_passes_and_nothing_else() {
        let cases: [(&[u8], bool); 14] = [
            (b"*1\r\n$4\r\nPING\r\n", true),
            (
                b"\n\n*3\r\n$8\r\nREPLCONF\r\n$3\r\nACK\r\n$1\r\n0\r\n",
                true,
            ),
            (b"*3\r\n$5\r\nPSYNC\r\n$1\r\n?\r\n$2\r\n-1\r\n", true),
            (b"PING\r\nREPLCONF capa eof\r\nPSYNC ? -1\r\n", true),
            (b"*2\r\n$4\r\ninfo\r\n$11\r\nreplication\r\n", true),
            (
                b"*4\r\n$6\r\nCLIENT\r\n$7\r\nSETINFO\r\n$1\r\na\r\n$1\r\nb\r\n",
                true,
            ),
            (b"*2\r\n$6\r\nCLIENT\r\n$5\r\nPAUSE\r\n", false),
            (b"*1\r\n$6\r\nCLIENT\r\n", false),
            (b"*1\r\n$8\r\nFLUSHALL\r\n", false),
            (b"FLUSHALL\r\n", false),
            (b"*1\r\n$4\r\nPING\r\nFLUSHALL\n", false),
            // An argument that looks like a request is only an argument.
            (b"*2\r\n$4\r\nPING\r\n$9\r\nFLUSHALL\n\r\n", true),
            (b"*99\r\n", false),
            (b"*1\r\n$9999\r\n", false),
        ];
        for (text, want) in cases {
            assert_eq!(passes(text), want, "{:?}", String::from_utf8_lossy(text));
        }
    }

    #[test]
    fn an_endless_line_is_refused() {
        let mut guard = PEER_RULES.filter();
        assert!(guard(&[b'x'; LINE_LIMIT + 1]).is_err());
    }

    proptest! {
        #[test]
        fn no_bytes_upset_the_guard(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            passes(&bytes);
        }

        #[test]
        fn no_other_command_passes(name in "[a-zA-Z]{1,12}") {
            let request = format!("*1\r\n${}\r\n{name}\r\n", name.len());
            let lower = name.to_lowercase();
            let known = ["info", "ping", "psync", "quit", "replconf", "sync"].contains(&&*lower);
            prop_assert_eq!(passes(request.as_bytes()), known);
        }
    }
}
