# How to log in to a broker's host by its name, and how to become root there. Leave SUDO empty if you log in as root.
SSH=(ssh -o BatchMode=yes -o ServerAliveInterval=15)
SUDO='sudo -n'
UNIT='rabbitmq-server'
# The absolute path of a folder for the backups. It must exist on each host.
BACKUP_DIR=''
# apt or dnf. For anything else, write a function install_with_NAME, and put its NAME here.
INSTALL_WITH=''

######## 2. Site functions: packages on servers, over SSH

# run_on_host BROKER COMMAND... must pass on standard input, output and the exit code.
run_on_host() {
  # In another locale, rabbitmqctl garbles the names in its export that are not ASCII.
  local host command="$SUDO env LC_ALL=C.UTF-8" word escaped_quote="'\\''"
  host=${HOSTS[$(get_index "$1")]}
  shift
  for word in "$@"; do
    command+=" '${word//\'/$escaped_quote}'"
  done
  "${SSH[@]}" -- "$host" "$command"
}

stop_broker() {
  extend_unit_limit "$1"
  run_on_host "$1" systemctl stop "$UNIT"
  if is_remembered restoring; then
    # Nothing may start the broker until all have their old data and versions, but a package would.
    run_on_host "$1" systemctl mask --runtime "$UNIT"
  fi
}

# back_up_broker BROKER NAME PATH... copies the data of a stopped broker.
back_up_broker() {
  local broker=$1 archive=$BACKUP_DIR/$2.tar
  shift 2
  run_on_host "$broker" install -m 600 /dev/null "$archive.$$"
  run_on_host "$broker" tar -chf "$archive.$$" -C / "${@#/}" || {
    run_on_host "$broker" rm -f "$archive.$$"
    fail "The backup of $broker failed."
  }
  run_on_host "$broker" mv "$archive.$$" "$archive"
}

# run_with_backup BROKER NAME COMMAND... runs a command on the broker's files, with that archive as its standard input.
run_with_backup() {
  local broker=$1 archive=$BACKUP_DIR/$2.tar
  shift 2
  run_on_host "$broker" sh -c 'exec "$@" <"$0"' "$archive" "$@"
}

# install_broker BROKER RELEASE RABBITMQ_VERSION ERLANG_VERSION. In a restore, RELEASE is "original".
install_broker() {
  "install_with_$INSTALL_WITH" "$1" "$3" "$4"
}

start_broker() {
  if is_remembered restoring; then
    run_on_host "$1" systemctl unmask --runtime "$UNIT"
  fi
  extend_unit_limit "$1"
  run_on_host "$1" systemctl start "$UNIT"
  run_on_host "$1" sh -ec 'rm -f "$1"; systemctl daemon-reload' sh "$(name_limit_file)"
}

# systemd kills a broker that outlasts its unit's limit. WAIT_SECONDS stands in for that from the stop to the next
# start, which a package may cause too. The file does not survive a reboot.
extend_unit_limit() {
  run_on_host "$1" sh -ec 'umask 022
    mkdir -p "${1%/*}"
    printf "[Service]\nTimeoutSec=%s\n" "$2" >"$1"
    systemctl daemon-reload' sh "$(name_limit_file)" "$WAIT_SECONDS"
}

name_limit_file() {
  echo "/run/systemd/system/${UNIT%.service}.service.d/zz-upgrade.conf"
}

# check_return BROKER runs when a broker has booted.
check_return() {
  true
}

# check_host BROKER KILOBYTES PATH... runs before the first change. The broker's backups need so much space.
check_host() {
  run_on_host "$1" systemctl is-active --quiet "$UNIT" || fail "The unit $UNIT is not active on $1. Correct UNIT."
  run_on_host "$1" test -d "$BACKUP_DIR" || fail "$1 has no folder $BACKUP_DIR. Create it, or correct BACKUP_DIR."
  run_on_host "$1" df -Pk "$BACKUP_DIR" | require_space "$BACKUP_DIR on $1" "$2"
}

# check_version RELEASE RABBITMQ_VERSION ERLANG_VERSION runs before the first change.
check_version() {
  if ! declare -F "install_with_$INSTALL_WITH" >/dev/null; then
    fail "There is no function install_with_$INSTALL_WITH. Write it, or set INSTALL_WITH to apt or dnf."
  fi
}

# check_installation BROKER RELEASE RABBITMQ_VERSION ERLANG_VERSION runs before the first change. RELEASE is "running"
# before a full backup, and "original" before a restore.
check_installation() {
  check_version "$2" "$3" "$4"
  if ! declare -F "try_with_$INSTALL_WITH" >/dev/null; then
    WARNINGS+=("Installing RabbitMQ $3 on $1 has not been tried, because there is no function try_with_$INSTALL_WITH.")
  elif ! "try_with_$INSTALL_WITH" "$1" "$3" "$4"; then
    fail "RabbitMQ $3 with Erlang $4 cannot be installed on $1. Correct its repositories, or the versions."
  elif [[ $2 == running ]] && declare -F "find_with_$INSTALL_WITH" >/dev/null && ! "find_with_$INSTALL_WITH" "$1" "$3" "$4"; then
    fail "No repository of $1 has the running RabbitMQ $3 and Erlang $4, so a restore could not install them. Add one."
  fi
}

# print_last_advice [original]
print_last_advice() {
  say "Pin the installed versions in your configuration management. The backups are in $BACKUP_DIR on each host."
}
