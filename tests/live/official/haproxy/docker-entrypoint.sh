#!/bin/sh
# IMITATION of the official image's entrypoint, in our own words. Options alone are meant for HAProxy, which runs in
# master-worker mode (-W) and in the foreground (-db). Any other command runs unchanged.
set -eu

case "${1-}" in
  haproxy) shift; exec haproxy -W -db "$@" ;;
  -*) exec haproxy -W -db "$@" ;;
esac
exec "$@"
