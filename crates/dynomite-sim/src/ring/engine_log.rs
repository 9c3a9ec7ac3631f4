//! Captures the engines' log lines. They go into the output of the run, and show which code paths
//! the run has reached.

use std::cell::RefCell;
use std::fmt::{self, Write as _};
use std::sync::Once;

use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Level, Metadata, Subscriber};

use super::Ring;

const LEADS: &str = "this replica leads";
/// The log lines of a *takeover*. In a takeover, a replica becomes the leader although it may lack
/// committed writes, and reports that possible loss.
const TAKEOVERS: [&str; 2] = [
    "this replica leads without replicas that may have later writes",
    "no other replica has data: the order begins again with this store",
];

#[derive(Default)]
struct Line {
    message: String,
    fields: String,
}

thread_local! {
    /// The log lines of the engine that was called last. A run has one thread and calls one engine
    /// at a time, so the lines of different engines do not mix.
    static LINES: RefCell<Vec<Line>> = const { RefCell::new(Vec::new()) };
}

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.message, "{value:?}"),
            name => write!(self.fields, " {name}={value:?}"),
        };
    }
}

struct Listener;

impl Subscriber for Listener {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        *metadata.level() <= Level::INFO && metadata.target().starts_with("dynomite_order")
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line::default();
        event.record(&mut line);
        LINES.with_borrow_mut(|it| it.push(line));
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

pub(super) fn listen() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        tracing::subscriber::set_global_default(Listener).expect("nothing else listens");
    });
    // Discard the lines that an earlier run on this thread may have left when it panicked.
    LINES.take();
}

impl Ring {
    pub(super) fn read_engine_log(&mut self, node: usize) {
        for Line { message, fields } in LINES.take() {
            self.say(format!("{}: {message}{fields}", self.nodes[node].name));
            self.reach(&message);
            self.elections += usize::from(message == LEADS && fields != " term=0");
            // Ignore a takeover (leading despite possibly missing writes) if the store is down,
            // because the engine cannot complete it then.
            if TAKEOVERS.contains(&message.as_str()) && self.nodes[node].store.is_some() {
                self.note_takeover(node);
            }
        }
    }
}
