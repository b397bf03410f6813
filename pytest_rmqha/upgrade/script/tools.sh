######## 4. Tools

say() {
  printf '%s %s\n' "$(date +%T)" "$*"
}

fail() {
  local message=$*
  printf 'upgrade.sh: %s\n' "${message//$'\n'/ }" >&2
  exit 1
}

not_filled_in() {
  echo "upgrade.sh: The function ${FUNCNAME[1]} has not been filled in." >&2
  return 1
}

# get_setting RABBITMQ 4.2 prints the value of RABBITMQ_4_2.
get_setting() {
  local name=$1_${2//[^0-9A-Za-z]/_}
  echo "${!name}"
}

get_index() {
  local index
  for index in "${!BROKERS[@]}"; do
    if [[ ${BROKERS[index]} == "$1" ]]; then
      echo "$index"
    fi
  done
}

# get_peer BROKER prints another broker.
get_peer() {
  if [[ $1 == "${BROKERS[0]}" ]]; then
    echo "${BROKERS[1]}"
  else
    echo "${BROKERS[0]}"
  fi
}

# is_at_least VERSION MINIMUM
is_at_least() {
  printf '%s\n' "$2" "$1" | sort -C -t . -k 1,1n -k 2,2n -k 3,3n -k 4,4n
}

# is_below PATH FOLDERS, with one folder on each line
is_below() {
  local folder
  while read -r folder; do
    if [[ -n $folder && $1/ == "${folder%/}"/* ]]; then
      return 0
    fi
  done <<<"$2"
  return 1
}

# read_lines TEXT sets the array LINES_READ.
read_lines() {
  local line
  LINES_READ=()
  while read -r line; do
    [[ -z $line ]] || LINES_READ+=("$line")
  done <<<"$1"
}

# require_space PLACE KILOBYTES reads the output of df -Pk.
require_space() {
  local free
  free=$(awk 'NR == 2 {print $4}')
  ((free >= $2)) || fail "$1 has $((free / 1024)) MiB free, but $(($2 / 1024)) MiB are needed. Free some space."
}

# The script remembers only what the cluster cannot tell it, such as which broker it has stopped itself.
remember() {
  printf '%s\n' "${2-$(date)}" >"$WORK_DIR/progress/$1.new"
  mv "$WORK_DIR/progress/$1.new" "$WORK_DIR/progress/$1"
}

is_remembered() {
  [[ -e $WORK_DIR/progress/$1 ]]
}

# recall NAME [DEFAULT]
recall() {
  if is_remembered "$1"; then
    cat "$WORK_DIR/progress/$1"
  else
    echo "${2-}"
  fi
}

forget() {
  rm -f "$WORK_DIR/progress/$1"
}

# evaluate BROKER ERLANG [JSON] prints the list of lines that the code returns. The code gets the JSON as Input.
# Commands such as list_queues would not do: their counts can be stale, and they hang behind some firewalls.
evaluate() {
  local input program output _attempt
  input=$(printf '%s' "${3-null}" | base64 | tr -d '\n')
  program='Input = rabbit_json:decode(base64:decode("'$input'")),
Lines = begin '$2' end,
[io:format("> ~ts~n", [string:replace(Line, "\n", " ", all)]) || Line <- Lines],
evaluated.'
  # If the name of a stopped peer resolves slowly, rabbitmqctl can fail to connect to a running broker.
  # All code in this script may therefore run twice.
  for _attempt in 1 2 3; do
    output=$(run_on_host "$1" rabbitmqctl eval 2>&1 <<<"$program") && break
    [[ $output == *'unable to perform an operation'* || $output == *nodedown* ]] || break
  done
  if ! grep -qx evaluated <<<"$output"; then
    (fail "rabbitmqctl failed on $1: ${output:0:600}") || exit 4
  fi
  sed -n 's/^> //p' <<<"$output"
}

# require ADVICE COMMAND... stops the script if the command fails or prints a problem.
require() {
  local advice=$1 problems
  shift
  problems=$("$@") || exit
  [[ -z $problems ]] || fail "${problems//$'\n'/; }. $advice"
}

# wait_for CONDITION COMMAND... repeats the command until it succeeds and prints no problem.
wait_for() {
  local condition=$1 deadline=$((SECONDS + WAIT_SECONDS)) next_report=$((SECONDS + 20)) problems status
  shift
  while true; do
    status=0
    problems=$("$@" 2>&1) || status=$?
    if ((status == 0)) && [[ -z $problems ]]; then
      return 0
    fi
    if ((SECONDS >= deadline)); then
      printf 'upgrade.sh: %s\n' "Waited $WAIT_SECONDS s for $condition: ${problems//$'\n'/; }" >&2
      exit $((status == 4 ? 4 : 3))
    fi
    if ((SECONDS >= next_report)); then
      say "Waiting for $condition: ${problems//$'\n'/; }"
      next_report=$((SECONDS + 20))
    fi
    sleep 1
  done
}

# Not every package puts rabbitmq-upgrade on the path.
rabbitmq_upgrade() {
  local broker=$1
  shift
  run_on_host "$broker" sh -c 'command -v rabbitmq-upgrade >/dev/null && exec rabbitmq-upgrade "$@"
    HOME=~rabbitmq exec /usr/lib/rabbitmq/bin/rabbitmq-upgrade "$@"' sh "$@"
}
