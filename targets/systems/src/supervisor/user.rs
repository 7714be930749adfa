//! Users of the host, by name.

use std::fs;

/// A user of this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The login name.
    pub name: String,
    /// The numeric user id.
    pub uid: u32,
    /// The numeric id of the user's group.
    pub gid: u32,
}

impl User {
    /// Finds the user with this login name in `/etc/passwd`. The C library's functions also use other
    /// sources, but they load libraries, which a static program in a foreign container must not do.
    ///
    /// # Errors
    /// If there is no such user, or the file cannot be read.
    pub fn named(name: &str) -> Result<User, String> {
        let text =
            fs::read_to_string("/etc/passwd").map_err(|error| format!("cannot read /etc/passwd: {error}"))?;
        User::find(&text, name).ok_or_else(|| format!("there is no user {name} in /etc/passwd on this host"))
    }

    fn find(text: &str, name: &str) -> Option<User> {
        let mut lines = text.lines().map(|line| line.split(':').collect::<Vec<_>>());
        let fields = lines.find(|fields| fields.first() == Some(&name))?;
        let [_name, _password, uid, gid, ..] = fields[..] else { return None };
        Some(User { name: name.to_owned(), uid: uid.parse().ok()?, gid: gid.parse().ok()? })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_user_is_found_by_the_whole_name() {
        let text = "root:x:0:0:root:/root:/bin/bash\npostgresql:x:7:8::/:\npostgres:x:104:110:,,,:/var/lib:/bin/bash\n";
        let user = User { name: "postgres".to_owned(), uid: 104, gid: 110 };
        assert_eq!(User::find(text, "postgres"), Some(user));
        assert_eq!(User::find(text, "mysql"), None);
    }
}
