# Everything that can be tried is tried before a broker stops. The brokers may be in any state, also stopped.
check_restore() {
  local broker
  is_remembered full-backup || fail "$WORK_DIR has no backup of the stopped cluster, and only that can be restored." \
    "The archives that were taken in turn would leave the replicas with different contents."
  CLUSTER_NAME=$(recall "name-${BROKERS[0]}")
  if is_remembered restoring; then
    say "An earlier restore is unfinished. The data from before it is kept in *.$(recall restoring), and what that" \
      "restore has unpacked will be kept in *.unfinished-restore-*."
  fi
  for broker in "${BROKERS[@]}"; do
    if is_running "$broker" && [[ $RUNNING_CLUSTER != "$(recall "name-$broker")" ]]; then
      fail "$WORK_DIR belongs to the cluster $CLUSTER_NAME, but $broker is in $RUNNING_CLUSTER."
    fi
    check_archive "$broker" "$broker-$(recall full-backup)"
  done
}

# check_archive BROKER NAME. The present data stays on the disk, so the archive needs room beside it.
check_archive() {
  local broker=$1 name=$2 checksum bytes path rabbitmq erlang changed
  read -r rabbitmq erlang <<<"$(recall "$name-versions")"
  check_installation "$broker" original "$rabbitmq" "$erlang"

  checksum=$(run_with_backup "$broker" "$name" sha256sum) || fail "The archive $name cannot be read."
  [[ $checksum == "$(recall "$name-checksum")" ]] || fail "The archive $name has changed since the backup."
  bytes=$(run_with_backup "$broker" "$name" wc -c)
  read_lines "$(recall "$name-paths")"
  for path in "${LINES_READ[@]}"; do
    run_with_backup "$broker" "$name" df -Pk "${path%/*}/" |
      require_space "${path%/*} on $broker" $((bytes / 1024 + $(recall "disk-limit-$broker" 0)))
  done

  # The script itself rewrites enabled_plugins, and a broker boots without a plugin that it lacks.
  checksum=$(list_file_checksums "$broker" "$name")
  changed=$(recall "$name-file-checksums" | grep -vxF -e "$checksum" | cut -c 67- | grep -v '/enabled_plugins$') || true
  if [[ -n $changed ]]; then
    WARNINGS+=("These files of $broker have changed since the backup, and RabbitMQ $rabbitmq may not boot with them: ${changed//$'\n'/, }. Put back the copies in the archive $name-files first.")
  fi
}

restore_cluster() {
  local backup broker rabbitmq erlang suffix progress
  backup=$(recall full-backup)
  ask "This stops the whole cluster, and returns it to the backup $backup. Every message and definition since then is" \
    "lost, and every message that has been consumed since then returns. Stop all clients first. The present data is" \
    "kept beside the restored data."

  MAY_HAVE_CHANGED=true
  suffix=$(recall restoring "before-restore-$(date +%Y%m%d-%H%M%S)")
  remember restoring "$suffix"
  stop_cluster
  # The data comes first. If a host reboots half-way, the old version then never meets the new data.
  for broker in "${BROKERS[@]}"; do
    require_stopped_cluster
    replace_data "$broker" "$broker-$backup" "$suffix"
    read -r rabbitmq erlang <<<"$(recall "$broker-$backup-versions")"
    install_broker "$broker" original "$rabbitmq" "$erlang"
  done

  start_cluster
  for broker in "${BROKERS[@]}"; do
    read_broker "$broker"
    if [[ "$RUNNING_RABBITMQ $RUNNING_ERLANG" != "$(recall "$broker-$backup-versions")" ]]; then
      fail "$broker runs RabbitMQ $RUNNING_RABBITMQ with Erlang $RUNNING_ERLANG, which are not the versions of the backup."
    fi
  done
  compare_stored_messages "$backup"

  remember restored
  for progress in restoring restarting clients-paused shovels cluster-stopped; do
    forget "$progress"
  done
  say "The cluster is restored. Start the clients, which must use the queues as they were before the upgrade. The" \
    "files of the proxies were not restored. Delete the data in *.$suffix when you no longer need it."
  print_last_advice original
}

# replace_data BROKER NAME SUFFIX
replace_data() {
  local broker=$1 name=$2 suffix=$3
  read_lines "$(recall "$name-paths")"
  say "Restoring the data of $broker. The present data is renamed to *.$suffix."
  run_with_backup "$broker" "$name" sh -ec 'suffix=$1
    shift
    for path; do
      aside=$path.$suffix
      [ ! -e "$aside" ] || aside=$path.unfinished-restore-$(date +%Y%m%d-%H%M%S)
      [ ! -e "$path" ] || mv -T "$path" "$aside"
    done
    tar -xpf - -C /
    sync' sh "$suffix" "${LINES_READ[@]}"
}
