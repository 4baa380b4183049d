#!/bin/sh
# Compiles one of Duet's crates for the gate, and lints it in the same run; see docs/adr/0086.
exec "$(dirname "$0")/../.cargo/rustc.sh" clippy-driver "$@" -D warnings
