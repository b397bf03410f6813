#!/usr/bin/env bash
# Usage: steps.sh GROUP...
# Makes each group of targets in turn, two targets at a time, and stops at a failure. However it ends, it prints the
# time of each target. The Makefile's rule timed-% records these in the file $STEP_TIMES.
set -euo pipefail

STEP_TIMES=$(mktemp)
export STEP_TIMES

print_times() {
  printf '\ntime of each step (some overlap)\n'
  cat "$STEP_TIMES"
  printf '%6d s  total\n' "$SECONDS"
  rm -f "$STEP_TIMES"
}
trap print_times EXIT

for group in "$@"; do
  read -ra targets <<<"$group"
  make --no-print-directory -j2 "${targets[@]/#/timed-}"
done
