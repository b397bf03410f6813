"""Holds the scripts that ``preflight`` runs in a container to check a member's files."""

from pathlib import Path

MARK = "@@rmqha"
"""This prefixes the scripts' own output: ``MARK begin NAME``, ``MARK end NAME CODE``, or a tab-separated row."""

# ``step NAME COMMAND...`` runs a command between a begin mark and an end mark.
DEFINE_STEP = """\
step() {
  name=$1
  shift
  echo "@@rmqha begin $name"
  "$@" 2>&1 </dev/null
  code=$?
  echo
  echo "@@rmqha end $name $code"
}"""

# Gives the shipped balancer image the programs of a server, if it stands for one.
SUPPLY_SERVER = "! command -v supply-server >/dev/null || supply-server"

# Prints a row for each path that is missing ("absent") or not executable ("plain"). The caller replaces PATHS.
DEFINE_CHECK_PATHS = r"""
check_paths() {
  for file in PATHS; do
    if [ ! -e "$file" ]; then
      printf "@@rmqha\tabsent\t%s\n" "$file"
    elif [ ! -x "$file" ]; then
      printf "@@rmqha\tplain\t%s\n" "$file"
    fi
  done
}"""

# Checks the syntax of each script with the shell that its first line names. The caller replaces PATHS.
DEFINE_CHECK_SYNTAX = r"""
check_syntax() {
  for file in PATHS; do
    case "$(head -n1 "$file")" in
      */bash* | *\ bash*) bash -n "$file" ;;
      */sh | */sh\ * | */dash* | *\ sh) sh -n "$file" ;;
    esac
  done
  true
}"""

# The caller sets $config to the path of haproxy.cfg, and $further to the options for its drop-in files.
BALANCER = """\
check_haproxy() {
  # Export the variables to which haproxy.cfg may refer.
  if [ -r /etc/default/haproxy ]; then
    set -a
    . /etc/default/haproxy
    set +a
  fi
  haproxy -c -f "$config" $further
}
mkdir -p /run/haproxy

# keepalived looks for the interface and address of its host. A kernel may lack dummy interfaces.
interface=${RMQHA_INTERFACE:-eth0}
ip link show "$interface" >/dev/null 2>&1 ||
  ip link add "$interface" type dummy 2>/dev/null ||
  ip link add "$interface" type veth peer name rmqha0
ip link set "$interface" up 2>/dev/null
ip addr add "$RMQHA_ADDRESS" dev "$interface" 2>/dev/null

step version keepalived --version
step haproxy check_haproxy
step keepalived keepalived -t -f /etc/keepalived/keepalived.conf
"""

# Finds the plugin folders of the official image or of Debian's package, and runs ESCRIPT with their code.
BROKER = """\
plugins=
for folder in /opt/rabbitmq/plugins /usr/lib/rabbitmq/lib/rabbitmq_server-*/plugins /usr/lib/rabbitmq/plugins; do
  if [ -d "$folder" ]; then
    plugins="$plugins:$folder"
  fi
done
export ERL_LIBS="${plugins#:}"
step broker escript /run/rmqha/preflight.escript "${plugins#:}"
"""

# Repeats the broker's pre-boot steps (rabbit_prelaunch_conf:setup/1) with its own schemas, parser and file
# locations, but reports every error instead of only the first.
ESCRIPT = Path(__file__).with_name("preflight.escript").read_text(encoding="utf-8")
