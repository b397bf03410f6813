#!/usr/bin/env bash
# Installs requirements.lock and this project in .venv. A working .venv is updated in place, so its users keep running.
# With --no-packages it only creates .venv, which is the part that may need apt-get.
set -euo pipefail
cd "$(dirname "$0")/.."

say() { printf 'environment: %s\n' "$*"; }
die() { printf 'environment: %s\n' "$*" >&2; exit 1; }

new_enough() { "$1" -c 'import sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; }
is_usable() { command -v "$1" >/dev/null && new_enough "$1" && "$1" -c 'import venv, ensurepip' 2>/dev/null; }
is_optimised() { "$1" -c 'import sys, sysconfig; sys.exit("--enable-optimizations" not in sysconfig.get_config_var("CONFIG_ARGS"))'; }
minor_version() { "$1" -c 'import sys; print(sys.version_info.minor)'; }
find_python() {
  for python in python3 python3.15 python3.14 python3.13 python3.12 python3.11; do
    is_usable "$python" && return
  done
  return 1
}

# pyenv builds Python without profile-guided optimisation by default. A distribution's build needs about a fifth less CPU.
prefer_system_build() {
  local system_python
  system_python=/usr/bin/python3.$(minor_version "$python")
  if ! is_optimised "$python" && is_usable "$system_python"; then
    python=$system_python
  fi
}

stamp=$(cat requirements.lock pyproject.toml | cksum | cut -d' ' -f1)-$PWD
if [ -x .venv/bin/pytest ] && [ "$(cat .venv/.stamp 2>/dev/null || true)" = "$stamp" ]; then
  say ".venv is up to date"
  exit 0
fi

if ! { [ -x .venv/bin/python ] && new_enough .venv/bin/python && head -n 1 .venv/bin/pip 2>/dev/null | grep -qF "$PWD/.venv/"; }; then
  if ! find_python; then
    [ "$(id -u)" = 0 ] && command -v apt-get >/dev/null ||
      die "install Python 3.11 or later with its venv module (Debian: python3-venv)."
    say "installing python3-venv"
    apt-get update -qq
    DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends python3 python3-venv >/dev/null
    find_python || die "the system's Python is older than 3.11: install a later one with its venv module."
  fi
  prefer_system_build
  say "creating .venv with $("$python" --version) ($(command -v "$python"))"
  "$python" -m venv --clear .venv
fi
if [ "${1:-}" = --no-packages ]; then
  exit 0
fi

say "installing requirements.lock (up to a minute)"
rm -f .venv/.stamp
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile -r requirements.lock
# pip would compile on one core. mypy runs as native code. Like pip, this ignores a file that does not compile.
# Warnings about the syntax of a dependency, such as future, are of no use here. ruff reports those about our own.
.venv/bin/python -W ignore::SyntaxWarning -m compileall -qq -j 0 -x '/site-packages/mypyc?/' .venv/lib pytest_rmqha suites || true
.venv/bin/python -m pip install --quiet --disable-pip-version-check --no-compile --no-deps --no-build-isolation -e .
echo "$stamp" >.venv/.stamp
say ".venv is ready"
