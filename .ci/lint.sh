#!/bin/sh
# Compiles one of Duet's crates, and lints it in the same run; see docs/adr/0086.
exec "$(dirname "$0")/../.cargo/rustc.sh" clippy-driver "$@" -D warnings
