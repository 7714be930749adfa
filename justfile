# The commands for working on Tribunal; `just` lists them. CONTRIBUTING.md explains the tiers of tests.

set positional-arguments

export TRIBUNAL_CORPUS := env("TRIBUNAL_CORPUS", justfile_directory() / "target/corpus")

[private]
list:
    @just --list --unsorted

# Run the default tier, which needs neither root nor packages
test *args:
    cargo test --workspace "$@"

# Run the real tier as root, or the tests whose names contain the arguments
real *args:
    scripts/corpus "$TRIBUNAL_CORPUS"
    . .ci/env && static=$(.ci/static) && eval "$static" && cargo nextest run --workspace --profile real --run-ignored only "$@"

# Run the soak tier as root, or one part: tests [NAME...], docs, fuzz, kernels, arm64
soak *args:
    scripts/soak "$@"

# Write golden files and stored seeds anew; review them with `git diff`
renew:
    UPDATE_GOLDENFILES=1 cargo test --profile soak --test it -- --ignored soak_the_stored_seed
    just renew-outputs

# Write only the golden files anew, which is quick
renew-outputs:
    for name in golden script explanations_of_every_kind generated_page; do UPDATE_GOLDENFILES=1 cargo test --workspace --tests -- $name || exit; done

# The second clippy checks the checkers as other programs use them, without the features that only the program needs.
[doc("Run all linters")]
lint:
    cargo fmt --all --check
    cargo clippy --workspace --all-targets -- -D warnings
    cargo clippy --package tribunal-checkers -- -D warnings
    cargo deny check --hide-inclusion-graph bans licenses sources
    actionlint .github/workflows/*.yml targets/systems/examples/workflow.yml
    scripts/lint-scripts

# Check the example crates, the library without the program, the documentation of the crates, and the manual; the soak tier does this too
lint-docs:
    for crate in targets/systems/examples/*/Cargo.toml; do cargo fmt --check --manifest-path $crate && cargo clippy --manifest-path $crate --target-dir target/examples -- -D warnings || exit; done
    cargo clippy --package tribunal --no-default-features -- -D warnings
    RUSTDOCFLAGS="-D warnings" cargo doc --workspace --no-deps
    just book

# Build the manual into target/book, and check the links of its pages and of all Markdown files
book:
    mdbook build docs
    git ls-files '*.md' | xargs lychee --offline --include-fragments --no-progress
    lychee --offline --include-fragments --no-progress --exclude-path 404.html target/book

# Make the pictures of the README and the manual anew
pictures:
    scripts/pictures

# Run all that CI runs, as root; this installs packages
ci:
    .ci/run

# Build the static program, and pack it as .tar.gz, .deb and wheel
package *args:
    scripts/package "$@"

# Run `tribunal bench` with the profile that users install: checkers, protocols or clients
bench *args="checkers":
    cargo run --release -- bench "$@"

# Measure the figures of the manual in one go, as root on an idle machine
figures:
    scripts/benchmarks
