"""Holds the scripts that ``preflight`` runs in a container to check a member's files."""

from pathlib import Path

MARK = "@@rmqha"
"""This prefixes the scripts' own output: ``MARK begin NAME``, ``MARK end NAME CODE``, or a tab-separated row."""

# ``step NAME COMMAND...`` runs a command between a begin mark and an end mark.
STEP = (
    "step() { name=$1; shift; "
    'echo "@@rmqha begin $name"; '
    '"$@" 2>&1 </dev/null; code=$?; '
    'echo; echo "@@rmqha end $name $code"; }'
)

# ``look`` prints a row for each of PATHS that is missing ("absent") or not executable ("plain").
LOOK = (
    "look() { for at in PATHS; do "
    r'if [ ! -e "$at" ]; then printf "@@rmqha\tabsent\t%s\n" "$at"; '
    r'elif [ ! -x "$at" ]; then printf "@@rmqha\tplain\t%s\n" "$at"; '
    "fi; done; }"
)

# ``parse`` checks the syntax of each of PATHS with the shell that its first line names.
PARSE = (
    'parse() { for at in PATHS; do case "$(head -n1 "$at")" in '
    r'*/bash*|*\ bash*) bash -n "$at";; '
    r'*/sh|*/sh\ *|*/dash*|*\ sh) sh -n "$at";; '
    "esac; done; true; }"
)

# Gives the container the member's interface and address, which keepalived looks for, and runs both programs' checks.
# $config is the path of haproxy.cfg, and $further has the options for its drop-in files.
BALANCER = """\
haproxy_check() { if [ -r /etc/default/haproxy ]; then set -a; . /etc/default/haproxy; set +a; fi
  haproxy -c -f "$config" $further; }
mkdir -p /run/haproxy
at=${RMQHA_INTERFACE:-eth0}
ip link show "$at" >/dev/null 2>&1 || ip link add "$at" type dummy 2>/dev/null || \
ip link add "$at" type veth peer name rmqha0
ip link set "$at" up 2>/dev/null; ip addr add "$RMQHA_ADDRESS" dev "$at" 2>/dev/null
step version keepalived --version
step files ulimit -Hn
step haproxy haproxy_check
step keepalived keepalived -t -f /etc/keepalived/keepalived.conf
"""

# Finds the plugin folders of the official image or of Debian's package, and runs ESCRIPT with their code.
BROKER = """\
plugins=
for at in /opt/rabbitmq/plugins /usr/lib/rabbitmq/lib/rabbitmq_server-*/plugins /usr/lib/rabbitmq/plugins; do
  if [ -d "$at" ]; then plugins="$plugins:$at"; fi
done
export ERL_LIBS="${plugins#:}"
step broker escript /run/rmqha/preflight.escript "${plugins#:}"
"""

# Repeats the broker's pre-boot steps (rabbit_prelaunch_conf:setup/1) with its own schemas, parser and file
# locations, but reports every error instead of only the first.
ESCRIPT = Path(__file__).with_name("preflight.escript").read_text(encoding="utf-8")
