//! Finds the databases that a request uses, and checks them against the ACL rule `db=`.

use dynomite_protocol::acl::{AclCommand, Selector, find_category};
use dynomite_protocol::database::Database;
use dynomite_protocol::resp::Request;

use crate::command::{Class, Command, target_database};

/// Whether a command reads or writes the selected database. This uses the same ACL categories as
/// Valkey does.
fn concerns_data(named: &AclCommand) -> bool {
    let mut categories = ["keyspace", "read", "write"]
        .into_iter()
        .filter_map(find_category);
    categories.any(|it| named.is_in(it))
}

/// Checks whether a request uses a database that the ACL selector forbids. If so, returns the
/// argument with that database's number, or the command's name if no argument names the database.
///
/// Unlike in Valkey 9.1, `MOVE` and `COPY` need permission for their source database too.
pub(super) fn forbidden_database<'a>(
    selector: &Selector,
    selected: Database,
    (command, named): (&Command, Option<&AclCommand>),
    request: &'a Request,
) -> Option<&'a [u8]> {
    if selector.has_all_databases() {
        return None;
    }
    let target = match command.name {
        "flushall" | "swapdb" => return Some(request.arg(0)),
        "select" => Some(1),
        _ => target_database(command, request),
    };
    // Ignore an invalid database number here, because it gets its own error later.
    let target = target.filter(|at| {
        let database = request.number(*at).and_then(Database::new);
        database.is_some_and(|it| !selector.allows_database(it))
    });
    let is_forbidden_here = !selector.allows_database(selected)
        && (matches!(command.class, Class::Script | Class::Keyed(_))
            || command.name == "watch"
            || named.map_or(command.class != Class::Own, concerns_data));
    Some(request.arg(target.or(is_forbidden_here.then_some(0))?))
}
