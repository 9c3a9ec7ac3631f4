//! Implements `ACL` and its subcommands. They are read-only, because the users come from the
//! `DynomiteCluster` resource.

use bytes::{Bytes, BytesMut};
use dynomite_protocol::acl::{AclCommand, CATEGORIES, Selector, User, find_category};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::{Request, write};

use super::Users;
use super::permission::denial;
use crate::command::{Catalog, Command};
use crate::error_text::{shown, wrong_arity};
use crate::interface::SessionId;

fn commands_in(category: &[u8]) -> Bytes {
    let name = shown(category);
    let Some(category) = find_category(&name) else {
        return write::error_reply(&format!("ERR Unknown category '{name}'"));
    };
    let commands = AclCommand::all().filter(|it| it.is_in(category));
    write::strings_reply(commands.map(|it| it.name))
}

/// Describes an ACL selector for `ACL GETUSER`, as a list of field names that are each followed by
/// their rules. The field `databases` appears only if it restricts something, because only Valkey
/// has it.
fn describe_selector(selector: &Selector) -> Vec<String> {
    let fields = [
        ("commands", Some(selector.command_rules())),
        ("keys", Some(selector.key_rules())),
        ("channels", Some(selector.channel_rules())),
        ("databases", selector.database_rule()),
    ];
    let pairs = fields
        .into_iter()
        .filter_map(|(name, rules)| Some([name.to_owned(), rules?]));
    pairs.flatten().collect()
}

fn describe_user(user: &User) -> Bytes {
    let mut out = BytesMut::new();
    let selectors: Vec<_> = user.selectors().map(describe_selector).collect();
    write::array(&mut out, 6 + selectors[0].len());
    write::bulk(&mut out, b"flags");
    let state = if user.is_on() { "on" } else { "off" };
    let nopass = user.takes_any_password().then_some("nopass");
    write::strings(&mut out, std::iter::once(state).chain(nopass));
    write::bulk(&mut out, b"passwords");
    write::strings(&mut out, &user.passwords);
    for text in &selectors[0] {
        write::bulk(&mut out, text.as_bytes());
    }
    write::bulk(&mut out, b"selectors");
    write::array(&mut out, selectors.len() - 1);
    for selector in &selectors[1..] {
        write::strings(&mut out, selector);
    }
    out.freeze()
}

impl Users {
    pub(crate) fn exists(&self, name: &str) -> bool {
        self.accounts.by_name.contains_key(name.as_bytes())
    }

    pub(crate) fn answer_acl(
        &self,
        database: Database,
        catalog: &Catalog,
        id: SessionId,
        (command, request): (&Command, &Request),
    ) -> Bytes {
        let word = shown(request.arg(1)).to_ascii_lowercase();
        let users = self.accounts.by_name.values().map(|it| &it.user);
        match (word.as_str(), request.len()) {
            ("whoami", 2) => write::bulk_reply(self.name_of(id).as_bytes()),
            ("cat", 2) => write::strings_reply(CATEGORIES),
            ("cat", 3) => commands_in(request.arg(2)),
            ("users", 2) => write::strings_reply(users.map(|user| &user.name)),
            ("list", 2) => write::strings_reply(users.map(User::to_string)),
            ("getuser", 3) => match self.accounts.by_name.get(request.arg(2)) {
                Some(account) => describe_user(&account.user),
                None => Bytes::from_static(b"$-1\r\n"),
            },
            ("dryrun", 4..) => self.dry_run(database, catalog, request),
            ("cat", _) if !catalog.wording().is_before_redis_7() => write::error_reply(&format!(
                "ERR unknown subcommand or wrong number of arguments for '{}'. Try ACL HELP.",
                shown(request.arg(1))
            )),
            _ => catalog.wording().wrong_arity(command, request),
        }
    }

    /// Answers `ACL DRYRUN`. As in Valkey, it checks the request against the calling client's
    /// database.
    fn dry_run(&self, database: Database, catalog: &Catalog, request: &Request) -> Bytes {
        let not_found = |what: &str, at: usize| {
            write::error_reply(&format!(
                "ERR {what} '{}' not found",
                shown(request.arg(at))
            ))
        };
        let Some(account) = self.accounts.by_name.get(request.arg(2)) else {
            return not_found("User", 2);
        };
        let Some(command) = catalog.find(request.arg(3)) else {
            return not_found("Command", 3);
        };
        let tried = request.copy_from(3);
        let command = command.for_request(&tried);
        if !command.accepts(tried.len()) {
            return wrong_arity(command.name);
        }
        match denial(&account.user, database, command, &tried) {
            Some(denial) => write::bulk_reply(denial.explain(&account.user).as_bytes()),
            None => write::OK,
        }
    }
}
