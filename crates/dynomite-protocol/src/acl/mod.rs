//! Parses and prints ACL users and their rules, in the syntax of a Redis `aclfile`.
//!
//! ```text
//! user app on >secret ~app:* &app:* +@all -@dangerous (%R~shared:* +get)
//! ```

mod categories;
mod names;
mod selector;

use std::fmt::{self, Write as _};

use sha2::{Digest, Sha256};

pub use categories::{AclCommand, CATEGORIES, find_category};
pub use names::{is_like_password, list_users, shown_user};
pub use selector::{KeyPattern, KeyUse, Selector};

use crate::limits::{MAX_ACL_FILE, MAX_USER_WORDS, MAX_USERS};

/// The user of a client that gives no user name.
pub const DEFAULT_USER: &str = "default";

/// The length of a SHA-256 hash in hexadecimal.
const HASH_LENGTH: usize = 64;

/// An ACL user, which is one line of an `aclfile`. `Display` writes that line, with hashes in place
/// of passwords.
#[derive(Clone, PartialEq, Eq)]
pub struct User {
    /// The name that a client gives to `AUTH`.
    pub name: String,
    /// The hashes of the user's passwords, from [`password_hash`]. They are ignored for a user with
    /// `nopass`.
    pub passwords: Vec<String>,
    is_on: bool,
    takes_any_password: bool,
    root: Selector,
    further: Vec<Selector>,
}

/// Why an `aclfile` is refused. The error quotes nothing from the file, because any word may be a
/// part of a password.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("line {line}, word {word}: {mistake}")]
pub struct AclError {
    /// The line number, counted from 1.
    pub line: usize,
    /// The position of the word in its line, counted from 1.
    pub word: usize,
    pub mistake: AclMistake,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum AclMistake {
    #[error("a line must begin with `user` and a name without spaces")]
    NoUser,
    #[error("an earlier line defines this user: join the two lines")]
    DuplicateUser,
    #[error(
        "this is not a valid rule of Redis or Valkey: check its spelling; a password follows `>` and has no spaces"
    )]
    Syntax,
    #[error("unknown command or category: ACL CAT lists the known names")]
    UnknownName,
    #[error("`db=` needs numbers with commas between them, as in `db=0,1`")]
    BadDatabases,
    #[error("a password's hash must have 64 characters of 0-9 and a-f")]
    BadHash,
    #[error("the user does not have the password that this rule removes")]
    NoSuchPassword,
    #[error("a key pattern after `~*` or `allkeys` has no effect: put `resetkeys` before it")]
    KeysAfterAll,
    #[error("a channel after `&*` or `allchannels` has no effect: put `resetchannels` before it")]
    ChannelsAfterAll,
    #[error("this selector has no closing parenthesis")]
    OpenSelector,
    #[error(
        "the limit is {MAX_ACL_FILE} bytes, {MAX_USERS} users, and {MAX_USER_WORDS} words in a line"
    )]
    TooLarge,
}

/// The SHA-256 of a password in lower-case hexadecimal, as Redis keeps it.
pub fn password_hash(password: &[u8]) -> String {
    let mut hash = String::with_capacity(HASH_LENGTH);
    for byte in Sha256::digest(password) {
        // Ignore the result, because writing to a `String` cannot fail.
        let _ = write!(hash, "{byte:02x}");
    }
    hash
}

/// Reads an `aclfile`. Unlike Redis, it also accepts comment lines and a byte order mark.
pub fn parse_users(text: &str) -> Result<Vec<User>, AclError> {
    let mut users: Vec<User> = Vec::new();
    let mut bytes = 0;
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    for (line, text) in (1..).zip(text.split_inclusive('\n')) {
        let error = |(word, mistake)| AclError {
            line,
            word,
            mistake,
        };
        bytes += text.len();
        if bytes > MAX_ACL_FILE {
            return Err(error((1, AclMistake::TooLarge)));
        }
        let text = text.trim_matches([' ', '\t', '\r', '\n']);
        if text.is_empty() || text.starts_with('#') {
            continue;
        }
        let user = parse_user(text).map_err(error)?;
        if users.iter().any(|earlier| earlier.name == user.name) {
            return Err(error((2, AclMistake::DuplicateUser)));
        }
        if users.len() == MAX_USERS {
            return Err(error((1, AclMistake::TooLarge)));
        }
        users.push(user);
    }
    Ok(users)
}

/// Reads one line. An error includes the position of the invalid word.
fn parse_user(line: &str) -> Result<User, (usize, AclMistake)> {
    let words: Vec<&str> = line.split(' ').filter(|word| !word.is_empty()).collect();
    if words.len() > MAX_USER_WORDS {
        return Err((MAX_USER_WORDS + 1, AclMistake::TooLarge));
    }
    let mut user = match words[..] {
        ["user", name, ..] if !has_space(name) => User::without_rights(name),
        _ => return Err((1, AclMistake::NoUser)),
    };
    let mut open: Option<(usize, Selector)> = None;
    for (place, &word) in (1..).zip(&words).skip(2) {
        let (start, mut selector, word) = match (open.take(), word.strip_prefix('(')) {
            (Some((start, selector)), _) => (start, selector, word),
            (None, Some(word)) => (place, Selector::default(), word),
            (None, None) => {
                user.apply(word).map_err(|mistake| (place, mistake))?;
                continue;
            }
        };
        let last = word.strip_suffix(')');
        let rule = last.unwrap_or(word);
        // Reject a rule that ends in `)`: when the user is written out again, that parenthesis
        // would close the selector too early.
        if rule.ends_with(')') {
            return Err((place, AclMistake::Syntax));
        }
        if !rule.is_empty() {
            selector.apply(rule).map_err(|mistake| (place, mistake))?;
        }
        match last {
            Some(_) => user.further.push(selector),
            None => open = Some((start, selector)),
        }
    }
    match open {
        Some((start, _)) => Err((start, AclMistake::OpenSelector)),
        None => Ok(user),
    }
}

fn has_space(word: &str) -> bool {
    word.contains([' ', '\t', '\r', '\n', '\x0b', '\x0c', '\0'])
}

fn checked_hash(hash: &str) -> Result<String, AclMistake> {
    let is_digit = |byte| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
    let is_hash = hash.len() == HASH_LENGTH && hash.bytes().all(is_digit);
    is_hash.then(|| hash.to_owned()).ok_or(AclMistake::BadHash)
}

impl User {
    /// The default user for an `aclfile` that does not define it: no password, and all permissions.
    pub fn open_default() -> Self {
        Self {
            is_on: true,
            takes_any_password: true,
            root: Selector::everything(),
            ..Self::without_rights(DEFAULT_USER)
        }
    }

    /// Replaces `db=` rules, which engines of older releases cannot parse. In a ring with only
    /// database 0, the new rules give the same permissions.
    pub fn replace_database_rules(&mut self) {
        self.root.replace_database_rule();
        self.further
            .iter_mut()
            .for_each(Selector::replace_database_rule);
    }

    fn without_rights(name: &str) -> Self {
        Self {
            name: name.to_owned(),
            passwords: Vec::new(),
            is_on: false,
            takes_any_password: false,
            root: Selector::default(),
            further: Vec::new(),
        }
    }

    /// Whether a client can authenticate as this user.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Whether the user has `nopass`.
    pub fn takes_any_password(&self) -> bool {
        self.takes_any_password
    }

    /// The root permissions (the rules outside of parentheses), then each selector. A request is
    /// allowed if a single selector allows all of it.
    pub fn selectors(&self) -> impl Iterator<Item = &Selector> {
        std::iter::once(&self.root).chain(&self.further)
    }

    fn apply(&mut self, rule: &str) -> Result<(), AclMistake> {
        match rule.split_at_checked(1) {
            Some((">", password)) => self.add_password(password_hash(password.as_bytes())),
            Some(("#", hash)) => self.add_password(checked_hash(hash)?),
            Some(("<", password)) => self.remove_password(&password_hash(password.as_bytes()))?,
            Some(("!", hash)) => self.remove_password(&checked_hash(hash)?)?,
            _ => match rule.to_ascii_lowercase().as_str() {
                word @ ("on" | "off") => self.is_on = word == "on",
                word @ ("nopass" | "resetpass") => {
                    self.takes_any_password = word == "nopass";
                    self.passwords.clear();
                }
                "clearselectors" => self.further.clear(),
                "reset" => *self = Self::without_rights(&self.name),
                // Accept and ignore these rules. The stores' own settings decide whether they check
                // the payload of a `RESTORE`.
                "sanitize-payload" | "skip-sanitize-payload" => {}
                _ => self.root.apply(rule)?,
            },
        }
        Ok(())
    }

    fn add_password(&mut self, hash: String) {
        self.takes_any_password = false;
        if !self.passwords.contains(&hash) {
            self.passwords.push(hash);
        }
    }

    fn remove_password(&mut self, hash: &str) -> Result<(), AclMistake> {
        let place = self.passwords.iter().position(|known| known == hash);
        self.passwords
            .remove(place.ok_or(AclMistake::NoSuchPassword)?);
        Ok(())
    }
}

impl fmt::Display for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let state = if self.is_on { "on" } else { "off" };
        write!(f, "user {} {state}", self.name)?;
        if self.takes_any_password {
            f.write_str(" nopass")?;
        } else {
            for hash in &self.passwords {
                write!(f, " #{hash}")?;
            }
        }
        write!(f, " {}", self.root)?;
        for selector in &self.further {
            write!(f, " ({selector})")?;
        }
        Ok(())
    }
}

impl fmt::Debug for User {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("User")
            .field("name", &self.name)
            .field("is_on", &self.is_on)
            .field("selectors", &self.selectors().collect::<Vec<_>>())
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests;
