#!/usr/bin/env bash
# Upgrades a RabbitMQ cluster, one broker at a time. rmqha wrote this script, and ran it on a copy of the cluster.
# Such scripts have been tested only on containers that imitate servers. Try this one on a staging cluster first.
#
#   ./upgrade.sh                   prints the actions, and contacts nothing
#   ./upgrade.sh --check           checks the settings and the cluster, and changes nothing
#   ./upgrade.sh --confirm NAME    upgrades the cluster of that name
#
# The upgrade is rolling, and has no tested way back. To have one, add --full-backup: the whole cluster then stops for a
# backup before the point of no return. "./upgrade.sh --restore --confirm NAME" returns to that backup.
#
# Fill in part 1, and read part 2. Alternatively, --settings FILE reads your settings and functions from a Bash file.
# The script stops at the first failed check. Run it again with the same settings, and it continues.
# Exit codes: 0 done; 1 a check failed; 2 refused before any change; 3 a wait timed out; 4 a broker gave no answer.
#
# Single quotes hold your names, and code that runs on a broker.
# shellcheck disable=SC2016
set -euo pipefail

######## 1. Settings

# The absolute path of a folder on this machine, for the exported definitions and the script's progress.
WORK_DIR=''
# The longest wait for any condition, such as a broker's boot.
WAIT_SECONDS=900
