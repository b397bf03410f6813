#!/usr/bin/env bash
# Installs ShellCheck, with which the unit tests check the generated upgrade.sh.
# It does so only as root on a Debian-like system; elsewhere those tests are skipped.
set -euo pipefail

say() { printf 'shellcheck: %s\n' "$*"; }

if command -v shellcheck >/dev/null; then
  exit 0
fi
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  say "not installed, so the tests that lint upgrade.sh are skipped (Debian: shellcheck)"
  exit 0
fi
say "installing Debian's package"
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends shellcheck >/dev/null
