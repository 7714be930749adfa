//! The definitions that are part of the program.

/// Returns the entry of a definition whose last setting is the Python program beside it. So it needs no file,
/// also when it is copied.
macro_rules! with_program {
    ($name:literal) => {{
        let text = concat!(
            include_str!(concat!("definitions/", $name, ".toml")),
            "program = '''\n",
            include_str!(concat!("definitions/", $name, ".py")),
            "'''\n"
        );
        ($name, text)
    }};
}

/// The definitions of systems that are part of the program: the name and the TOML text of each.
pub const SHIPPED_DEFINITIONS: &[(&str, &str)] = &[
    ("consul", include_str!("definitions/consul.toml")),
    with_program!("etcd"),
    with_program!("etcd-admin"),
    ("galera", include_str!("definitions/galera.toml")),
    with_program!("mongodb"),
    with_program!("nats"),
    ("postgres", include_str!("definitions/postgres.toml")),
    with_program!("rabbitmq"),
    ("redis", include_str!("definitions/redis.toml")),
    ("seaweedfs", include_str!("definitions/seaweedfs.toml")),
    with_program!("spark"),
    with_program!("zookeeper"),
];
