#!/usr/bin/env bash
# Runs one fuzz target under libFuzzer: xtask/fuzz/coverage.sh TARGET [SECONDS]. New inputs are
# stored in target/fuzz/TARGET, and a failing input in the current directory.
#
# Cargo also calls this script instead of the compiler for the workspace's own crates. It then adds
# the compiler flags that show libFuzzer which code an input has reached. This works with the stable
# compiler, and dependencies need not be compiled again.
set -euo pipefail
if [ "${1:-}" = as-wrapper ] || [[ "${1:-}" == *rustc ]]; then
  flags=(-Cpasses=sancov-module -Ccodegen-units=1)
  for option in level=4 inline-8bit-counters pc-table trace-compares; do
    flags+=("-Cllvm-args=-sanitizer-coverage-$option")
  done
  case " $* " in
    # Build scripts and macros run during the build, so they must not have these flags.
    *" build_script_build "* | *" proc-macro "*) exec "$@" ;;
    *" --crate-name "*) exec "$@" "${flags[@]}" ;;
    *) exec "$@" ;;
  esac
fi
cd "$(dirname "${BASH_SOURCE[0]}")/../.."
target=$1 seconds=${2:-300}
found="${CARGO_TARGET_DIR:-target}/fuzz/$target"
mkdir -p "$found" "xtask/fuzz/corpus/$target"
export RUSTC_WORKSPACE_WRAPPER="$PWD/xtask/fuzz/coverage.sh"
"${CARGO:-cargo}" build --quiet --package fuzz --features coverage --bin guided
DUET_FUZZ_TARGET=$target nice -n 19 "${CARGO_TARGET_DIR:-target}/debug/guided" \
  -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -max_len=4096 \
  "$found" "xtask/fuzz/corpus/$target"
