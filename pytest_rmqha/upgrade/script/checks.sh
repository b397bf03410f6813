######## 6. Checks before the first change

check_settings() {
  local name definition
  for name in WORK_DIR "${REQUIRED_SETTINGS[@]}"; do
    [[ -n ${!name} ]] || fail "$name is empty. Fill it in at the top of the script."
    [[ $name != *_DIR || ${!name} == /* ]] || fail "$name is ${!name}, but must be an absolute path."
  done
  [[ $WAIT_SECONDS =~ ^[1-9][0-9]*$ ]] || fail "WAIT_SECONDS is $WAIT_SECONDS, but must be a number such as 900."
  for name in $(compgen -A function); do
    definition=$(declare -f "$name")
    if grep -qE '^ +not_filled_in;?$' <<<"$definition"; then
      fail "The function $name has not been filled in. Its comment in the script says what it must do."
    fi
  done
}

# check_release RELEASE SERIES MINIMUM_RABBITMQ MINIMUM_ERLANG NEWEST_ERLANG REHEARSED_RABBITMQ REHEARSED_ERLANG LIMIT...
check_release() {
  local rabbitmq erlang limit newest=$5
  rabbitmq=$(get_setting RABBITMQ "$1")
  erlang=$(get_setting ERLANG "$1")
  if [[ $rabbitmq != "$6" ]] && { [[ ! $rabbitmq =~ ^"$2"\.[0-9]+$ ]] || ! is_at_least "$rabbitmq" "$3"; }; then
    fail "RabbitMQ $rabbitmq is not an exact version of $2, from $3 on. The rehearsal used $6."
  fi
  [[ $erlang =~ ^[0-9]+(\.[0-9]+)+$ ]] || fail "Erlang $erlang is not an exact version, such as $7."
  for limit in "${@:8}"; do # 4.3.6:27 means that the releases before 4.3.6 support Erlang only up to 27.x
    is_at_least "$rabbitmq" "${limit%:*}" || newest=${limit#*:}
  done
  if ! is_at_least "$erlang" "$4" || ((${erlang%%.*} > newest)); then
    if [[ $rabbitmq != "$6" || ${erlang%%.*} != "${7%%.*}" ]]; then
      fail "Erlang $erlang does not suit RabbitMQ $rabbitmq. Choose a version from $4 to $newest.x."
    fi
    say "Warning: RabbitMQ $rabbitmq supports Erlang $4 to $newest.x. Use $erlang only with the build that was rehearsed."
  fi
  if [[ $rabbitmq != "$6" || $erlang != "$7" ]]; then
    say "Note: you will install RabbitMQ $rabbitmq with Erlang $erlang. The rehearsal used $6 with $7."
  fi
  check_version "$1" "$rabbitmq" "$erlang"
}

# is_after_step STEP: whether the broker that was read last has the version and the store with which the step ends.
is_after_step() {
  local release=${RELEASE_AFTER_STEP[$1]}
  [[ $RUNNING_STORE == "${STORE_AFTER_STEP[$1]}" ]] || return 1
  if [[ $release == original ]]; then
    [[ $RUNNING_RABBITMQ == "$ORIGINAL_SERIES".* ]]
  else
    has_release "$release"
  fi
}

has_release() {
  [[ $RUNNING_RABBITMQ == "$(get_setting RABBITMQ "$1")" && $RUNNING_ERLANG == "$(get_setting ERLANG "$1")" ]]
}

check_broker() {
  local broker=$1 node step release
  node=${NODES[$(get_index "$broker")]}
  step=$(recall step 1)
  read_broker "$broker" || fail "$broker is not running, or cannot be reached. All brokers must run."
  [[ $RUNNING_NODE == "$node" ]] || fail "$broker is the node $RUNNING_NODE, but $node was rehearsed. $REHEARSE_AGAIN"
  if ! is_after_step $((step - 1)) && ! is_after_step "$step"; then
    fail "$broker runs RabbitMQ $RUNNING_RABBITMQ (Erlang $RUNNING_ERLANG) on $RUNNING_STORE, which does not fit step" \
      "$step. The rehearsal began with $ORIGINAL_SERIES on ${STORE_AFTER_STEP[0]}. To continue an upgrade, use its" \
      "WORK_DIR and versions. Otherwise: $REHEARSE_AGAIN"
  fi
  is_at_least "$RUNNING_RABBITMQ" "$OLDEST_VERSION" || fail "$broker runs $RUNNING_RABBITMQ. Install $OLDEST_VERSION first."
  for release in "${RELEASE_AFTER_STEP[@]:step}"; do
    if [[ $release != original ]] && ! is_at_least "$(get_setting RABBITMQ "$release")" "$RUNNING_RABBITMQ"; then
      fail "$broker runs RabbitMQ $RUNNING_RABBITMQ, so the version for $release is a downgrade. Choose a later one."
    fi
  done
}

# The backups may share a disk with the broker, so they must also leave its disk_free_limit free.
check_space() {
  local broker=$1 kilobytes limit copies
  read_data_paths "$broker"
  # du fails when the broker removes a file under it, but still prints the total.
  kilobytes=$(run_on_host "$broker" du -Lskc "${DATA_PATHS[@]}" 2>/dev/null | awk 'END {print $1}') || true
  [[ $kilobytes =~ ^[1-9][0-9]*$ ]] || fail "du could not measure ${DATA_PATHS[*]} on $broker."
  limit=$(evaluate "$broker" '[integer_to_list(rabbit_disk_monitor:get_disk_free_limit() div 1024)]')
  remember "disk-limit-$broker" "$limit"
  copies=$((BACKUP_COUNT - $(find "$WORK_DIR/progress" -name "backup-$broker-before-*" | wc -l)))
  if $WANTS_FULL_BACKUP; then
    copies=$((copies + 1))
  fi
  check_host "$broker" $((kilobytes * copies + limit)) "${DATA_PATHS[@]}"
}

# Sets DATA_PATHS. A broker that this script has stopped cannot be asked, so its last answer counts.
read_data_paths() {
  local paths path
  if [[ $(recall restarting) != "$1" ]]; then
    paths=$(list_data_paths "$1")
    remember "paths-$1" "$paths"
  fi
  paths=$(recall "paths-$1")
  DATA_PATHS=()
  while read -r path; do
    [[ $path == /?* ]] || fail "$1 reports its data in \"$path\", which is not an absolute path."
    DATA_PATHS+=("$path")
  done <<<"$paths"
}

# Each host tries each installation now, while a failure costs nothing.
check_installations() {
  local release broker
  for release in $(printf '%s\n' "${RELEASE_AFTER_STEP[@]}" | uniq | grep -vx original); do
    for broker in "${BROKERS[@]}"; do
      check_installation "$broker" "$release" "$(get_setting RABBITMQ "$release")" "$(get_setting ERLANG "$release")"
    done
  done
}

check_progress() {
  if [[ $(recall procedure "$PROCEDURE_ID") != "$PROCEDURE_ID" ]]; then
    fail "$WORK_DIR has the progress of another script. Finish that one, or use another WORK_DIR."
  fi
  if ! $WANTS_RESTORE && is_remembered restoring; then
    fail "A restore has begun. Finish it with --restore."
  fi
  if ! $WANTS_RESTORE && is_remembered restored; then
    fail "The cluster has been restored, so the progress in $WORK_DIR no longer holds. Use another WORK_DIR."
  fi
  if $WANTS_FULL_BACKUP && is_remembered point-of-no-return && ! is_remembered full-backup; then
    fail "The point of no return has been passed, so it is too late for --full-backup. Leave that option out."
  fi
}

# Sets CLUSTER_NAME. A cluster without a name has that of the broker that is asked, so each broker's is remembered.
check_cluster() {
  local broker restarting peer has_begun=false
  restarting=$(recall restarting)
  CLUSTER_NAME=$(recall "name-${BROKERS[0]}")
  for broker in "${BROKERS[@]}"; do
    [[ $broker != "$restarting" ]] || continue
    check_broker "$broker"
    if [[ $(recall "name-$broker" "$RUNNING_CLUSTER") != "$RUNNING_CLUSTER" ]]; then
      fail "$WORK_DIR belongs to the cluster $CLUSTER_NAME, but $broker is in $RUNNING_CLUSTER. Use another WORK_DIR."
    fi
    remember "name-$broker" "$RUNNING_CLUSTER"
  done
  for broker in "${BROKERS[@]}"; do
    [[ $broker == "$restarting" ]] || check_space "$broker"
  done
  CLUSTER_NAME=$(recall "name-${BROKERS[0]}")

  peer=$(get_peer "$restarting")
  require "Repair the cluster first." list_problems "$peer" "$restarting"
  if (($(recall step 1) == 1)); then
    if is_remembered point-of-no-return; then
      has_begun=true
    fi
    require "The rehearsal began with other feature flags, on $ORIGINAL_VERSION. $REHEARSE_AGAIN" \
      list_unrehearsed_flags "$peer" "$has_begun"
    if [[ -n $KNOWN_MIRRORING ]] && ! $has_begun; then
      require "RabbitMQ 4 has no mirrors, and the rehearsal did not know these. $REHEARSE_AGAIN" \
        list_mirroring "$peer" "$KNOWN_MIRRORING"
    fi
    if [[ -n ${REPLACED_QUEUES-} && -z $restarting ]] && ! $has_begun; then
      require "The queues cannot be replaced until then." list_obstacles_to_replacement
      check_replacement
    fi
  fi
}

REHEARSE_AGAIN='Describe the cluster as it is (rmqha collect, or rmqha.yaml and an export), and rehearse again.'
