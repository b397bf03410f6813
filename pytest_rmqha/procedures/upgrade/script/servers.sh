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
  run_on_host "$1" systemctl stop "$UNIT"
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

# install_broker BROKER RELEASE RABBITMQ_VERSION ERLANG_VERSION
install_broker() {
  "install_with_$INSTALL_WITH" "$1" "$3" "$4"
}

# UNPROVED: this function has never run against RabbitMQ's repositories, which the hosts need. Try it on a spare host.
install_with_apt() {
  local erlang_packages package packages=(rabbitmq-server) versions=("rabbitmq-server=$2-*")
  erlang_packages=$(run_on_host "$1" dpkg --get-selections 'erlang*' | awk '$2 == "install" || $2 == "hold" {print $1}')
  for package in $erlang_packages; do
    packages+=("$package")
    versions+=("$package=1:$3[-+]*")
  done
  run_on_host "$1" apt-get update
  run_on_host "$1" env DEBIAN_FRONTEND=noninteractive apt-get install --yes --no-remove --allow-change-held-packages \
    --option Dpkg::Options::=--force-confold "${versions[@]}"
  run_on_host "$1" apt-mark hold "${packages[@]}"
}

# UNPROVED: this function has never run against RabbitMQ's repositories, which the hosts need. Try it on a spare host.
install_with_dnf() {
  run_on_host "$1" dnf install --assumeyes "rabbitmq-server-$2" "erlang-$3"
}

start_broker() {
  run_on_host "$1" systemctl start "$UNIT"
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

print_last_advice() {
  say "Pin the new versions in your configuration management. The backups are in $BACKUP_DIR on each host."
}
