######## 7. Actions. Each one skips what is done already.

export_definitions() {
  local file=$WORK_DIR/definitions.json
  if is_remembered point-of-no-return; then
    return
  fi
  run_on_host "$(get_peer "$(recall restarting)")" rabbitmqctl --silent export_definitions - >"$file.new"
  grep -q '"vhosts"' "$file.new" || fail "$file.new is not an export of definitions."
  mv "$file.new" "$file"
  say "The definitions are in $file, which holds password hashes."
}

# back_up BROKER [OCCASION]
back_up() {
  restart_broker "$1" "${2-upgrade}"
}

upgrade_broker() {
  restart_broker "$1" "$2" install
}

# restart_broker BROKER RELEASE [install] drains and stops a broker, copies its data, and starts it again.
restart_broker() {
  local broker=$1 release=$2 installs=${3-} name=$1-before-$2
  if [[ $(recall restarting) != "$broker" ]]; then
    read_broker "$broker"
    if is_remembered "backup-$name" && { [[ -z $installs ]] || has_release "$release"; }; then
      return
    fi
    read_data_paths "$broker"
    wait_until_dispensable "$broker"
    forget "backup-$name"
    forget starting
    remember restarting "$broker"
  elif ! is_remembered starting && is_running "$broker"; then
    continue_with_running_broker "$broker" "$release" "$installs"
  fi

  if ! is_remembered starting; then
    stop_and_back_up "$broker" "$name"
    if [[ -n $installs ]]; then
      copy_files "$broker" "$release"
      install_broker "$broker" "$release" "$(get_setting RABBITMQ "$release")" "$(get_setting ERLANG "$release")"
    fi
    remember starting
  fi

  start_broker "$broker"
  wait_for "$broker to boot" read_broker "$broker"
  check_return "$broker"
  if [[ -n $installs ]]; then
    read_broker "$broker"
    has_release "$release" || fail "$broker runs RabbitMQ $RUNNING_RABBITMQ with Erlang $RUNNING_ERLANG, which are not" \
      "the versions in the settings. Correct the settings or the function that installs them."
  fi
  wait_until_healthy "$broker"
  sleep "$BALANCER_SECONDS"
  forget restarting
}

# An earlier run ended during this broker's restart. It never stopped, or a package or the operator has started it.
continue_with_running_broker() {
  local broker=$1 release=$2 installs=$3 problems
  if [[ -n $installs ]] && has_release "$release"; then
    remember starting
    return
  fi
  if is_after_step $((STEP - 1)); then
    forget "backup-$broker-before-$release"
  elif [[ -z $installs ]] || ! is_at_least "$(get_setting RABBITMQ "$release")" "$RUNNING_RABBITMQ"; then
    fail "$broker runs RabbitMQ $RUNNING_RABBITMQ, which is not planned, and must not be downgraded."
  fi
  wait_for "the other brokers to be healthy" list_problems "$(get_peer "$broker")" "$broker"
  # A broker that is still drained has passed these waits, and has served nothing since.
  problems=$(list_problems "$(get_peer "$broker")")
  if [[ -z $problems ]]; then
    wait_until_dispensable "$broker"
  fi
}

stop_and_back_up() {
  local broker=$1 name=$2
  if ! rabbitmq_upgrade "$broker" drain && is_running "$broker"; then
    fail "$broker could not be drained."
  fi
  stop_broker "$broker"
  wait_for "$broker to stop" list_if_up "$broker"
  if ! is_remembered "backup-$name"; then
    read_data_paths "$broker"
    back_up_broker "$broker" "$name-$(date +%Y%m%d-%H%M%S)" "${DATA_PATHS[@]}"
    require "Something started it during its backup. Turn that off." list_if_up "$broker"
    remember "backup-$name"
  fi
}

# A peer is asked, because a failed login would look like a stopped broker.
list_if_up() {
  evaluate "$(get_peer "$1")" '[[Input, " is up"] || lists:member(binary_to_atom(Input, utf8), nodes())]' \
    "\"${NODES[$(get_index "$1")]}\""
}

wait_until_healthy() {
  wait_for "all brokers and replicas to be healthy" list_problems "$1"
}

# Waits until every queue can do without the broker that was read last.
wait_until_dispensable() {
  wait_until_healthy "$1"
  if [[ $RUNNING_RABBITMQ == 3.* ]]; then
    wait_for "the mirrors to be synchronised" synchronise_mirrors "$1"
    rabbitmq_upgrade "$1" await_online_synchronized_mirror --timeout "$WAIT_SECONDS" ||
      fail "Stopping $1 would leave a queue without a synchronised mirror. Add one."
  fi
  rabbitmq_upgrade "$1" await_online_quorum_plus_one --timeout "$WAIT_SECONDS" ||
    fail "Stopping $1 would leave a queue without a majority. Give each quorum queue and stream three members."
}

# With ha-sync-mode manual, a restarted mirror would stay behind. A queue serves no client while it synchronises.
synchronise_mirrors() {
  evaluate "$1" '
    Behind = [Queue || Queue <- rabbit_amqqueue:list(), amqqueue:is_classic(Queue),
      is_list(amqqueue:get_slave_pids(Queue)),
      amqqueue:get_slave_pids(Queue) -- amqqueue:get_sync_slave_pids(Queue) =/= []],
    [rabbit_mirror_queue_misc:sync_queue(amqqueue:get_name(Queue)) || Queue <- Behind],
    [rabbit_misc:rs(amqqueue:get_name(Queue)) || Queue <- Behind]'
}

confirm_point_of_no_return() {
  local broker
  if is_remembered point-of-no-return; then
    return
  fi
  for broker in "${BROKERS[@]}"; do
    say "$broker was backed up on $(recall "backup-$broker-before-upgrade")."
  done
  ask_early_questions
  if [[ -n ${REPLACED_QUEUES-} ]]; then
    check_replacement
    say "The clients of these queues will have to pause next:" "$QUEUE_CHANGES"
    describe_pause
  fi
  if is_remembered unverified-backup; then
    wait_until_replicas_agree
    verify_full_backup
  elif $WANTS_FULL_BACKUP; then
    back_up_cluster
  fi

  print_warnings
  ask "This is the point of no return: RabbitMQ supports no downgrade, and a feature flag cannot be disabled." \
    "$(describe_way_back)"
  remember point-of-no-return
}

describe_way_back() {
  if is_remembered full-backup; then
    echo "The only way back is --restore, which returns to the backup $(recall full-backup)."
  elif ! $WANTS_FULL_BACKUP; then
    echo "This upgrade has no tested way back, because backups that are taken in turn cannot be restored safely." \
      "To have one, run the script with --full-backup before the point of no return. That stops the whole cluster."
  fi
}

# The flags are named, because on 4.2 "enable_feature_flag all" would also start the migration to Khepri.
enable_stable_flags() {
  local flags flag
  flags=$(list_pending_flags)
  if [[ -n $flags ]]; then
    wait_until_flags_are_safe
    for flag in $flags; do
      enable_flag "$flag"
    done
    require "These flags are still disabled. Read the brokers' logs." list_pending_flags
  fi
}

migrate_to_khepri() {
  local broker
  # A restart follows the migration, and an earlier run may have left that broker stopped.
  if is_remembered restarting; then
    return
  fi
  wait_until_flags_are_safe
  enable_flag khepri_db
  for broker in "${BROKERS[@]}"; do
    read_broker "$broker"
    [[ $RUNNING_STORE == khepri ]] || fail "$broker still uses $RUNNING_STORE. Read its log."
  done
  wait_until_healthy "${BROKERS[0]}"
  sleep "$BALANCER_SECONDS"
}

wait_until_flags_are_safe() {
  wait_until_healthy "${BROKERS[0]}"
  read_broker "${BROKERS[0]}"
  if [[ $RUNNING_RABBITMQ != 3.* ]]; then
    wait_for "every quorum queue to run the current version of its state machine" list_outdated_machines
  fi
}

enable_flag() {
  local output
  say "Enabling the feature flag $1."
  output=$(run_on_host "${BROKERS[0]}" rabbitmqctl enable_feature_flag "$1" 2>&1) ||
    fail "The feature flag $1 cannot be enabled: $output"
}

# The next two checks come before a step's first broker. Once that has stopped, the step must be able to continue.
require_no_mirroring() {
  if ! is_remembered restarting && ! is_remembered "backup-${BROKERS[0]}-before-$1"; then
    require "RabbitMQ 4 would keep only one replica. $REHEARSE_AGAIN" list_mirroring "${BROKERS[0]}" '[]'
  fi
}

confirm_transient_queues() {
  if ! is_remembered restarting && ! is_remembered "backup-${BROKERS[0]}-before-$1"; then
    ask_about_transient_queues "$1"
  fi
}

# The operator is asked before the point of no return, and later only if there are further queues.
ask_about_transient_queues() {
  local queues further
  queues=$(list_transient_queues "${BROKERS[0]}")
  further=$(grep -vxF -e "$(recall transient-queues)" <<<"$queues") || true
  if [[ -n $further ]]; then
    ask "RabbitMQ $1 does not boot while these transient queues exist, unless its settings permit them:" "$queues."
    remember transient-queues "$queues"
  fi
}

ask_about_delayed_messages() {
  ask "The migration to Khepri deletes the tables of rabbitmq_delayed_message_exchange. Before it, the script waits" \
    "until that plugin holds no message, so your applications must stop delaying messages by then. The plugin works" \
    "again once each broker has been restarted."
}

wait_for_delayed_messages() {
  read_broker "$(get_peer "$(recall restarting)")"
  if [[ $RUNNING_STORE == mnesia ]]; then
    wait_for "the delayed messages to be delivered" list_delayed_messages
  fi
}

rebalance() {
  wait_until_healthy "${BROKERS[0]}"
  run_on_host "${BROKERS[0]}" rabbitmq-queues rebalance quorum >/dev/null
  wait_until_healthy "${BROKERS[0]}"
}
