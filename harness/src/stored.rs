//! Upgrades what earlier releases have stored to today's form. No other module knows about these releases.

/// The options that count only with `--on ssh` and take a value.
const SSH_OPTIONS: [&str; 8] = [
    "--hosts",
    "--nodes-file",
    "--ssh-user",
    "--ssh-port",
    "--key",
    "--password",
    "--known-hosts",
    "--remote-dir",
];

/// The options that count only with `--on ssh` and take no value.
const SSH_FLAGS: [&str; 2] = ["--accept-new-hosts", "--sudo"];

/// Upgrades the stored arguments of a test. Up to 0.3.0, `--bug` was also called `--flaw`, and a test accepted
/// some options that it ignored.
pub fn arguments(words: &[String]) -> Vec<String> {
    let end = words.iter().position(|word| word == "--").unwrap_or(words.len());
    let (options, command) = words.split_at(end);
    let ignored = ignored_options(options);

    let mut upgraded = Vec::new();
    let mut options = options.iter();
    while let Some(word) = options.next() {
        let flag = word.split('=').next().unwrap_or_default();
        if flag == "--flaw" {
            upgraded.push(word.replacen(flag, "--bug", 1));
        } else if !ignored.contains(&flag) {
            upgraded.push(word.clone());
        } else if flag == word && !SSH_FLAGS.contains(&flag) {
            let _value = options.next();
        }
    }
    upgraded.extend_from_slice(command);
    upgraded
}

/// Returns the flags that a test with these options has ignored.
fn ignored_options(options: &[String]) -> Vec<&'static str> {
    let on = value_of(options, "--on");
    let mut ignored = Vec::new();
    if on != Some("ssh") {
        ignored.extend(SSH_OPTIONS);
        ignored.extend(SSH_FLAGS);
    }
    let unpacks_image = on == Some("vm") && value_of(options, "--image").is_some();
    if on != Some("docker") && !unpacks_image {
        ignored.push("--docker-command");
    }
    if let Some(containers) = value_of(options, "--containers")
        && value_of(options, "--nodes") != Some(&containers.split(',').count().to_string())
    {
        ignored.push("--nodes");
    }
    if value_of(options, "--plan").is_some() {
        ignored.push("--nemesis-interval");
    }
    ignored
}

/// Returns the last value of an option.
fn value_of<'o>(options: &'o [String], flag: &str) -> Option<&'o str> {
    let words: Vec<&str> = options.iter().flat_map(|word| word.splitn(2, '=')).collect();
    words.windows(2).rfind(|pair| pair[0] == flag).map(|pair| pair[1])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn old_names_are_replaced_and_ignored_options_left_out() {
        for (stored, today) in [
            ("raft --flaw a --flaw=b -- t --flaw --sudo", "raft --bug a --bug=b -- t --flaw --sudo"),
            ("raft --hosts h --sudo --key=k --docker-command podman --retry", "raft --retry"),
            ("raft --on ssh --hosts h --sudo --docker-command podman", "raft --on ssh --hosts h --sudo"),
            ("kv --on=vm --image i --docker-command podman", "kv --on=vm --image i --docker-command podman"),
            ("raft --on docker --nodes 3 --containers a,b", "raft --on docker --containers a,b"),
            ("raft --on docker --nodes 2 --containers a,b", "raft --on docker --nodes 2 --containers a,b"),
            ("raft --nemesis-interval 2s --plan p", "raft --plan p"),
        ] {
            let words: Vec<String> = stored.split(' ').map(str::to_owned).collect();
            assert_eq!(arguments(&words).join(" "), today);
        }
    }
}
