//! Checks whether a user's ACL rules allow a request.

use dynomite_protocol::acl::{AclCommand, CATEGORIES, Selector, User, find_category};
use dynomite_protocol::database::Database;
use dynomite_protocol::rescale::OBSTACLES_COMMAND;
use dynomite_protocol::resp::Request;

use super::Users;
use super::accounts::{Rights, UserAccount};
use super::database_use::forbidden_database;
use super::key_use::{allows_key, reads_all_keys, used_keys, writes_all_keys};
use super::sandbox::function_objection;
use crate::command;
use crate::command::{Access, Class, Command, Gather, IndexUse, glob};
use crate::error_text::shown;
use crate::interface::SessionId;
use crate::link::{Topic, TopicKind};

/// Executed: no. Give the client the name and password of a user in `spec.access`.
pub(crate) const NO_LOGIN: &str = "NOAUTH Authentication required.";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Denial<'a> {
    Command(&'static str),
    Database(&'a [u8]),
    Key(&'a [u8]),
    Channel(&'a [u8]),
}

impl Denial<'_> {
    /// Describes the missing permission, in the words of `ACL DRYRUN`.
    pub(super) fn explain(self, user: &User) -> String {
        let what = match self {
            Self::Command(name) => format!("run the '{name}' command"),
            Self::Database(word) => format!("access database {}", shown(word)),
            Self::Key(key) => format!("access the '{}' key", shown(key)),
            Self::Channel(channel) => format!("access the '{}' channel", shown(channel)),
        };
        format!("User {} has no permissions to {what}", user.name)
    }

    fn error(self, user: &User) -> String {
        match self {
            // Executed: no. If the error says that the user "has no permissions" to run the
            // command, extend its permissions in `spec.access`.
            Self::Command(_) => format!("NOPERM {}", self.explain(user)),
            Self::Database(_) => "NOPERM No permissions to access database".to_owned(),
            Self::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Self::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
        }
    }
}

/// A request's command or subcommand, as ACL rules refer to it. Returns `None` for a command that
/// is not in the engine's ACL table.
fn named(command: &Command, request: &Request) -> Option<&'static AclCommand> {
    let named = match command.name {
        "help" => AclCommand::named(&request.arg(0).to_ascii_lowercase()),
        name => AclCommand::named(name.as_bytes()),
    }?;
    let parent = Some(named).filter(|it| it.has_subcommands);
    parent
        .and_then(|it| it.subcommand(request.arg(1)))
        .or(Some(named))
}

pub(crate) fn is_administration(command: &Command, request: &Request) -> bool {
    let found = named(command, request).zip(find_category("admin"));
    found.is_some_and(|(named, admin)| named.is_in(admin))
}

/// Whether an ACL selector allows a command that is not in the engine's ACL table, because only
/// some stores have it.
pub(super) fn allows_unlisted(selector: &Selector, command: &Command) -> bool {
    match command.categories {
        [] => selector.allows_unknown(command.name, &possible_categories(command)),
        named => selector.allows_between(command.name, named, named),
    }
}

/// The ACL categories to which a command may belong, if the engine knows the command only from the
/// store's `COMMAND`. Some categories are ruled out, because the engine forwards such a command
/// only if it is an ordinary command on keys.
fn possible_categories(command: &Command) -> Vec<usize> {
    let other = match command.access {
        Access::Read => "write",
        Access::Write => "read",
    };
    let never = [
        "admin",
        "blocking",
        "connection",
        "pubsub",
        "scripting",
        "transaction",
        other,
    ];
    let places = 0..CATEGORIES.len();
    places
        .filter(|it| !never.contains(&CATEGORIES[*it]))
        .collect()
}

/// Whether an ACL selector allows a pub/sub channel or pattern. As in Redis, a `PSUBSCRIBE` pattern
/// must be identical to the pattern of a rule.
fn allows_topic(selector: &Selector, kind: TopicKind, name: &[u8]) -> bool {
    let allows = |rule: &String| match kind {
        TopicKind::Pattern => rule.as_bytes() == name,
        _ => glob::matches(rule.as_bytes(), name),
    };
    selector.has_all_channels() || selector.channels().iter().any(allows)
}

/// Whether a user may run `MONITOR`. It shows all keys, values and messages, so permission for the
/// command alone is not enough.
fn may_monitor(user: &User) -> bool {
    user.selectors().any(|it| {
        AclCommand::named(b"monitor").is_some_and(|named| it.allows(named, b""))
            && reads_all_keys(it)
            && it.has_all_channels()
            && it.has_all_databases()
    })
}

/// The permission that a user is missing for a request; `None` if one of the user's ACL selectors
/// allows the whole request.
pub(super) fn denial<'a>(
    user: &User,
    database: Database,
    command: &Command,
    request: &'a Request,
) -> Option<Denial<'a>> {
    if is_free(command) {
        return None;
    }
    let named = named(command, request);
    let allows_command = |selector: &&Selector| match named {
        Some(named) => selector.allows(named, request.arg(1)),
        None => allows_unlisted(selector, command),
    };
    let (kind, topics) = match command.name {
        "publish" | "spublish" => (TopicKind::Channel, 1),
        "subscribe" | "ssubscribe" => (TopicKind::Channel, usize::MAX),
        "psubscribe" => (TopicKind::Pattern, usize::MAX),
        _ => (TopicKind::Channel, 0),
    };
    let forbidden = |it: &Selector| forbidden_database(it, database, (command, named), request);
    let mut selectors = user
        .selectors()
        .filter(|it| forbidden(it).is_none())
        .peekable();
    if selectors.peek().is_none() {
        return user.selectors().find_map(forbidden).map(Denial::Database);
    }
    let keys = used_keys(command, request);
    let allows_unnamed_keys = |it: &Selector| match command.class {
        // Require write access to all keys too, because `FT.DROPINDEX` may delete the indexed
        // documents.
        Class::Search(IndexUse::Change) => reads_all_keys(it) && writes_all_keys(it),
        Class::Search(_) | Class::WholeRing(Gather::OneNode) => reads_all_keys(it),
        _ => true,
    };
    let mut denial = Denial::Command(named.map_or(command.name, |it| it.name));
    for selector in selectors.filter(allows_command) {
        let mut topics = request.args_from(1).take(topics);
        let key = keys
            .clone()
            .find(|(key, wanted)| !allows_key(selector, key, *wanted));
        denial = match key {
            Some((key, _)) => Denial::Key(key),
            None if !allows_unnamed_keys(selector) => Denial::Key(b"*"),
            None => Denial::Channel(topics.find(|it| !allows_topic(selector, kind, it))?),
        };
    }
    Some(denial)
}

/// The error with which to refuse a user's request; `None` if the user's ACL rules allow it.
pub(super) fn objection(
    user: &User,
    database: Database,
    command: &Command,
    request: &Request,
) -> Option<String> {
    if let Some(denial) = denial(user, database, command, request) {
        return Some(denial.error(user));
    }
    let reads_all = |it: &Selector, database| reads_all_keys(it) && it.allows_database(database);
    match command.name {
        "sort" | "sort_ro" => {
            let (option, named) = (command::sort_pattern(request)?, named(command, request)?);
            let allows =
                |it: &Selector| it.allows(named, request.arg(1)) && reads_all(it, database);
            let text =
                format!("ERR {option} option of SORT denied due to insufficient ACL permissions.");
            (!user.selectors().any(allows)).then_some(text)
        }
        OBSTACLES_COMMAND => (!user.selectors().any(|it| reads_all(it, Database::ZERO)))
            .then(|| "NOPERM This command needs permission to read all keys".to_owned()),
        "monitor" => (!may_monitor(user)).then(|| {
            "NOPERM MONITOR shows all keys and channels: it needs a user with %R~*, &* and alldbs"
                .to_owned()
        }),
        _ => function_objection(command),
    }
}

/// Whether every client may send this command, even before it has authenticated.
pub(super) fn is_free(command: &Command) -> bool {
    matches!(command.name, "auth" | "hello" | "quit" | "reset")
}

/// Why a client may not send a request.
pub(crate) enum Forbidden {
    WithoutLogin,
    /// The ACL rules of the client's user forbid the request. The string is the error to return.
    ByRules(String),
}

impl Users {
    pub(crate) fn check(
        &self,
        id: SessionId,
        database: Database,
        command: &Command,
        request: &Request,
    ) -> Option<Forbidden> {
        match self.rights_of(id) {
            Rights::All => None,
            Rights::None => (!is_free(command)).then_some(Forbidden::WithoutLogin),
            Rights::Of(account) => {
                objection(&account.user, database, command, request).map(Forbidden::ByRules)
            }
        }
    }
}

impl UserAccount {
    pub(crate) fn may_run(&self, database: Database, command: &Command, request: &Request) -> bool {
        objection(&self.user, database, command, request).is_none()
    }

    pub(crate) fn may_subscribe(&self, topic: &Topic) -> bool {
        if topic.kind == TopicKind::Monitor {
            return may_monitor(&self.user);
        }
        self.user
            .selectors()
            .any(|it| allows_topic(it, topic.kind, &topic.name))
    }
}
