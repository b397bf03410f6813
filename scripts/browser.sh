#!/usr/bin/env bash
# Installs what tests/browser needs: Chromium, and npm to fetch Allure. It needs root on a Debian-like system.
set -euo pipefail

packages=()
command -v chromium >/dev/null || packages+=(chromium)
command -v npx >/dev/null || packages+=(npm)
if [ "${#packages[@]}" = 0 ]; then
  exit 0
fi
if [ "$(id -u)" != 0 ] || ! command -v apt-get >/dev/null; then
  echo "browser: install these with your package manager: ${packages[*]}" >&2
  exit 1
fi
echo "browser: installing ${packages[*]}"
apt-get update -qq
DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "${packages[@]}" >/dev/null
