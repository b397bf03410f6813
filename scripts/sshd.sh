#!/usr/bin/env bash
# Installs the OpenSSH server, which the tests of remote workers start on 127.0.0.1 with their own keys.
# It does so only as root on a Debian-like system; elsewhere those tests are skipped.
set -euo pipefail

say() { printf 'sshd: %s\n' "$*"; }

if PATH=$PATH:/usr/sbin command -v sshd >/dev/null; then
  exit 0
fi
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  say "not installed, so the tests of remote workers are skipped (Debian: openssh-server)"
  exit 0
fi
say "installing openssh-server; the system's service stays off while /etc/ssh/sshd_not_to_be_run exists"
mkdir -p /etc/ssh
touch /etc/ssh/sshd_not_to_be_run
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends openssh-server >/dev/null
