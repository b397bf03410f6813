# Backups that are taken in turn show three different moments, and restoring them can leave replicas with different
# contents. Only a backup of the stopped cluster can be restored.
back_up_cluster() {
  local broker backup
  wait_until_healthy "${BROKERS[0]}"
  for broker in "${BROKERS[@]}"; do
    read_broker "$broker"
    backup=${backup-full-$RUNNING_RABBITMQ-$(date +%Y%m%d-%H%M%S)}
    remember "$broker-$backup-versions" "$RUNNING_RABBITMQ $RUNNING_ERLANG"
    record_paths "$broker" "$broker-$backup"
    check_installation "$broker" running "$RUNNING_RABBITMQ" "$RUNNING_ERLANG"
  done
  if [[ $RUNNING_RABBITMQ == 3.* ]]; then
    require "Stopping the cluster could promote an empty mirror. Set ha-promote-on-shutdown to when-synced." \
      list_unsafe_promotions
  fi
  # If a queue cannot be counted, that must show while the clients are still served.
  count_stored_messages >/dev/null
  if is_remembered full-backup; then
    say "The new backup will take the place of $(recall full-backup) for --restore."
  fi
  ask "The whole cluster will now stop for its backup. Stop all clients first. Transient messages are lost, also in" \
    "mirrored queues, and so are queues that are transient, exclusive or auto-delete."

  remember cluster-stopped
  for broker in "${BROKERS[@]}"; do
    evaluate "$broker" 'rabbit_maintenance:suspend_all_client_listeners(), rabbit_maintenance:close_all_client_connections(), []'
  done
  wait_until_replicas_agree
  record_stored_messages "$backup"
  stop_cluster
  for broker in "${BROKERS[@]}"; do
    archive_broker "$broker" "$broker-$backup"
  done
  require_stopped_cluster
  remember unverified-backup "$backup"

  start_cluster
  forget cluster-stopped
  verify_full_backup
}

# The restarted cluster has what the archives have. An interrupted run repeats this before it goes on.
verify_full_backup() {
  local backup
  backup=$(recall unverified-backup)
  compare_stored_messages "$backup"
  remember full-backup "$backup"
  forget unverified-backup
  say "The backup $backup is complete, and --restore can return to it. Start the clients again."
}

# While the brokers stop in turn, a queue gets a new mirror on a broker that had none.
list_unsafe_promotions() {
  evaluate "${BROKERS[0]}" '
    [rabbit_misc:rs(amqqueue:get_name(Queue))
      || Queue <- rabbit_amqqueue:list(), amqqueue:is_classic(Queue), rabbit_mirror_queue_misc:is_mirrored(Queue),
         rabbit_policy:get(<<"ha-promote-on-shutdown">>, Queue) =:= <<"always">>,
         rabbit_policy:get(<<"ha-mode">>, Queue) =:= <<"exactly">>,
         length(amqqueue:get_slave_pids(Queue)) + 1 < Input]' "${#BROKERS[@]}"
}

# record_paths BROKER NAME records the data, without symbolic links, and the files with which the broker has booted.
record_paths() {
  local broker=$1 name=$2 paths files
  read_data_paths "$broker"
  paths=$(run_on_host "$broker" sh -ec 'for path; do
      path=$(readlink -f "$path")
      while read -r _ _ _ _ mount _; do
        case $(printf %b "$mount")/ in "$path"/*)
          echo "$mount is a mount point, so a restore could not set $path aside. Mount ${path%/*} instead." >&2
          exit 1
        esac
      done </proc/self/mountinfo
      echo "$path"
    done' sh "${DATA_PATHS[@]}") || fail "The data of $broker cannot be backed up for a restore."
  files=$(evaluate "$broker" '
    {ok, [[Home] | _]} = init:get_argument(home),
    Files = [filename:join(Home, ".erlang.cookie"), "/etc/rabbitmq/rabbitmq-env.conf",
      application:get_env(rabbit, enabled_plugins_file, ""), application:get_env(rabbit, load_definitions, ""),
      proplists:get_value(local_path, application:get_env(rabbit, definitions, []), "")],
    lists:usort([File || File <- rabbit_config:config_files() ++ Files, is_list(File), filelib:is_regular(File)])')
  remember "$name-paths" "$paths"
  remember "$name-files" "$files"
}

# archive_broker BROKER NAME writes the archives NAME with the data, and NAME-files with the configuration and the cookie.
archive_broker() {
  local broker=$1 name=$2 checksums
  read_lines "$(recall "$name-paths")"
  back_up_broker "$broker" "$name" "${LINES_READ[@]}"
  checksums=$(run_with_backup "$broker" "$name" sha256sum)
  remember "$name-checksum" "$checksums"

  checksums=$(list_file_checksums "$broker" "$name")
  remember "$name-file-checksums" "$checksums"
  read_lines "$(cut -c 67- <<<"$checksums")"
  if ((${#LINES_READ[@]})); then
    back_up_broker "$broker" "$name-files" "${LINES_READ[@]}"
  fi
}

# A file that a container writes at its start is not among them.
list_file_checksums() {
  read_lines "$(recall "$2-files")"
  run_with_backup "$1" "$2" sh -ec 'for file; do [ ! -f "$file" ] || sha256sum "$file"; done' sh "${LINES_READ[@]}"
}

stop_cluster() {
  local broker
  for broker in "${BROKERS[@]}"; do
    stop_broker "$broker"
  done
  require_stopped_cluster
}

require_stopped_cluster() {
  local broker
  for broker in "${BROKERS[@]}"; do
    if run_on_host "$broker" rabbitmqctl ping >/dev/null 2>&1; then
      fail "$broker is running although it was stopped. Turn off whatever starts it."
    fi
  done
}

start_cluster() {
  boot_cluster
  wait_until_healthy "${BROKERS[0]}"
  wait_until_replicas_agree
}

# A broker waits for its peers while it boots, so all are started together. None is ever forced to boot.
boot_cluster() {
  local broker process processes=() has_failed=false
  for broker in "${BROKERS[@]}"; do
    start_broker "$broker" &
    processes+=($!)
  done
  for process in "${processes[@]}"; do
    wait "$process" || has_failed=true
  done
  ! $has_failed || fail "A broker did not start. Read its log, and never use force_boot."

  for broker in "${BROKERS[@]}"; do
    wait_for "$broker to boot" read_broker "$broker"
    check_return "$broker"
  done
}

# An earlier run ended during the full backup. Brokers that it has not stopped may accept no clients.
recover_from_full_backup() {
  local broker
  say "An earlier run ended during the backup of the whole cluster. Starting all brokers."
  boot_cluster
  for broker in "${BROKERS[@]}"; do
    evaluate "$broker" 'rabbit_maintenance:resume_all_client_listeners(), []'
  done
  forget cluster-stopped
  wait_until_healthy "${BROKERS[0]}"
}

wait_until_replicas_agree() {
  read_broker "${BROKERS[0]}"
  if [[ $RUNNING_RABBITMQ == 3.* ]]; then
    wait_for "every mirrored queue to have its mirrors" add_missing_mirrors
    wait_for "the mirrors to be synchronised" synchronise_mirrors "${BROKERS[0]}"
  fi
  wait_for "the replicas to have the same contents" list_differing_replicas
}

# Brokers of 3.12 and 3.13 that boot together may leave a queue with fewer mirrors than its policy asks for.
add_missing_mirrors() {
  evaluate "${BROKERS[0]}" '
    Lacks = fun(Queue) ->
      {_, Wanted} = rabbit_mirror_queue_misc:suggested_queue_nodes(Queue),
      {_, Actual, _} = rabbit_mirror_queue_misc:actual_queue_nodes(Queue),
      length(Actual) < length(Wanted)
    end,
    Lacking = [Queue
      || Queue <- rabbit_amqqueue:list(), amqqueue:is_classic(Queue), rabbit_mirror_queue_misc:is_mirrored(Queue), Lacks(Queue)],
    [rabbit_mirror_queue_misc:update_mirrors(Queue) || Queue <- Lacking],
    [rabbit_misc:rs(amqqueue:get_name(Queue)) || Queue <- Lacking]'
}

list_differing_replicas() {
  evaluate "${BROKERS[0]}" '
    ListMembers = fun(#{nodes := #{} = Nodes}) -> maps:keys(Nodes); (#{nodes := Nodes}) -> Nodes end,
    ReadMember = fun(Server) ->
      {ok, {_, State}, _} = ra:local_query(Server, {rabbit_fifo, overview, []}),
      Bytes = maps:get(enqueue_message_bytes, State) + maps:get(checkout_message_bytes, State),
      [{messages, maps:get(num_messages, State)}, {bytes, Bytes}, {oldest, maps:get(smallest_raft_index, State, undefined)}]
    end,
    ReadReplicas = fun(Queue) ->
      {resource, Vhost, queue, Name} = amqqueue:get_name(Queue),
      case amqqueue:get_type(Queue) of
        rabbit_quorum_queue ->
          {Replica, _} = amqqueue:get_pid(Queue),
          [ReadMember({Replica, Node}) || Node <- ListMembers(amqqueue:get_type_state(Queue))];
        rabbit_stream_queue -> [lists:keyfind(offset, 1, Member) || Member <- rabbit_stream_queue:status(Vhost, Name)];
        _ -> []
      end
    end,
    [io_lib:format("the replicas of ~ts have ~w", [rabbit_misc:rs(amqqueue:get_name(Queue)), Replicas])
      || Queue <- rabbit_amqqueue:list(), Replicas <- [ReadReplicas(Queue)], length(lists:usort(Replicas)) > 1]'
}

# Prints the messages of each durable queue that outlast a restart. A stream counts all that it has ever received.
count_stored_messages() {
  evaluate "${BROKERS[0]}" '
    Count = fun(Queue) ->
      {resource, Vhost, queue, Name} = amqqueue:get_name(Queue),
      case amqqueue:get_type(Queue) of
        rabbit_classic_queue ->
          [{messages_persistent, Messages}] = rabbit_amqqueue:info(Queue, [messages_persistent]),
          Messages;
        rabbit_quorum_queue ->
          {ok, {_, State}, _} = ra:leader_query(amqqueue:get_pid(Queue), {rabbit_fifo, overview, []}),
          maps:get(num_messages, State);
        rabbit_stream_queue ->
          lists:max([Offset + 1 || Member <- rabbit_stream_queue:status(Vhost, Name), {offset, Offset} <- Member])
      end
    end,
    [io_lib:format("~w messages in ~ts", [Count(Queue), rabbit_misc:rs(amqqueue:get_name(Queue))])
      || Queue <- rabbit_amqqueue:list(), amqqueue:is_durable(Queue), amqqueue:get_exclusive_owner(Queue) =:= none,
         lists:member(amqqueue:get_type(Queue), [rabbit_classic_queue, rabbit_quorum_queue, rabbit_stream_queue])]'
}

record_stored_messages() {
  local counts
  counts=$(count_stored_messages)
  remember "$1-counts" "$counts"
}

# compare_stored_messages BACKUP
compare_stored_messages() {
  local recorded counts differences
  recorded=$(recall "$1-counts")
  counts=$(count_stored_messages)
  differences=$(printf '%s\nnow\n%s\n' "$recorded" "$counts" | awk '
    function queue() { return substr($0, index($0, " in ") + 4) }
    $0 == "now" { is_now = 1; next }
    NF == 0 { next }
    is_now { after[queue()] = $1; next }
    { queues[++count] = queue(); before[count] = $1 }
    END {
      for (i = 1; i <= count; i++) {
        name = queues[i]
        if (!(name in after)) print name " had " before[i] " messages, and is missing"
        else if (after[name] != before[i]) print name " had " before[i] " messages, and has " after[name]
      }
    }')
  if [[ -n $differences ]]; then
    ask "The counts differ from those of the backup: ${differences//$'\n'/; }. Messages may have expired, or a client" \
      "or a shovel may be running. Otherwise messages are lost."
  else
    say "The replicas agree, and every durable queue has as many messages as at the backup."
  fi
}
