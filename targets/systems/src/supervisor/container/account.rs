//! The user of a container, by the files of its image.

pub struct Account {
    pub user: u32,
    pub group: u32,
    pub home: String,
}

/// The fields of a line of passwd(5). A line of group(5) has its number at the same place.
const NUMBER: usize = 2;
const GROUP: usize = 3;
const HOME: usize = 5;

/// Returns the fields of the line with this name or number, in the format of passwd(5) or group(5).
fn entry<'t>(text: &'t str, name: &str) -> Vec<&'t str> {
    let mut lines = text.lines().map(|line| line.split(':').collect::<Vec<_>>());
    lines.find(|fields| fields[0] == name || fields.get(NUMBER) == Some(&name)).unwrap_or_default()
}

/// Returns the number of a user or a group. A name that has no entry must be a number itself.
fn id(text: &str, name: &str) -> Result<u32, String> {
    let id = entry(text, name).get(NUMBER).unwrap_or(&name).parse();
    id.map_err(|_| format!("its image has no user or group {name:?}; correct `user`, or use a number"))
}

impl Account {
    /// Finds `USER` or `USER:GROUP`. A number needs no entry.
    pub fn find(written: &str, users: &str, groups: &str) -> Result<Account, String> {
        let (user, group) = written.split_once(':').unwrap_or((written, ""));
        let user = if user.is_empty() { "0" } else { user };
        let fields = entry(users, user);
        let group = if group.is_empty() { fields.get(GROUP).unwrap_or(&"0") } else { group };

        Ok(Account {
            user: id(users, user)?,
            group: id(groups, group)?,
            home: (*fields.get(HOME).unwrap_or(&"/")).to_owned(),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn users_and_groups_have_names_or_numbers() {
        let find = |written| {
            let found = Account::find(written, "root:x:0:0::/root:\ndb:x:70:71::/db:", "staff:x:50:");
            found.map_or("none".to_owned(), |it| format!("{} {} {}", it.user, it.group, it.home))
        };
        assert_eq!(
            ["", "db", "70:staff", "5", "5:6", "bd", "db:stuff"].map(find),
            ["0 0 /root", "70 71 /db", "70 50 /db", "5 0 /", "5 6 /", "none", "none"]
        );
    }
}
