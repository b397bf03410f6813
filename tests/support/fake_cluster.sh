# Settings for upgrade.sh that imitate three brokers with files in the current folder. No Erlang is evaluated.
#
#   mq1.state    running, drained or stopped      changes     every change, in order
#   mq1.version  RabbitMQ and Erlang              contacts    every command or question
#   store        mnesia or khepri                 violations  each drain or stop while another broker was not running
#   NAME.answer  what the script's function NAME is told
#
# FAIL_AT names a change or a wait that fails. KILL_BEFORE and KILL_AFTER name a change at which the script dies.
WORK_DIR=$PWD/work
BACKUP_DIR=/unused
INSTALL_WITH=apt

# These three save time. The search for unfilled functions would start two processes for each function.
sleep() { SECONDS=$((SECONDS + WAIT_SECONDS)); }
date() { echo today; }
compgen() { true; }

check_host() { true; }
try_with_apt() { [[ "try $1 $2" != "${FAIL_AT-}" ]]; }
find_with_apt() { [[ "find $1 $2" != "${FAIL_AT-}" ]]; }
stop_broker() { fake_change "stop $1" fake_take_down "$1" stopped; }
back_up_broker() { fake_change "backup $1" fake_is "$1" stopped; }
install_broker() { fake_change "install $1 $2" fake_install "$1" "$3 $4"; }
run_with_backup() {
  case $* in
    *'tar -x'*) fake_change "restore $1" true ;;
    *' sha256sum') cat checksum.answer 2>/dev/null || echo 'sum  -' ;;
    *' wc -c') echo 2097152 ;;
    *' df '*) printf 'heading\ndisk 0 0 %s\n' "${FREE_KILOBYTES-9000}" ;;
    *) printf '%064d  /etc/rabbitmq/rabbitmq.conf\n' "${CONFIGURATION-1}" ;;
  esac
}
start_broker() { fake_change "start $1" fake_write "$1.state" running; }

run_on_host() {
  local broker=$1
  shift
  echo "$broker ${FUNCNAME[2]} $*" >>contacts
  if fake_is "$broker" stopped; then
    return 69
  fi
  case $* in
    'rabbitmqctl eval') fake_answer "$broker" "${FUNCNAME[2]}" && echo evaluated ;;
    *export_definitions*) fake_change export echo '{"vhosts": []}' ;;
    *'enable_feature_flag khepri_db') fake_change 'enable khepri_db' fake_write store khepri ;;
    *enable_feature_flag*) fake_change "enable $3" rm list_pending_flags.answer ;;
    *' drain') fake_change "drain $broker" fake_take_down "$broker" drained ;;
    *await_online_*) [[ $* != *"${FAIL_AT-nothing}"* ]] ;;
    *rebalance*) fake_change rebalance true ;;
    'rabbitmqctl ping') true ;;
    *readlink*) echo /data ;;
    'du '*) echo '100 total' ;;
    *) return 127 ;;
  esac
}

# fake_answer BROKER FUNCTION
fake_answer() {
  local version store input member
  if [[ -e $2.answer ]]; then
    sed 's/^/> /' "$2.answer"
    return
  fi
  case $2 in
    read_broker)
      read -r version <"$1.version"
      read -r store <store
      echo "> rabbit@$1 $version $store shop"
      ;;
    list_data_paths) echo '> /data' ;;
    count_stored_messages) echo '> 7 messages in queue orders' ;;
    check_space) echo '> 50' ;;
    list_if_up)
      fake_read_input
      fake_is "${input//[\"]/}" stopped || echo "> $input is up"
      ;;
    list_problems)
      fake_read_input
      for member in "${BROKERS[@]}"; do
        fake_is "$member" running || [[ $input == *"\"$member\""* ]] || echo "> $member is not running"
      done
      ;;
  esac
}

# Sets input to the JSON of the question, with brokers in the place of nodes.
fake_read_input() {
  IFS='"' read -r _ input _
  input=$(base64 --decode <<<"$input")
  input=${input//rabbit@/}
}

# fake_change NAME COMMAND...
fake_change() {
  local change=$1
  shift
  [[ $change != "${FAIL_AT-}" ]] || return 1
  [[ $change != "${KILL_BEFORE-}" ]] || fake_die
  echo "$change" >>changes
  "$@" || return 1
  [[ $change != "${KILL_AFTER-}" ]] || fake_die
}

fake_die() {
  kill -KILL $$
  exit 1
}

fake_take_down() {
  local member
  for member in "${BROKERS[@]}"; do
    if is_remembered cluster-stopped || is_remembered restoring; then
      break
    fi
    [[ $member == "$1" ]] || fake_is "$member" running || echo "$1 was $2 while $member was down" >>violations
  done
  fake_write "$1.state" "$2"
}

fake_install() {
  fake_write "$1.version" "${INSTALLED_VERSIONS-$2}"
  fake_write list_pending_flags.answer new_flag
}

fake_is() {
  local state
  read -r state <"$1.state"
  [[ $state == "$2" ]]
}

fake_write() {
  echo "$2" >"$1"
}
