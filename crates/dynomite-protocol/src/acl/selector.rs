//! Implements a Redis ACL selector, which is a set of permissions for commands, keys, pub/sub
//! channels and databases.

use std::collections::BTreeSet;
use std::fmt;

use super::categories::{is_unlisted, module_category};
use super::{AclCommand, AclMistake, CATEGORIES, find_category, has_space};
use crate::database::Database;

/// How a command accesses a key, or which access a key pattern allows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// The command reveals only metadata of the value, such as its type or length.
    Touch,
    /// The command returns or copies the value.
    Read,
    Write,
    ReadWrite,
}

impl KeyUse {
    pub fn covers(self, wanted: Self) -> bool {
        self == wanted || self == Self::ReadWrite || wanted == Self::Touch
    }
}

/// A rule such as `~app:*` or `%R~shared:*`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct KeyPattern {
    /// A glob pattern, as for `KEYS`.
    pub pattern: String,
    pub right: KeyUse,
}

/// What a rule with `+` or `-` allows or forbids.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Named {
    /// A category, by its index in [`CATEGORIES`].
    Category(usize),
    /// A subcommand, or a command with all its subcommands.
    Command(&'static str),
    /// A command without subcommands, with this first argument: `+select|0`.
    FirstArgument(&'static str, String),
    /// A command that only the store knows, such as `vadd` or `bf.add`.
    Unlisted(String),
}

impl Named {
    fn parse(name: &str, allows: bool) -> Option<Self> {
        if let Some(category) = name.strip_prefix('@') {
            return find_category(category).map(Self::Category);
        }
        if let Some(command) = AclCommand::named(name.as_bytes()) {
            return Some(Self::Command(command.name));
        }
        let (parent, argument) = name.split_once('|').unwrap_or((name, ""));
        let Some(command) = AclCommand::named(parent.as_bytes()) else {
            return is_unlisted(parent).then(|| Self::Unlisted(name.to_owned()));
        };
        let is_argument = !argument.is_empty() && !argument.contains('|');
        (allows && is_argument && !command.has_subcommands)
            .then(|| Self::FirstArgument(command.name, argument.to_owned()))
    }

    fn includes(&self, command: &AclCommand, first_argument: &[u8]) -> bool {
        match self {
            Self::Unlisted(_) => false,
            Self::Category(category) => command.is_in(*category),
            Self::Command(name) => is_or_is_below(command.name, name),
            Self::FirstArgument(name, argument) => {
                command.name == *name && first_argument.eq_ignore_ascii_case(argument.as_bytes())
            }
        }
    }

    fn replaces(&self, earlier: &Self) -> bool {
        match (self, earlier) {
            (Self::Command(name), Self::Command(earlier) | Self::FirstArgument(earlier, _)) => {
                is_or_is_below(earlier, name)
            }
            _ => self == earlier,
        }
    }
}

fn is_or_is_below(name: &str, command: &str) -> bool {
    let rest = name.strip_prefix(command);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
}

/// A user's root permissions (the rules outside of parentheses), or the permissions within one pair
/// of parentheses.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Selector {
    begins_with_all: bool,
    /// The command rules, each with `true` for `+` and `false` for `-`. The last rule that matches
    /// a command decides.
    commands: Vec<(bool, Named)>,
    keys: Vec<KeyPattern>,
    channels: Vec<String>,
    /// The allowed databases; `None` allows all. Numbers above 15 are accepted, because the file
    /// may come from a server with more databases.
    databases: Option<BTreeSet<u32>>,
}

fn all_keys() -> KeyPattern {
    KeyPattern {
        pattern: "*".to_owned(),
        right: KeyUse::ReadWrite,
    }
}

impl Selector {
    pub(super) fn everything() -> Self {
        Self {
            begins_with_all: true,
            commands: Vec::new(),
            keys: vec![all_keys()],
            channels: vec!["*".to_owned()],
            databases: None,
        }
    }

    /// Whether the selector allows a command. The command's keys and pub/sub channels are not
    /// checked.
    pub fn allows(&self, command: &AclCommand, first_argument: &[u8]) -> bool {
        let mut rules = self.commands.iter().rev();
        let last = rules.find(|(_, named)| named.includes(command, first_argument));
        last.map_or(self.begins_with_all, |(allows, _)| *allows)
    }

    /// Whether the selector allows a command that is missing from the table of [`AclCommand`]s.
    /// Only `+@all`, the command's name or its module's category can allow it. `categories` are
    /// those that the command might be in, and a rule that denies any of them forbids it.
    pub fn allows_unknown(&self, name: &str, categories: &[usize]) -> bool {
        self.allows_between(name, &[], categories)
    }

    /// Like [`Self::allows_unknown`], for a command whose categories are partly known. The command
    /// is certainly in the categories `surely`, so a rule that allows one of them allows it. It
    /// might be in the categories `perhaps`, so a rule that denies one of them forbids it.
    pub fn allows_between(&self, name: &str, surely: &[usize], perhaps: &[usize]) -> bool {
        let last = self
            .commands
            .iter()
            .rev()
            .find(|(allows, named)| match named {
                Named::Category(it) if *allows => {
                    surely.contains(it) || module_category(name) == Some(*it)
                }
                Named::Category(it) => perhaps.contains(it),
                // The subcommand is not known here, so a rule that denies any subcommand forbids
                // the whole command.
                Named::Unlisted(it) => it == name || !allows && is_or_is_below(it, name),
                _ => false,
            });
        last.map_or(self.begins_with_all, |(allows, _)| *allows)
    }

    /// Every allowed command and subcommand, and `command|argument` for each allowed first argument.
    pub fn allowed_names(&self) -> Vec<String> {
        let whole = AclCommand::all().filter(|it| !it.has_subcommands && self.allows(it, b""));
        let partial = self.commands.iter().filter_map(|(_, named)| {
            let Named::FirstArgument(name, argument) = named else {
                return None;
            };
            self.allows(AclCommand::named(name.as_bytes())?, argument.as_bytes())
                .then(|| format!("{name}|{argument}"))
        });
        whole.map(|it| it.name.to_owned()).chain(partial).collect()
    }

    /// Whether the selector has `+@all`, and no later rule forbids a command.
    pub fn has_all_commands(&self) -> bool {
        self.begins_with_all && self.commands.iter().all(|(allows, _)| *allows)
    }

    pub fn has_all_keys(&self) -> bool {
        matches!(&self.keys[..], [only] if only.pattern == "*" && only.right == KeyUse::ReadWrite)
    }

    pub fn has_all_channels(&self) -> bool {
        self.channels == ["*"]
    }

    pub fn has_all_databases(&self) -> bool {
        self.databases.is_none()
    }

    pub fn allows_database(&self, database: Database) -> bool {
        let listed = self.databases.as_ref();
        listed.is_none_or(|it| it.contains(&database.number().into()))
    }

    pub fn keys(&self) -> &[KeyPattern] {
        &self.keys
    }

    pub fn channels(&self) -> &[String] {
        &self.channels
    }

    /// The selector's rules for commands, as `ACL GETUSER` shows them.
    pub fn command_rules(&self) -> String {
        let sign = |allows| if allows { '+' } else { '-' };
        let mut rules = vec![format!("{}@all", sign(self.begins_with_all))];
        for (allows, named) in &self.commands {
            let sign = sign(*allows);
            rules.push(match named {
                Named::Category(category) => format!("{sign}@{}", CATEGORIES[*category]),
                Named::Unlisted(name) => format!("{sign}{name}"),
                Named::Command(name) => format!("{sign}{name}"),
                Named::FirstArgument(name, argument) => format!("{sign}{name}|{argument}"),
            });
        }
        rules.join(" ")
    }

    /// The selector's rules for keys, as `ACL GETUSER` shows them.
    pub fn key_rules(&self) -> String {
        let rules = self.keys.iter().map(|key| match key.right {
            KeyUse::Read => format!("%R~{}", key.pattern),
            KeyUse::Write => format!("%W~{}", key.pattern),
            _ => format!("~{}", key.pattern),
        });
        rules.collect::<Vec<_>>().join(" ")
    }

    /// The selector's rules for pub/sub channels, as `ACL GETUSER` shows them.
    pub fn channel_rules(&self) -> String {
        let rules = self.channels.iter().map(|pattern| format!("&{pattern}"));
        rules.collect::<Vec<_>>().join(" ")
    }

    /// The selector's rule for databases, as `ACL GETUSER` shows it; `None` if it allows all
    /// databases.
    pub fn database_rule(&self) -> Option<String> {
        let numbers: Vec<String> = self
            .databases
            .as_ref()?
            .iter()
            .map(u32::to_string)
            .collect();
        let start = if numbers.is_empty() { "" } else { "db=" };
        Some(format!("{start}{}", numbers.join(",")))
    }

    pub(super) fn apply(&mut self, rule: &str) -> Result<(), AclMistake> {
        if has_space(rule) {
            return Err(AclMistake::Syntax);
        }
        let lower = rule.to_ascii_lowercase();
        match (lower.as_str(), rule.split_at_checked(1)) {
            ("allkeys" | "~*", _) => self.keys = vec![all_keys()],
            ("alldbs", _) => self.databases = None,
            ("resetdbs", _) => self.databases = Some(BTreeSet::new()),
            (word, _) if word.starts_with("db=") => {
                let numbers: Result<_, _> = word[3..].split(',').map(str::parse::<u32>).collect();
                self.databases = Some(numbers.map_err(|_| AclMistake::BadDatabases)?);
            }
            ("resetkeys", _) => self.keys.clear(),
            ("allchannels" | "&*", _) => self.channels = vec!["*".to_owned()],
            ("resetchannels", _) => self.channels.clear(),
            (word @ ("allcommands" | "+@all" | "nocommands" | "-@all"), _) => {
                self.begins_with_all = matches!(word, "allcommands" | "+@all");
                self.commands.clear();
            }
            (_, Some(("~", pattern))) => self.add_keys(pattern, KeyUse::ReadWrite)?,
            (_, Some(("%", rest))) => {
                let (letters, pattern) = rest.split_once('~').ok_or(AclMistake::Syntax)?;
                self.add_keys(pattern, right_of(letters).ok_or(AclMistake::Syntax)?)?;
            }
            (_, Some(("&", pattern))) => self.add_channels(pattern)?,
            (_, Some((sign @ ("+" | "-"), _))) => {
                let allows = sign == "+";
                let named = Named::parse(&lower[1..], allows).ok_or(AclMistake::UnknownName)?;
                self.add_commands(allows, named);
            }
            _ => return Err(AclMistake::Syntax),
        }
        Ok(())
    }

    fn add_commands(&mut self, allows: bool, named: Named) {
        self.commands
            .retain(|(_, earlier)| !named.replaces(earlier));
        self.commands.push((allows, named));
    }

    pub(super) fn replace_database_rule(&mut self) {
        match self.databases.take().map(|it| it.contains(&0)) {
            // Forbid one command, `MOVE`, so that this user's scripts stay in database 0. The
            // engine lets a script switch databases only if its user has all permissions.
            Some(true) if self.has_all_commands() => {
                self.add_commands(false, Named::Command("move"));
            }
            Some(false) => {
                self.keys.clear();
                let categories = ["keyspace", "read", "write"].map(find_category);
                for category in categories.into_iter().flatten() {
                    self.add_commands(false, Named::Category(category));
                }
            }
            _ => {}
        }
    }

    fn add_keys(&mut self, pattern: &str, right: KeyUse) -> Result<(), AclMistake> {
        if self.has_all_keys() {
            return Err(AclMistake::KeysAfterAll);
        }
        match self.keys.iter_mut().find(|key| key.pattern == pattern) {
            Some(key) if key.right == right => {}
            Some(key) => key.right = KeyUse::ReadWrite,
            None => self.keys.push(KeyPattern {
                pattern: pattern.to_owned(),
                right,
            }),
        }
        if self.keys.contains(&all_keys()) {
            self.keys = vec![all_keys()];
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &str) -> Result<(), AclMistake> {
        if self.has_all_channels() {
            return Err(AclMistake::ChannelsAfterAll);
        }
        if !self.channels.iter().any(|known| known == pattern) {
            self.channels.push(pattern.to_owned());
        }
        Ok(())
    }
}

/// The key permission that the letters between `%` and `~` grant.
fn right_of(letters: &str) -> Option<KeyUse> {
    if !letters.chars().all(|letter| "rRwW".contains(letter)) {
        return None;
    }
    match (letters.contains(['r', 'R']), letters.contains(['w', 'W'])) {
        (true, true) => Some(KeyUse::ReadWrite),
        (true, false) => Some(KeyUse::Read),
        (false, true) => Some(KeyUse::Write),
        (false, false) => None,
    }
}

impl fmt::Display for Selector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let reset = if self.has_all_channels() {
            ""
        } else {
            "resetchannels"
        };
        for rules in [&self.key_rules(), reset, &self.channel_rules()] {
            if !rules.is_empty() {
                write!(f, "{rules} ")?;
            }
        }
        match self.database_rule().as_deref() {
            // Leave out `alldbs`, which engines of some older releases cannot parse.
            None => {}
            Some("") => f.write_str("resetdbs ")?,
            Some(rule) => write!(f, "{rule} ")?,
        }
        f.write_str(&self.command_rules())
    }
}
