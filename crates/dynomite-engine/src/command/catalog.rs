//! The commands that this node knows: the table, and the further commands of the local store, such as
//! those of later releases and of modules.

use std::collections::HashMap;

use bytes::Bytes;
use dynomite_protocol::resp::{Request, reply};

use super::refusal::Refusal;
use super::table::row;
use super::{Access, Class, Command, Greeting, Keys, MAX_NAME, Vocabulary, Wording};
use crate::limits::MAX_LEARNED_COMMANDS;

/// Something that not every store can do.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreAbility {
    /// `SET ... PXAT`, which came with `GETEX` in Redis 6.2.
    AbsoluteExpiry,
    /// The commands of Redis 7, such as `LMPOP`.
    MultiPop,
    /// `CLIENT TRACKING`.
    Tracking,
    /// `COMMAND` has the true keys and flags of each command.
    Descriptions,
    /// Its limits for clients can be lifted, so that the engine enforces them.
    LiftedLimits,
}

/// Flags of commands that could disturb the shared connection, or have no fixed places for keys.
const UNSUITABLE: &[&str] = &["admin", "blocking", "movablekeys", "noscript", "pubsub"];

#[derive(Debug)]
pub(crate) struct Catalog {
    vocabulary: &'static Vocabulary,
    by_name: HashMap<Vec<u8>, &'static Command>,
    /// A store that does not list its commands is presumed to lack nothing.
    lacks: Vec<StoreAbility>,
    wording: Wording,
    has_touch: bool,
}

/// The name of an element of the answer to `COMMAND`, in lower case.
pub(crate) fn name_of(description: &Bytes) -> Option<String> {
    let name = reply::string(reply::elements(description)?.first()?)?;
    String::from_utf8(name.to_ascii_lowercase()).ok()
}

fn described(description: &Bytes) -> Option<Command> {
    let [_, arity, flags, first, last, step, ..] = &reply::elements(description)?[..] else {
        return None;
    };
    let flags = reply::elements(flags)?;
    let has = |flag: &&str| flags.contains(&format!("+{flag}\r\n").into());
    let places = [first, last, step].map(|it| reply::integer(it).unwrap_or(0));
    let access = if has(&"readonly") {
        Access::Read
    } else {
        Access::Write
    };
    let class = match (places, access) {
        _ if UNSUITABLE.iter().any(has) => Class::Refused(Refusal::NotBuilt),
        ([1, 1, _], _) => Class::Keyed(Keys::First),
        // A repair takes the first argument of an unknown write for its only key.
        ([1, 2, 1], Access::Read) => Class::Keyed(Keys::FirstTwo),
        ([1, -1, 1], Access::Read) => Class::Keyed(Keys::All),
        _ => Class::Refused(Refusal::NotBuilt),
    };
    let arity = i16::try_from(reply::integer(arity)?).ok()?;
    Some(Command {
        // Nothing says whether two stores would come to the same result.
        needs_decider: true,
        ..row("", arity, access, class)
    })
}

impl Catalog {
    pub(crate) fn new(vocabulary: &'static Vocabulary) -> Self {
        Self {
            vocabulary,
            by_name: HashMap::new(),
            lacks: Vec::new(),
            wording: Wording::default(),
            has_touch: false,
        }
    }

    pub(crate) fn vocabulary(&self) -> &'static Vocabulary {
        self.vocabulary
    }

    pub(crate) fn take_greeting(&mut self, greeting: &Greeting) {
        self.lacks.clear();
        let Some(commands) = reply::elements(&greeting.commands) else {
            return;
        };
        if self.has(StoreAbility::Descriptions) {
            self.wording = Wording::new(&commands, greeting);
            self.learn(&commands);
        }
        let lacks = |name| !commands.iter().filter_map(name_of).any(|it| it == name);
        self.has_touch = !lacks("touch");
        if lacks("getex") {
            tracing::warn!("the store is older than Redis 6.2: it gets relative expiry times");
            self.lacks.push(StoreAbility::AbsoluteExpiry);
        }
        if lacks("lmpop") {
            self.lacks.push(StoreAbility::MultiPop);
        }
    }

    /// Takes the elements of a store's answer to `COMMAND`.
    pub(crate) fn learn(&mut self, descriptions: &[Bytes]) {
        for description in descriptions {
            let is_new =
                |name: &String| name.len() <= MAX_NAME && self.find(name.as_bytes()).is_none();
            if let Some(name) = name_of(description).filter(is_new)
                && let Some(command) = described(description)
                && self.by_name.len() < MAX_LEARNED_COMMANDS
            {
                // Requests refer to commands for any time. The leak is bounded, and once per name.
                let name: &'static str = name.leak();
                let command = Box::leak(Box::new(Command { name, ..command }));
                self.by_name.insert(name.into(), command);
            }
        }
    }

    /// The command of this name, from the table or from the store.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        self.vocabulary.find(name).or_else(|| {
            let name = (name.len() <= MAX_NAME).then(|| name.to_ascii_lowercase())?;
            self.by_name.get(&name).copied()
        })
    }

    pub(crate) fn has(&self, ability: StoreAbility) -> bool {
        !self.lacks.contains(&ability) && !self.vocabulary.lacks.contains(&ability)
    }

    pub(crate) fn wording(&self) -> &Wording {
        &self.wording
    }

    pub(crate) fn has_touch(&self) -> bool {
        self.has_touch
    }

    pub(crate) fn command_of(&self, request: &Request) -> Result<&'static Command, Bytes> {
        let Some(command) = self.find(request.arg(0)) else {
            return Err(self.wording.unknown(request));
        };
        if (!command.subcommands.is_empty() || matches!(command.class, Class::Refused(_)))
            && let Some(error) = self.wording.objection(command, request)
        {
            return Err(error);
        }
        let command = command.for_request(request);
        if let Some(error) = command.objection(request) {
            return Err(error);
        }
        if !command.accepts(request.len()) {
            return Err(self.wording.wrong_arity(command, request));
        }
        let review = self.vocabulary.review;
        review.map_or(Ok(command), |review| review(command, request))
    }

    pub(crate) fn command_to_pass_on(&self, request: &Request) -> Result<&'static Command, Bytes> {
        let command = self.command_of(request)?;
        if command.blocks(request) {
            return Err(Refusal::Blocking.reply(command.name));
        }
        Ok(command)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_commands_with_plain_keys_are_passed_on() {
        let refused = Class::Refused(Refusal::NotBuilt);
        for (name, flag, [first, last], class) in [
            ("NEW.SET", "write", [1, 1], Class::Keyed(Keys::First)),
            ("newmget", "readonly", [1, -1], Class::Keyed(Keys::All)),
            ("newmerge", "write", [1, -1], refused),
            ("newpop", "blocking", [1, 1], refused),
            ("newdebug", "admin", [1, 1], refused),
            ("newmode", "readonly", [0, 0], refused),
            ("save", "write", [1, 1], Class::Refused(Refusal::OneNode)),
        ] {
            let description = format!(
                "*6\r\n${}\r\n{name}\r\n:-2\r\n*1\r\n+{flag}\r\n:{first}\r\n:{last}\r\n:1\r\n",
                name.len()
            );
            let mut learned = Catalog::new(&Vocabulary::TABLE);
            learned.learn(&[description.into(), Bytes::from_static(b"$-1\r\n")]);
            let found = learned.find(name.as_bytes()).map(|it| it.class);
            assert_eq!(found, Some(class), "{name}");
        }
    }
}
