# Short names for common commands. Each recipe is a single command.

# List the recipes.
default:
    @just --list

# Build, then run the demo.
demo *args:
    cargo xtask demo {{args}}

# Build, then run the tests of the gate; `just test --full` runs every test.
test *args:
    cargo xtask test {{args}}

# Check formatting, lints and house rules without changing files.
verify:
    cargo xtask verify

# Format, and apply the linters' suggestions.
fix:
    cargo xtask fix

# Run what continuous integration runs.
ci:
    .ci/run

# Check licences and advisories of the dependencies (needs cargo-deny).
deny:
    cargo deny --all-features check

# Build the API documentation of Duet's own crates.
doc:
    cargo doc --workspace --no-deps --document-private-items
