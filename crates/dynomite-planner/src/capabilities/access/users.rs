//! Merges the ACL files of `spec.access.users`. An unusable file blocks changes only to the users
//! that it may define.
//!
//! A user is removed or changed only if its own file is valid or was removed from the spec, and no
//! unusable file mentions the user. Every other user keeps its previous ACL line, and a message
//! lists these users.

use std::collections::BTreeSet;

use dynomite_api::contract::Hidden;
use dynomite_protocol::acl::{DEFAULT_USER, is_like_password, list_users, parse_users, shown_user};
use dynomite_protocol::limits::{MAX_USER_WORDS, MAX_USERS};

use crate::observed::AccessSources;
use crate::observed::sources::{entry, fits};
use crate::ring::access::{UserLine, Users};
use crate::ring::{Ring, databases};
use crate::spec::{Cluster, SourceName};

/// The most users that the ACL files may define. It is one below the engine's limit, because the
/// user `default` counts too.
const MAX_FURTHER_USERS: usize = MAX_USERS - 1;

/// The result of merging all ACL files.
#[derive(Default)]
pub(super) struct Joined {
    pub(crate) users: Users,
    /// The users that still log in with their previous ACL line, because of a problem.
    pub(super) kept: BTreeSet<String>,
    pub(super) problems: Vec<String>,
}

struct File<'a> {
    source: SourceName,
    /// Identifies the ACL file, in the same form as [`UserLine::file`].
    id: String,
    /// The file's content. `None` if its Secret or ConfigMap cannot be read, is missing, or lacks
    /// the key.
    text: Option<&'a str>,
    users: Result<Users, String>,
}

impl<'a> File<'a> {
    fn read(sources: &'a AccessSources, source: SourceName, key: &str, is_old: bool) -> Self {
        let id = format!("{:?}/{}/{key}", source.kind, source.name);
        let object = sources.existing(&source);
        let text = object.as_ref().ok().and_then(|it| it.entries.get(key));
        let users = object.and_then(|object| {
            let users = entry(object, key).and_then(|text| parse(text, key, &id, is_old));
            users.map_err(|why| format!("{source}: {why}"))
        });
        let text = text.map(Hidden::reveal);
        Self {
            source,
            id,
            text,
            users,
        }
    }

    fn is_origin_of(&self, user: &UserLine) -> bool {
        user.file.as_ref() == Some(&self.id)
    }

    fn defines(&self, name: &str) -> bool {
        self.users.as_ref().is_ok_and(|it| it.contains_key(name))
    }

    /// The users of `earlier` that this unusable file may define.
    fn may_have<'u>(&self, files: &[Self], earlier: &'u Users) -> Vec<&'u String> {
        // In a broken line the user name may be anywhere, so treat every word as a possible name.
        let lines = self.text.unwrap_or_default().lines().map(str::trim_start);
        let lines = lines.filter(|line| !line.starts_with('#'));
        let words: BTreeSet<&str> = lines.flat_map(str::split_whitespace).collect();
        // A missing file that has never defined a user may be a renamed file whose new name has a
        // typo in the spec. So it may define the users that are in no other file.
        let may_be_renamed =
            self.text.is_none() && !earlier.values().any(|it| self.is_origin_of(it));
        let may_have = |(name, user): &(&String, &UserLine)| {
            let has_no_file = || {
                !files
                    .iter()
                    .any(|it| it.is_origin_of(user) || it.defines(name))
            };
            self.is_origin_of(user)
                || words.contains(name.as_str())
                || (may_be_renamed || user.file.is_none()) && has_no_file()
        };
        earlier.iter().filter(may_have).map(|it| it.0).collect()
    }
}

/// Parses an ACL file. `is_old` means that some engines may be of an older release, which does not
/// support ACL rules for databases.
fn parse(text: &str, key: &str, id: &str, is_old: bool) -> Result<Users, String> {
    let mut users = Users::new();
    for mut user in parse_users(text).map_err(|error| format!("{key}, {error}"))? {
        if user.name == DEFAULT_USER {
            return Err(format!(
                "{key} has the user default, which is made from spec.access.passwordSecret: give that user another name"
            ));
        }
        if user.passwords.is_empty() && !user.takes_any_password() && is_like_password(&user.name) {
            return Err(format!(
                "{key} has a user whose name looks like a password: begin each line with `user NAME on`, and put a space before `>`"
            ));
        }
        if is_old {
            user.replace_database_rules();
        }
        let line = user.to_string();
        // Count the words of the line in the form that is sent to the engines. That form also
        // spells out the default rules, and the engines apply the same limit to it.
        if line.split(' ').count() > MAX_USER_WORDS {
            let name = shown_user(&user.name);
            return Err(format!(
                "the user {name} has too many rules: join some by patterns or categories"
            ));
        }
        let hashes: BTreeSet<&String> = user.passwords.iter().collect();
        let line = UserLine {
            line: line.into(),
            hashes: hashes.into_iter().map(Hidden::from).collect(),
            file: Some(id.to_owned()),
        };
        users.insert(user.name, line);
    }
    Ok(users)
}

/// Reads the users from the spec's ACL files. A user whose file has a problem keeps its ACL line
/// from `earlier`.
pub(super) fn read(
    cluster: &Cluster,
    ring: &Ring<'_>,
    sources: &AccessSources,
    earlier: &Users,
) -> Joined {
    let files = cluster.user_sources();
    let mut files: Vec<File<'_>> = files
        .map(|(source, key)| File::read(sources, source, key, databases::awaits_upgrade(ring)))
        .collect();
    // While the users exceed a limit, reject the file that has grown most, and try again.
    loop {
        let joined = join(&files, earlier);
        let Err((why, size)) = check_limits(&joined.users) else {
            return joined;
        };
        let usable = files.iter_mut().filter(|file| file.users.is_ok());
        let Some(file) = usable.max_by_key(|file| {
            let is: usize = file.users.iter().flat_map(Users::values).map(size).sum();
            let was = earlier.values().filter(|user| file.is_origin_of(user));
            is.saturating_sub(was.map(size).sum())
        }) else {
            return joined;
        };
        file.users = Err(format!("{}: {why}: remove some users", file.source));
    }
}

/// Measures a user against a limit: as 1 for the limit on users, or in bytes for the limit on size.
type Size = fn(&UserLine) -> usize;

fn check_limits(users: &Users) -> Result<(), (String, Size)> {
    if users.len() > MAX_FURTHER_USERS {
        let why = format!("all files together may have at most {MAX_FURTHER_USERS} users");
        return Err((why, |_| 1));
    }
    let bytes: Size = |user| user.line.reveal().len();
    fits(users.values().map(bytes).sum(), "all users together").map_err(|why| (why, bytes))
}

fn join(files: &[File<'_>], earlier: &Users) -> Joined {
    let mut joined = Joined::default();
    let mut held_up = BTreeSet::new();
    for (index, file) in files.iter().enumerate() {
        let (why, names) = match &file.users {
            Err(why) => (why.clone(), file.may_have(files, earlier)),
            Ok(users) => {
                let is_taken = |name: &&String| joined.users.contains_key(*name);
                let twice: Vec<&String> = users.keys().filter(is_taken).collect();
                joined.users.extend(users.clone());
                if twice.is_empty() {
                    continue;
                }
                let why = format!(
                    "{}: keep one line for each user that is in an earlier file too: {}",
                    file.source,
                    list_users(twice.iter().copied())
                );
                (why, twice)
            }
        };
        let logs_in = |name: &&String| earlier.get(*name).is_some_and(UserLine::is_on);
        let kept: Vec<&String> = names.iter().copied().filter(logs_in).collect();
        let mut sentences = vec![format!("spec.access.users[{index}]: {why}")];
        if !kept.is_empty() {
            let removal = "To remove the file's users, take it out of spec.access.users";
            sentences.extend(file.text.is_none().then(|| removal.to_owned()));
            sentences.push(format!(
                "Until then, {}",
                still_log_in(kept.iter().copied())
            ));
        }
        joined.problems.push(sentences.join(". "));
        joined.kept.extend(kept.into_iter().cloned());
        held_up.extend(names);
    }
    for name in held_up {
        joined.users.remove(name);
        let line = earlier.get(name).cloned();
        joined.users.extend(line.map(|line| (name.clone(), line)));
    }
    joined
}

pub(super) fn still_log_in<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names = list_users(names);
    format!("these users still log in with their earlier permissions: {names}")
}
