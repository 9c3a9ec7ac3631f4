//! Formats user names for messages.

/// The maximum length of a list of user names in a message, in bytes.
const MAX_LIST: usize = 4096;
/// The most characters that a message shows of one name.
const MAX_NAME: usize = 64;

/// Whether a user name looks like a password rule. That happens when an `aclfile` line omits the
/// name or the space after it.
pub fn is_like_password(name: &str) -> bool {
    name.contains(['>', '<']) || name.starts_with(['#', '!'])
}

/// A user name that is safe to show in a message: printable, short, and not a password.
pub fn shown_user(name: &str) -> String {
    if is_like_password(name) {
        return "(a name that looks like a password)".to_owned();
    }
    let printable = name.chars().filter(|it| !it.is_control());
    printable.take(MAX_NAME).collect()
}

/// Formats a list of user names for a message. Put the list at the end of the message, because a
/// Kubernetes Event truncates long messages.
pub fn list_users<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let mut names: Vec<String> = names.into_iter().map(|name| shown_user(name)).collect();
    let mut bytes = 0;
    let fitting = names.iter().take_while(|name| {
        bytes += name.len() + 2;
        bytes <= MAX_LIST
    });
    match names.split_off(fitting.count()).len() {
        0 => names.join(", "),
        more => format!("{} and {more} more", names.join(", ")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_bounded_and_shows_no_password() {
        let names = ["app", ">secret", "app>secret", "#5ec2e7"].map(str::to_owned);
        let hidden = ", (a name that looks like a password)".repeat(3);
        assert_eq!(list_users(&names), format!("app{hidden}"));
        let list = list_users(&vec!["u".repeat(1000); 1000]);
        assert!(list.ends_with(" and 938 more") && list.len() < MAX_LIST + 16);
    }
}
