# Prints a line for each queue that holds the messages of a replaced one: the number of the replacement, the place
# (old, backlog or new), the messages, the clients and the queue. The first line has the surplus that can be explained:
# the messages that may be dead-lettered, and those that an interrupted shovel sends again. It ends with the
# number of queues in these vhosts that have a dead-letter exchange.
count_messages() {
  on_queues to_backlog '
    Places = fun(R) ->
      [{old, Old(R)} || IsOutdated(R)]
      ++ [{backlog, Backlog(R)} || Backlog(R) =/= none, Exists(Backlog(R))]
      ++ [{new, New(R)} || Backlog(R) =/= none, IsNew(New(R), R)]
    end,
    DeadLetters = [maps:get(messages, Count(amqqueue:get_name(Queue)))
      || Vhost <- Vhosts, Queue <- rabbit_amqqueue:list(Vhost), is_binary(DeadLetter(<<"exchange">>, Queue))],
    [io_lib:format("- surplus ~w ~w", [lists:sum(DeadLetters) + Further, length(DeadLetters)])]
    ++ [io_lib:format("~w ~s ~w ~w ~ts", [Number, Place, Messages, Clients, Describe(Resource)])
      || {Number, R} <- Numbered, {Place, Resource} <- Places(R),
         #{messages := Messages, clients := Clients} <- [Count(Resource)]]' "$SHOVEL_PREFETCH"
}

# compare_counts vanished|shortfall|surplus COUNTS prints how these counts differ from the recorded ones in that way.
# With unproven, it prints the counts in which dead letters may have taken the place of missing messages.
compare_counts() {
  printf '%s\nnow\n%s\n' "$(recall counts)" "$2" | awk -v kind="$1" '
    function name(text) { text = $0; sub(/^[^ ]+ [^ ]+ [^ ]+ [^ ]+ /, "", text); return text }
    $0 == "now" { is_now = 1; next }
    $2 == "surplus" { if (!is_now) explained = $3; if ($4 > 0) has_dead_letters = 1; next }
    NF == 0 { next }
    is_now { present[$1 " " $2] = 1; after[$1] += $3; next }
    { places[++place_count] = $1 " " $2; lines[place_count] = name() " has vanished; " $3 " messages were recorded in it" }
    !($1 in before) { numbers[++number_count] = $1; names[$1] = name() }
    { before[$1] += $3 }
    END {
      for (i = 1; i <= place_count; i++) {
        if (kind == "vanished" && !(places[i] in present)) print lines[i]
      }
      for (i = 1; i <= number_count; i++) {
        number = numbers[i]
        gain = after[number] - before[number]
        is_unproven = has_dead_letters && before[number] > 0 && gain >= 0
        if ((kind == "shortfall" && gain < 0) || (kind == "surplus" && gain > explained) ||
            (kind == "unproven" && is_unproven)) {
          printf "%s had %d messages, and there are now %d\n", names[number], before[number], after[number]
        }
      }
    }'
}

# A queue that has clients may run empty by itself, so only its existence counts until they have disconnected.
record_counts_before_pause() {
  local counts
  if ! is_remembered counts; then
    counts=$(count_messages)
    remember counts "$(sed -E 's/^([0-9]+ [a-z]+) [0-9]+ ([1-9])/\1 0 \2/' <<<"$counts")"
  fi
}

# account_for_messages [after_move] compares the counts with the recorded ones, and then records them.
account_for_messages() {
  local counts vanished surplus shortfall unproven
  counts=$(count_messages)
  vanished=$(compare_counts vanished "$counts")
  surplus=$(compare_counts surplus "$counts")
  shortfall=$(compare_counts shortfall "$counts")
  unproven=$(compare_counts unproven "$counts")

  if [[ -n $vanished && $(recall vanished) != "$vanished" ]]; then
    remember vanished "$vanished"
    fail "${vanished//$'\n'/; }. Its messages are lost. Find out what deleted it. If you run the script again, it asks" \
      "whether to go on without them."
  elif [[ -n $vanished ]]; then
    ask "${vanished//$'\n'/; }. The script would go on without these messages."
  fi
  if [[ -n ${1-} && -n $surplus ]]; then
    fail "${surplus//$'\n'/; }. Dead letters and repeated deliveries cannot explain so many. Stop whatever publishes" \
      "or copies them. If you run the script again, it moves all that are there."
  fi
  if [[ -n $shortfall ]]; then
    ask "Messages are missing: ${shortfall//$'\n'/; }. They may have expired, and then took the dead-letter route if" \
      "there is one. Otherwise a client has consumed them, or they are lost."
  fi
  if [[ -n ${1-} && -n $unproven ]]; then
    ask "These counts do not prove that every message was moved: ${unproven//$'\n'/; }. They show no loss, but a queue" \
      "in the affected vhosts has a dead-letter exchange, and dead letters that arrived meanwhile would hide one." \
      "If none can have reached these queues, the counts hold."
  fi
  remember counts "$counts"
  forget vanished
}

# forget_empty_queues old|backlog, so that the script does not miss the queues that it deletes itself.
forget_empty_queues() {
  remember counts "$(recall counts | grep -v "^[0-9]* $1 0 ")"
}

report_counts() {
  recall counts | sed -nE 's/^[0-9]+ [a-z]+ ([0-9]+) [0-9]+ (.*)/Counted \1 messages in \2./p'
}
