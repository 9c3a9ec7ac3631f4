//! Implements both ends of the Unix socket through which commands control a running test cluster,
//! for example to inject faults. A request is one line, and the answer ends when the connection
//! closes.

use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::{UnixListener, UnixStream};
use std::time::Duration;

use anyhow::{Context, Result, bail};

use super::locations::{Layout, Node};
use super::startup::Running;

/// The maximum length of a request line, in bytes.
const REQUEST_LIMIT: u64 = 256;
/// The timeout for an answer. It is long because a request may have to wait for processes to exit.
const ANSWER_TIMEOUT: Duration = Duration::from_mins(1);

/// An action on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum NodeAction {
    /// Unplugs the node's network cable. Its processes keep running.
    Cut,
    /// Plugs the cable in again.
    Join,
    /// Powers the node off: all its processes are killed at once, and its disk is kept.
    Stop,
    /// Powers the node on again.
    Start,
}

/// An action on one program of the cluster, such as the scheduler or a kubelet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum ComponentAction {
    /// Kills the component without restarting it.
    Stop,
    /// Starts it again.
    Start,
}

/// Whether the nodes enforce network policies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub enum PolicyEnforcement {
    /// A new connection passes only if the policies allow it.
    On,
    /// Policies have no effect, as in a new cluster.
    Off,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Request {
    /// Lists nodes and components with their states.
    Status,
    Node(String, NodeAction),
    Component(String, ComponentAction),
    Policies(PolicyEnforcement),
}

impl Request {
    fn to_line(&self) -> String {
        match self {
            Self::Status => "status\n".to_owned(),
            Self::Node(name, action) => format!("node {name} {}\n", word(action)),
            Self::Component(name, action) => format!("component {name} {}\n", word(action)),
            Self::Policies(enforcement) => format!("policies {}\n", word(enforcement)),
        }
    }

    fn parse(line: &str) -> Result<Self> {
        let words: Vec<_> = line.split_whitespace().collect();
        match words[..] {
            ["status"] => Ok(Self::Status),
            ["node", name, action] => Ok(Self::Node(name.to_owned(), value(action)?)),
            ["component", name, action] => Ok(Self::Component(name.to_owned(), value(action)?)),
            ["policies", enforcement] => Ok(Self::Policies(value(enforcement)?)),
            _ => bail!("unknown request: {line:?}"),
        }
    }
}

fn word(action: &impl clap::ValueEnum) -> String {
    action
        .to_possible_value()
        .map_or_default(|value| value.get_name().to_owned())
}

fn value<T: clap::ValueEnum>(word: &str) -> Result<T> {
    T::from_str(word, false).map_err(anyhow::Error::msg)
}

pub(super) fn ask(layout: &Layout, request: &Request) -> Result<String> {
    let path = layout.control();
    let mut stream = UnixStream::connect(&path)
        .with_context(|| format!("the cluster does not listen on {}", path.display()))?;
    stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
    stream.write_all(request.to_line().as_bytes())?;
    let mut answer = String::new();
    stream
        .read_to_string(&mut answer)
        .context("waiting for the cluster's answer")?;
    match answer.split_once('\n') {
        Some(("ok", rest)) => Ok(rest.to_owned()),
        Some(("error", why)) => bail!("{}", why.trim_end()),
        _ => bail!("the cluster ended before it answered"),
    }
}

/// Opens the socket on which [`serve`] accepts requests.
pub(super) fn listen(layout: &Layout) -> Result<UnixListener> {
    let path = layout.control();
    if path.exists() {
        fs::remove_file(&path)?;
    }
    UnixListener::bind(&path).with_context(|| format!("listening on {}", path.display()))
}

/// Serves requests one at a time.
pub(super) fn serve(listener: &UnixListener, running: &Running) {
    for stream in listener.incoming() {
        if let Err(error) = stream
            .map_err(Into::into)
            .and_then(|stream| answer(stream, running))
        {
            eprintln!("could not answer a control request: {error:#}");
        }
    }
}

fn answer(mut stream: UnixStream, running: &Running) -> Result<()> {
    let mut line = String::new();
    BufReader::new(stream.try_clone()?.take(REQUEST_LIMIT)).read_line(&mut line)?;
    let result = Request::parse(&line).and_then(|request| obey(&request, running));
    match result {
        Ok(answer) => write!(stream, "ok\n{answer}")?,
        Err(error) => write!(stream, "error\n{error:#}")?,
    }
    Ok(())
}

fn obey(request: &Request, running: &Running) -> Result<String> {
    match request {
        Request::Status => return Ok(running.report()),
        Request::Node(name, action) => running.node(Node::named(name)?, *action)?,
        Request::Component(name, ComponentAction::Stop) => running.host.supervisor.stop(name)?,
        Request::Component(name, ComponentAction::Start) => {
            running.host.supervisor.start_again(name)?;
        }
        Request::Policies(enforcement) => running.policies(*enforcement)?,
    }
    Ok(String::new())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn orders_survive_the_wire() {
        for request in [
            Request::Status,
            Request::Node("node2".to_owned(), NodeAction::Cut),
            Request::Component("etcd".to_owned(), ComponentAction::Start),
            Request::Policies(PolicyEnforcement::On),
        ] {
            assert_eq!(Request::parse(&request.to_line()).unwrap(), request);
        }
    }

    #[test]
    fn an_unknown_request_is_refused() {
        for line in ["", "node", "node node1 explode", "status now"] {
            assert!(Request::parse(line).is_err(), "{line:?}");
        }
    }
}
