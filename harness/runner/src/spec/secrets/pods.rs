//! Finds the secrets of pods that run already: in their variables, and in the Secrets that they refer to.

use super::placeholders::OF_DEFINITION;
use super::sources::Sources;
use super::{manifests, named_file};
use crate::spec::passwords::variable;
use live::kubernetes::PodSecrets;

/// Adds the secrets among what the pods are given.
pub fn add(pods: &PodSecrets, sources: &mut Sources) {
    for (name, value) in &pods.variables {
        sources.add_value(&variable(OF_DEFINITION, name), name, value);
        // A variable may have a whole configuration.
        named_file::add(name, value, sources);
    }
    for (key, encoded) in &pods.data {
        manifests::add_encoded(key, encoded, sources);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::spec::TestSpec;
    use crate::spec::secrets::Secrets;
    use base64::Engine;
    use base64::prelude::BASE64_STANDARD;

    #[test]
    fn the_passwords_and_the_secrets_of_running_pods_are_masked_and_their_other_values_are_not() {
        let mut pods = PodSecrets::default();
        for (name, value) in
            [("DB_PASSWORD", "of-env-1"), ("URL", "pg://ann:of-url-2@db"), ("MODE", "mode-3")]
        {
            pods.variables.insert((name.to_owned(), value.to_owned()));
        }
        for (key, value) in [("licence", "of-data-4"), ("username", "stockist")] {
            pods.data.insert((key.to_owned(), BASE64_STANDARD.encode(value)));
        }

        let secrets = Secrets::with_pods(&TestSpec::new("raft"), &systems::find("raft").unwrap(), &pods);
        assert_eq!(
            secrets.masked("of-env-1 of-url-2 mode-3 of-data-4 stockist"),
            "******** ******** mode-3 ********* stockist"
        );
    }
}
