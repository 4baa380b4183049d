#!/usr/bin/env bash
# Runs a test for nextest. Writes its name, and its CPU time with that of all processes which it has
# waited for, into the directory DUET_TEST_TIMES. xtask/src/budget.rs reads these files.
"$@"
status=$?
# nextest also runs each program to list its tests.
if [ -n "${NEXTEST_TEST_NAME:-}" ]; then
  LC_ALL=C
  { echo "$NEXTEST_BINARY_ID $NEXTEST_TEST_NAME" && times; } >>"$DUET_TEST_TIMES/$$"
fi
exit "$status"
