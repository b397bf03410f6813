######## 8. The command line

# step NUMBER TITLE
step() {
  STEP=$1
  if [[ $MODE == print ]]; then
    echo "Step $1: $2"
  elif ((STEP > $(recall step 0))); then
    remember step "$STEP"
  fi
}

# act DESCRIPTION FUNCTION [ARGUMENT...]
act() {
  local description=$1
  shift
  if [[ $MODE == print ]]; then
    echo "  $description"
  elif ((STEP == $(recall step))); then
    before_action "$STEP" "$1" "${2-}" "$description"
    "$@"
  fi
}

# act_once DESCRIPTION FUNCTION is for an action whose completion the cluster does not show.
act_once() {
  if [[ $MODE == print ]]; then
    act "$@"
  elif ! is_remembered "$2"; then
    act "$@"
    remember "$2"
  fi
}

read_arguments() {
  while (($#)); do
    if [[ $1 == --check ]]; then
      MODE=check
    elif [[ $1 == --confirm && -n ${2-} ]]; then
      [[ $MODE == check ]] || MODE=upgrade
      CONFIRMED_NAME=$2
      shift
    elif [[ $1 == --full-backup ]]; then
      WANTS_FULL_BACKUP=true
    elif [[ $1 == --restore ]]; then
      WANTS_RESTORE=true
    elif [[ $1 == --settings && -f ${2-} ]]; then
      SETTINGS_FILE=$(dirname -- "$2")/$(basename -- "$2")
      shift
    else
      fail "Got \"$*\". Usage: upgrade.sh [--settings EXISTING_FILE] [--full-backup | --restore]" \
        "[--check | --confirm CLUSTER_NAME]"
    fi
    shift
  done
  if $WANTS_RESTORE && { $WANTS_FULL_BACKUP || [[ $MODE == print ]]; }; then
    fail "Use --restore with --check or --confirm CLUSTER_NAME, and without --full-backup."
  fi
}

# Two runs at once could stop two brokers at once. A run that was killed leaves its lock, which then counts for nothing.
take_lock() {
  local lock=$WORK_DIR/lock owner
  if owner=$(readlink "$lock"); then
    if kill -0 "$owner" 2>/dev/null; then
      fail "The script is running already, as process $owner. If that is another program, delete $lock."
    fi
    rm "$lock"
  fi
  ln -s $$ "$lock"
  LOCK=$lock
}

describe_state() {
  if is_remembered restoring; then
    echo "A restore is unfinished. Start no broker by hand: --restore begins again, and keeps all data."
  elif is_remembered cluster-stopped; then
    echo "The whole cluster may be stopped, or accept no clients. With --confirm, the script starts it again."
  elif is_remembered restarting; then
    echo "$(recall restarting) may be drained or stopped. Do not stop another broker."
  elif is_remembered clients-paused; then
    echo "Keep the clients of the replaced queues stopped. Their messages may be in the queues upgrade-backlog.*."
  fi
}

on_exit() {
  local status=$?
  if $MAY_HAVE_CHANGED && ! $WANTS_RESTORE && is_remembered shovels; then
    # A second Ctrl-C must not cut this short. The subshell keeps a failure from ending the script here.
    trap '' INT TERM HUP PIPE
    (remove_shovels) || true
    if is_remembered shovels; then
      echo "The shovels upgrade-backlog.* could not be removed. Each ends by itself after its present messages."
    fi
  fi
  [[ -z $LOCK ]] || rm -f "$LOCK"
  if $IS_FINISHED; then
    exit 0
  fi
  describe_state
  if ! $MAY_HAVE_CHANGED; then
    echo "This run has changed nothing in the cluster."
    exit 2
  fi
  # After a failure, unlike after a signal, the next run installs again. The operator may have corrected that.
  if ((status > 0 && status < 128)); then
    forget starting
  fi
  echo "The script has stopped. Remove the cause, and run it again with the same settings."
  ((status == 3 || status == 4)) || exit 1
}

print_warnings() {
  local warning
  for warning in ${WARNINGS[@]+"${WARNINGS[@]}"}; do
    say "Warning: $warning"
  done
}

require_confirmed_name() {
  [[ $CONFIRMED_NAME == "$CLUSTER_NAME" ]] || fail "The cluster is called $CLUSTER_NAME, not $CONFIRMED_NAME."
}

upgrade() {
  check_releases
  if is_remembered cluster-stopped && [[ $MODE == upgrade ]]; then
    CLUSTER_NAME=$(recall "name-${BROKERS[0]}")
    require_confirmed_name
    MAY_HAVE_CHANGED=true
    recover_from_full_backup
  fi
  check_cluster
  if ! is_remembered point-of-no-return; then
    check_installations
  fi
  if [[ $MODE == check ]]; then
    print_warnings
    describe_way_back
    say "All checks have passed. To upgrade, run this script with --confirm $(printf %q "$CLUSTER_NAME")"
    return
  fi
  require_confirmed_name

  MAY_HAVE_CHANGED=true
  remember procedure "$PROCEDURE_ID"
  procedure
  say "The upgrade is complete."
  print_last_advice
}

restore() {
  check_restore
  print_warnings
  if [[ $MODE == check ]]; then
    say "All checks have passed. To restore, run this script with --restore --confirm $(printf %q "$CLUSTER_NAME")"
    return
  fi
  require_confirmed_name
  restore_cluster
}

main() {
  if [[ $MODE == print ]]; then
    procedure
    echo "While a broker is stopped, its unreplicated queues are unavailable. They lose their transient messages."
    echo "With --full-backup, the whole cluster stops for a backup. Without it, there is no tested way back."
    echo "${REFUSAL:-Nothing was changed. Fill in the settings, and run this script with --check.}"
    return
  fi
  [[ -z $REFUSAL ]] || fail "$REFUSAL"
  [[ -z $WARNING ]] || say "$WARNING"
  check_settings
  mkdir -p "$WORK_DIR/progress"
  take_lock
  check_progress
  if $WANTS_RESTORE; then
    restore
  else
    upgrade
  fi
}

MODE=print
WANTS_FULL_BACKUP=false
WANTS_RESTORE=false
WARNINGS=()
SETTINGS_FILE=''
LOCK=''
MAY_HAVE_CHANGED=false
IS_FINISHED=false
trap on_exit EXIT
umask 077
# Only ask reads the operator's input. ssh and docker would swallow it.
exec 3<&0 </dev/null
read_arguments "$@"
if [[ -n $SETTINGS_FILE ]]; then
  if LC_ALL=C grep -q -e $'\r' -e $'^\xef\xbb\xbf' -e $'\xff' "$SETTINGS_FILE"; then
    fail "$SETTINGS_FILE has Windows line endings or a byte order mark. Save it as plain UTF-8 with Unix line endings."
  fi
  # shellcheck source=/dev/null
  source "$SETTINGS_FILE"
fi
main
IS_FINISHED=true
