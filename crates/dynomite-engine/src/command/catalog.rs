//! Looks up the commands that this node knows. These are the commands of the built-in table, plus
//! any others that the local store lists, such as commands of newer Redis releases and of modules.

use std::collections::HashMap;

use bytes::Bytes;
use dynomite_protocol::acl::find_category;
use dynomite_protocol::resp::{Request, reply};
use dynomite_protocol::store::{Info, Module, Vendor};

use super::refusal::Refusal;
use super::search::NOT_OFFERED;
use super::table::row;
use super::{
    Access, Class, Command, Greeting, Keys, MAX_NAME, Vocabulary, Wording, in_table, is_of_module,
    lookup,
};
use crate::error_text;
use crate::limits::MAX_LEARNED_COMMANDS;

/// The error for a module's command that arrives before the store has listed its commands. It is a
/// `LOADING` error, because clients would treat "unknown command" as permanent.
const NO_MODULES_YET: &[u8] =
    b"-LOADING Dynomite: Not executed: this node's store has not listed its modules yet; try again, or use another node\r\n";

/// A feature that only some kinds or releases of stores have.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum StoreAbility {
    /// `SET ... PXAT`, which Redis 6.2 introduced together with `GETEX`.
    AbsoluteExpiry,
    /// The commands of Redis 7, such as `LMPOP`.
    MultiPop,
    /// `CLIENT TRACKING`.
    Tracking,
    /// The store's answer to `COMMAND` has the correct keys and flags of each command.
    Descriptions,
    /// The store's client limits can be lifted, so that the engine can enforce them instead.
    LiftedLimits,
    /// After `HELLO 3`, the store answers with the same RESP3 types as Redis.
    Resp3,
}

impl StoreAbility {
    const ALL: [Self; 6] = [
        Self::AbsoluteExpiry,
        Self::MultiPop,
        Self::Tracking,
        Self::Descriptions,
        Self::LiftedLimits,
        Self::Resp3,
    ];
}

/// The flags in `COMMAND` that make the engine refuse a command which only the store knows. Such a
/// command could disturb the store connection that all clients share, or its keys have no fixed
/// positions.
const UNSUITABLE: &[&str] = &["admin", "blocking", "movablekeys", "noscript", "pubsub"];

#[derive(Debug)]
#[expect(clippy::struct_excessive_bools, reason = "independent facts")]
pub(crate) struct Catalog {
    vocabulary: &'static Vocabulary,
    by_name: HashMap<Vec<u8>, &'static Command>,
    /// The abilities that the store does not have. A store that does not list its commands is
    /// assumed to have all abilities.
    lacks: Vec<StoreAbility>,
    /// The commands that would make the store close its connection. `None` for a store that
    /// tolerates unknown commands. See [`Greeting::fatal_commands`].
    fatal_commands: Option<Vec<&'static str>>,
    wording: Wording,
    has_touch: bool,
    has_redis_modules: bool,
    has_search: bool,
    is_greeted: bool,
}

/// Returns the command's name, in lower case, from one element of the answer to `COMMAND`.
pub(crate) fn name_of(description: &Bytes) -> Option<String> {
    let name = reply::string(reply::elements(description)?.first()?)?;
    String::from_utf8(name.to_ascii_lowercase()).ok()
}

fn described(name: &str, description: &Bytes) -> Option<Command> {
    let [_, arity, flags, first, last, step, rest @ ..] = &reply::elements(description)?[..] else {
        return None;
    };
    let arity = i16::try_from(reply::integer(arity)?).ok()?;
    let is_of_module = is_of_module(name.as_bytes());
    let flags = reply::elements(flags)?;
    let has = |flag: &&str| flags.contains(&format!("+{flag}\r\n").into());
    let categories = rest
        .first()
        .filter(|_| is_of_module)
        .map_or(&[][..], |it| categories_in(it, has(&"write")));
    if let Some(known) = lookup(name.as_bytes()) {
        return Some(Command {
            // Keep the built-in table's arity if the module declares none (-1). Such a module
            // checks the arguments itself, but the engine needs the keys to be present.
            arity: if arity == -1 { known.arity } else { arity },
            needs_decider: in_table(name.as_bytes()).is_none(),
            categories,
            ..*known
        });
    }
    let places = [first, last, step].map(|it| reply::integer(it).unwrap_or(0));
    let access = if has(&"readonly") {
        Access::Read
    } else {
        Access::Write
    };
    let class = match (places, access) {
        _ if name.starts_with("ft.") => Class::Refused(Refusal::OfModule(NOT_OFFERED)),
        _ if UNSUITABLE.iter().any(has) => Class::Refused(Refusal::NotBuilt),
        ([1, 1, _], _) => Class::Keyed(Keys::First),
        // Accept other key positions only for reads and for module commands. The code that repairs
        // a replica's diverged keys assumes that the first argument of an unknown write is its only
        // key.
        ([first @ (1..), last, step @ (1..)], _) if access == Access::Read || is_of_module => {
            let keys = Keys::Declared(
                first.try_into().ok()?,
                last.try_into().ok()?,
                step.try_into().ok()?,
            );
            Class::Keyed(keys)
        }
        _ => Class::Refused(Refusal::NotBuilt),
    };
    Some(Command {
        // Let a single store execute the command for all replicas, because it may be
        // non-deterministic.
        needs_decider: true,
        categories,
        ..row("", arity, access, class)
    })
}

/// Parses a command's ACL categories. The list is leaked, like the command itself. If `writes` is
/// set, the command is put into `@write`, even if its module omits that category.
fn categories_in(list: &Bytes, writes: bool) -> &'static [usize] {
    let mut names = reply::elements(list).unwrap_or_default();
    if writes && !names.is_empty() {
        names.push(Bytes::from_static(b"+@write"));
    }
    let find =
        |name: &Bytes| find_category(str::from_utf8(name.strip_prefix(b"+@")?).ok()?.trim_end());
    names.iter().filter_map(find).collect::<Vec<_>>().leak()
}

impl Catalog {
    pub(crate) fn new(vocabulary: &'static Vocabulary) -> Self {
        Self {
            vocabulary,
            by_name: HashMap::new(),
            lacks: Vec::new(),
            fatal_commands: None,
            wording: Wording::default(),
            has_touch: false,
            has_redis_modules: false,
            has_search: false,
            is_greeted: false,
        }
    }

    pub(crate) fn vocabulary(&self) -> &'static Vocabulary {
        self.vocabulary
    }

    pub(crate) fn take_greeting(&mut self, greeting: &Greeting) {
        self.lacks.clear();
        self.is_greeted = true;
        let mut needed = Module::Search.settings().iter();
        self.has_search = needed.all(|(name, value)| greeting.has_setting(name, value));
        let known = std::mem::replace(&mut self.fatal_commands, greeting.fatal_commands.clone());
        if let Some(fatal) = &self.fatal_commands {
            if known.is_none() {
                tracing::warn!(
                    lacking = fatal.len(),
                    "the store closes its connection at an unknown command, as ARDB does: the ring stays classical, \
                     and refuses scripts, blocking commands and the commands that the store does not have"
                );
            }
            self.lacks.extend(StoreAbility::ALL);
        }
        let Some(commands) = reply::elements(&greeting.commands) else {
            return;
        };
        if self.has(StoreAbility::Descriptions) {
            self.wording = Wording::new(&commands, greeting);
            self.learn(&commands);
            let server = Info::parse(str::from_utf8(&greeting.server).unwrap_or_default());
            self.has_redis_modules = server.release().is_some() && server.vendor() == Vendor::Redis;
        }
        let lacks = |name| !commands.iter().filter_map(name_of).any(|it| it == name);
        self.has_touch = !lacks("touch");
        if lacks("getex") {
            tracing::warn!(
                "the store is older than Redis 6.2: expiry times are sent to it as relative TTLs"
            );
            self.lacks.push(StoreAbility::AbsoluteExpiry);
        }
        if lacks("lmpop") {
            self.lacks.push(StoreAbility::MultiPop);
        }
    }

    /// Adds the commands from the elements of a store's answer to `COMMAND`.
    pub(crate) fn learn(&mut self, descriptions: &[Bytes]) {
        for description in descriptions {
            let is_new = |name: &String| {
                let name = name.as_bytes();
                let lacks_row = is_of_module(name) || self.vocabulary.find(name).is_none();
                name.len() <= MAX_NAME && lacks_row && !self.by_name.contains_key(name)
            };
            if let Some(name) = name_of(description).filter(is_new)
                && self.by_name.len() < MAX_LEARNED_COMMANDS
                && let Some(command) = described(&name, description)
            {
                // Leak the command, because requests hold `&'static` references to their commands.
                // The leak is bounded, and happens once per name.
                let name: &'static str = name.leak();
                let command = Box::leak(Box::new(Command { name, ..command }));
                self.by_name.insert(name.into(), command);
            }
        }
    }

    /// The command of this name, from the table or from the store.
    pub(crate) fn find(&self, name: &[u8]) -> Option<&'static Command> {
        match self.vocabulary.find(name) {
            Some(known) if !is_of_module(name) => Some(known),
            known => {
                let name = (name.len() <= MAX_NAME).then(|| name.to_ascii_lowercase())?;
                self.by_name.get(&name).copied().or(known)
            }
        }
    }

    /// The commands that only some stores have, in no particular order.
    pub(crate) fn of_store(&self) -> impl Iterator<Item = &'static Command> {
        self.vocabulary
            .commands
            .iter()
            .chain(self.by_name.values().copied())
    }

    /// Whether the store's modules are Redis' own, whose answers differ between RESP2 and RESP3.
    /// Valkey's modules give the same answers in both protocols.
    pub(crate) fn has_redis_modules(&self) -> bool {
        self.has_redis_modules
    }

    /// Whether the store has the Search module, configured with the settings that a ring needs for
    /// search. The module alone does not count, because the Redis 8 image loads it by default. A
    /// ring that merely uses this image must keep its numbered databases, which a ring with search
    /// gives up.
    pub(crate) fn has_search(&self) -> bool {
        self.has_search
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

    /// Whether this command would make the store close the connection that all clients share. That
    /// includes scripts, because the engine sends an unknown command after each script to mark the
    /// end of its answer (see `store/fence.rs`).
    pub(crate) fn is_fatal(&self, command: &Command) -> bool {
        self.fatal_commands.as_ref().is_some_and(|fatal| {
            let needs_script = matches!(
                command.class,
                Class::Script | Class::Function | Class::Everywhere | Class::Blocking(_)
            );
            needs_script || fatal.contains(&command.name)
        })
    }

    pub(crate) fn command_of(&self, request: &Request) -> Result<&'static Command, Bytes> {
        let Some(command) = self.find(request.arg(0)) else {
            if !self.is_greeted && is_of_module(request.arg(0)) {
                return Err(Bytes::from_static(NO_MODULES_YET));
            }
            return Err(self.wording.unknown(request));
        };
        if self.is_fatal(command) && command.class != Class::Own {
            // Executed: no. Use another command, or a newer release of the store.
            let text = "ERR Dynomite: COMMAND is not supported by this ring's store, which would close its connection";
            return Err(error_text::about(command.name, text));
        }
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
            (
                "newmget",
                "readonly",
                [1, -1],
                Class::Keyed(Keys::Declared(1, -1, 1)),
            ),
            (
                "new.merge",
                "write",
                [2, 3],
                Class::Keyed(Keys::Declared(2, 3, 1)),
            ),
            ("JSON.MSET", "write", [1, 1], Class::Keyed(Keys::Triples)),
            (
                "FT.SUGADD",
                "write",
                [1, 1],
                Class::Refused(Refusal::OfModule(NOT_OFFERED)),
            ),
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

    #[test]
    fn a_modules_command_is_not_unknown_before_the_store_has_answered() {
        let refusal =
            Catalog::new(&Vocabulary::TABLE).command_of(&Request::from_args(&["BF.ADD", "a", "b"]));
        assert!(refusal.unwrap_err().starts_with(b"-LOADING"));
    }
}
