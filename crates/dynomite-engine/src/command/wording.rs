//! Reproduces the store's exact error texts for an unknown command or a wrong number of arguments.
//!
//! Clients compare these texts, but such a request must not reach the store connection that all
//! clients share. So the engine learns the store's wording from its handshake with the store
//! ([`Greeting`](super::Greeting)), and returns the error itself.

use std::collections::{HashMap, HashSet};

use bytes::Bytes;
use dynomite_protocol::acl::AclCommand;
use dynomite_protocol::resp::write::error_reply;
use dynomite_protocol::resp::{Request, reply};

use super::greeting::{Greeting, UNKNOWN_NAME};
use super::{Class, Command, MAX_NAME, fits, name_of};
use crate::error_text::{NO_SENTINEL, wrong_arity};

/// The most bytes of a command's name, and of all its arguments together, that a store quotes in an
/// error.
const REPEATED: usize = 128;

/// Commands that a store disables by default, each with the setting that enables them.
const PROTECTED: [(&str, &[&str]); 2] = [
    ("enable-debug-command", &["debug"]),
    (
        "enable-module-command",
        &["module|load", "module|loadex", "module|unload"],
    ),
];

#[derive(Debug, Default)]
pub(crate) struct Wording {
    /// The arity of each command, and of each subcommand such as `client|id`. Empty if the store
    /// has not described its commands.
    arities: HashMap<String, i16>,
    /// The commands that a module has registered in upper case.
    capitalised: HashSet<String>,
    is_before_redis_7: bool,
    /// Whether the store's error for an unknown command without arguments ends right after the
    /// command's name.
    omits_no_arguments: bool,
    /// The entries of [`PROTECTED`] whose commands this store has disabled for remote clients.
    closed: Vec<(&'static str, &'static [&'static str])>,
}

/// An argument as a store quotes it in an error: up to its first NUL, and at most `most` bytes.
fn repeated(word: &[u8], most: usize) -> String {
    let text = word.split(|byte| *byte == 0).next().unwrap_or_default();
    String::from_utf8_lossy(&text[..text.len().min(most)]).into_owned()
}

fn add_arities(arities: &mut HashMap<String, i16>, descriptions: &[Bytes]) {
    for description in descriptions {
        let parts = reply::elements(description).unwrap_or_default();
        let arity = parts.get(1).and_then(|it| reply::integer(it));
        arities.extend(name_of(description).zip(arity.and_then(|it| it.try_into().ok())));
        let subcommands = parts.get(9).and_then(reply::elements);
        add_arities(arities, &subcommands.unwrap_or_default());
    }
}

impl Wording {
    pub(super) fn new(descriptions: &[Bytes], greeting: &Greeting) -> Self {
        let mut arities = HashMap::new();
        add_arities(&mut arities, descriptions);
        let settings = reply::elements(&greeting.switches).unwrap_or_default();
        let settings: Vec<Bytes> = settings.iter().filter_map(reply::string).collect();
        let is_closed = |(name, _): &(&str, _)| {
            let mut pairs = settings.as_chunks().0.iter();
            pairs.any(|[key, value]| key == name.as_bytes() && value != "yes")
        };
        let spelling = |it: &Bytes| reply::string(reply::elements(it)?.first()?);
        let is_upper = |it: &&Bytes| spelling(it).is_some_and(|it| it == it.to_ascii_uppercase());
        let capitalised = descriptions
            .iter()
            .filter(is_upper)
            .filter_map(name_of)
            .collect();
        let end = format!("'{UNKNOWN_NAME}'\r\n");
        Self {
            is_before_redis_7: arities.contains_key("eval") && !arities.contains_key("eval_ro"),
            arities,
            capitalised,
            omits_no_arguments: greeting.unknown.ends_with(end.as_bytes()),
            closed: PROTECTED.into_iter().filter(is_closed).collect(),
        }
    }

    pub(crate) fn is_before_redis_7(&self) -> bool {
        self.is_before_redis_7
    }

    pub(crate) fn unknown(&self, request: &Request) -> Bytes {
        let (quote, gap) = if self.is_before_redis_7 {
            ('`', ", ")
        } else {
            ('\'', " ")
        };
        let mut arguments = String::new();
        for argument in request.args_from(1) {
            let Some(room @ 1..) = REPEATED.checked_sub(arguments.len()) else {
                break;
            };
            arguments = format!("{arguments}{quote}{}{quote}{gap}", repeated(argument, room));
        }
        let name = repeated(request.arg(0), REPEATED);
        let mut text = format!("ERR unknown command {quote}{name}{quote}");
        if request.len() > 1 || !self.omits_no_arguments {
            text = format!("{text}, with args beginning with: {arguments}");
        }
        if request.arg_is(0, "sentinel") {
            text += NO_SENTINEL;
        }
        error_reply(&text)
    }

    /// The error for a command or subcommand with too few or too many arguments.
    pub(crate) fn wrong_arity(&self, command: &Command, request: &Request) -> Bytes {
        match self.subcommand_of(request) {
            Some(_) if self.is_before_redis_7 => self.unknown_subcommand(request),
            Some(name) => wrong_arity(&name),
            None if self.capitalised.contains(command.name) => {
                wrong_arity(&command.name.to_ascii_uppercase())
            }
            None => wrong_arity(command.name),
        }
    }

    fn unknown_subcommand(&self, request: &Request) -> Bytes {
        let what = if self.is_before_redis_7 {
            "Unknown subcommand or wrong number of arguments for"
        } else {
            "unknown subcommand"
        };
        let word = repeated(request.arg(1), REPEATED);
        let name = repeated(request.arg(0), MAX_NAME).to_ascii_uppercase();
        error_reply(&format!("ERR {what} '{word}'. Try {name} HELP."))
    }

    /// The name of a request's subcommand, such as `client|id`, whether or not a store has it.
    fn subcommand_of(&self, request: &Request) -> Option<String> {
        let name = repeated(request.arg(0), MAX_NAME).to_ascii_lowercase();
        let has_subcommands = self.arities.contains_key(&format!("{name}|help"))
            || AclCommand::named(name.as_bytes()).is_some_and(|it| it.has_subcommands);
        let word = &request.arg(1)[..request.arg(1).len().min(MAX_NAME)];
        let word = String::from_utf8_lossy(word).to_ascii_lowercase();
        (has_subcommands && request.len() > 1).then(|| format!("{name}|{word}"))
    }

    /// Returns the error that the store itself would give for this request, if any. It is called
    /// for commands that have subcommands, and for commands that a ring refuses. A subcommand that
    /// the engine implements is not reported as unknown, even if the store lacks it.
    pub(super) fn objection(&self, command: &'static Command, request: &Request) -> Option<Bytes> {
        let is_refused = matches!(command.class, Class::Refused(_));
        let is_served = || command.for_request(request).objection(request).is_none();
        let arity = self.arities.get(command.name);
        if is_refused && arity.is_none() && !self.arities.is_empty() {
            return Some(self.unknown(request));
        }
        let subcommand = self.subcommand_of(request);
        let name = subcommand.as_deref().unwrap_or(command.name);
        match self.arities.get(name) {
            Some(arity) if !fits(*arity, request.len()) => {
                return Some(self.wrong_arity(command, request));
            }
            None if subcommand.is_some() && (is_refused || !is_served()) => {
                // A store before Redis 7 does not list its subcommands, so use the engine's own ACL
                // table to tell whether this subcommand exists. Skip that for a refused command
                // such as `CLUSTER`, where the store reports that cluster support is disabled
                // before it checks the subcommand.
                let lacks = if self.arities.is_empty() || self.is_before_redis_7 {
                    !is_refused && AclCommand::named(name.as_bytes()).is_none()
                } else {
                    true
                };
                return lacks.then(|| self.unknown_subcommand(request));
            }
            _ => {}
        }
        let (setting, _) = self.closed.iter().find(|it| it.1.contains(&name))?;
        Some(error_reply(&format!(
            "ERR {} command not allowed. If the {setting} option is set to \"local\", you can run it \
             from a local connection, otherwise you need to set this option in the configuration \
             file, and then restart the server.",
            command.name.to_ascii_uppercase()
        )))
    }

    /// The error for a request that a subscriber may not send in RESP2.
    pub(crate) fn not_for_subscribers(&self, command: &Command, request: &Request) -> Bytes {
        let subcommand = self.subcommand_of(request);
        let (name, kinds) = match &subcommand {
            _ if self.is_before_redis_7 => (command.name, "P"),
            Some(name) => (name.as_str(), "P|S"),
            None => (command.name, "P|S"),
        };
        error_reply(&format!(
            "ERR Can't execute '{name}': only ({kinds})SUBSCRIBE / ({kinds})UNSUBSCRIBE / PING / QUIT / \
             RESET are allowed in this context"
        ))
    }
}
