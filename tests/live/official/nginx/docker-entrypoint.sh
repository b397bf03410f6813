#!/bin/sh
# IMITATION of the official image's entrypoint, in our own words. Executable scripts in /docker-entrypoint.d run before
# nginx does. Any other command runs unchanged.
set -eu

if [ "${1-}" = nginx ]; then
  for script in /docker-entrypoint.d/*.sh; do
    if [ -x "$script" ]; then "$script"; fi
  done
fi
exec "$@"
