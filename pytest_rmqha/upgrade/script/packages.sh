# install_with_NAME BROKER RABBITMQ_VERSION ERLANG_VERSION installs both exact versions. A restore needs older ones.
# It keeps configuration files, removes no package, and can be repeated after an interruption.
# try_with_NAME has the same arguments. It fails if that installation would, and changes no package, hold or lock.
# A try passes for versions that are installed, so find_with_NAME fails unless a repository has them too.
# Their caller tests the result, so "set -e" does not apply in those two.
#
# The functions below were tested with apt 2.6 and dnf 4.14, on dummy packages that have upstream's names and version
# forms. Those tests used neither RabbitMQ's own repositories nor the scripts in its packages. A try cannot foresee
# that such a script fails. It leaves its downloads in the host's cache, where the installation looks first.

try_with_apt() {
  # An unrelated repository may be broken. The download shows whether that matters.
  run_on_host "$1" apt-get update -qq || true
  download_with_apt "$@"
}

find_with_apt() {
  local versions
  versions=$(select_apt_versions "$@") || return
  read_lines "$versions"
  run_on_host "$1" apt-get download --print-uris "${LINES_READ[@]}" >/dev/null
}

install_with_apt() {
  local broker=$1 versions simulation
  download_with_apt "$@" 2>/dev/null || try_with_apt "$@" || fail "apt cannot install RabbitMQ $2 on $broker."
  versions=$(select_apt_versions "$@") || fail "apt failed on $broker."
  repair_dpkg "$broker" "$versions"
  # After an interruption, apt no longer finds missing dependencies by itself.
  simulation=$(run_apt_install "$@" --simulate) || fail "apt failed on $broker: $simulation"
  remember "apt-packages-$broker-$2-$3" "$(awk '$1 == "Inst" {print $2}' <<<"$simulation")"
  run_apt_install "$@" --option "DPkg::Lock::Timeout=$WAIT_SECONDS" || fail "apt failed on $broker."
  forget "apt-packages-$broker-$2-$3"

  # The installation releases holds, and a pin of the old version would make the next "apt upgrade" a downgrade.
  versions=$(select_apt_versions "$@") || fail "apt failed on $broker."
  read_lines "$versions"
  run_on_host "$broker" apt-mark hold "${LINES_READ[@]%=*}" || fail "The packages on $broker could not be held."
  if run_on_host "$broker" grep -rqsiE '^Package:.*(erlang|rabbitmq)' /etc/apt/preferences /etc/apt/preferences.d; then
    say "Warning: $broker pins these packages in /etc/apt/preferences*. Update the pins before you release the holds."
  fi
}

# repair_dpkg BROKER VERSIONS prepares for apt after an interruption. apt completes or reports whatever fails here.
repair_dpkg() {
  local broker=$1 package version
  # To apt, a package that is half unpacked still has its old version, so a restore would skip it.
  for package in $(list_debs "$broker" half-installed); do
    version=$(grep "^$package=" <<<"$2") || continue
    run_on_host "$broker" sh -ec 'cd "$(mktemp -d)"
      trap "rm -r $PWD" EXIT
      apt-get download "$1"
      DEBIAN_FRONTEND=noninteractive dpkg --unpack ./*.deb' sh "$version" || true
  done
  run_on_host "$broker" env DEBIAN_FRONTEND=noninteractive dpkg --force-confold --configure --pending || true
}

# list_debs BROKER STATES prints the packages whose state matches that regular expression.
list_debs() {
  run_on_host "$1" dpkg-query --show --showformat '${Package} ${db:Status-Status}\n' |
    awk -v states="^($2)\$" '$2 ~ states {print $1}'
}

download_with_apt() {
  local output
  # repair_dpkg needs the archive of a package that is half unpacked, even if its version stays.
  [[ -z $(list_debs "$1" half-installed) ]] || set -- "$@" --reinstall
  # With its locks, apt would refuse even a download while dpkg is running or has been interrupted.
  if ! output=$(run_apt_install "$@" --download-only --option Debug::NoLocking=true 2>&1); then
    echo "$output" >&2
    return 1
  fi
}

# run_apt_install BROKER RABBITMQ_VERSION ERLANG_VERSION OPTION...
run_apt_install() {
  local broker=$1 versions runtime package
  versions=$(select_apt_versions "$1" "$2" "$3") || return
  read_lines "$versions"
  for package in $(recall "apt-packages-$broker-$2-$3"); do
    [[ $'\n'$versions == *$'\n'"$package="* ]] || LINES_READ+=("$package")
  done
  shift 3
  if ! runtime=$(grep -m 1 -E '^(erlang-base|erlang-base-hipe|esl-erlang)=' <<<"$versions"); then
    echo "$broker has neither erlang-base nor esl-erlang. Write your own function install_with_NAME." >&2
    return 1
  fi
  # RabbitMQ may need a further Erlang package. Without the temporary pin, apt would consider only its newest version.
  run_on_host "$broker" sh -ec 'pins=$(mktemp)
    trap "rm -f $pins" EXIT
    printf "Package: erlang*\nPin: version %s\nPin-Priority: 1001\n\n" "$1" >"$pins"
    [ ! -f "$2" ] || cat "$2" >>"$pins"
    shift 2
    DEBIAN_FRONTEND=noninteractive apt-get --option Dir::Etc::Preferences="$pins" "$@"' \
    sh "${runtime#*=}" /etc/apt/preferences install --yes --no-remove --allow-downgrades \
    --allow-change-held-packages --option Dpkg::Options::=--force-confold "$@" "${LINES_READ[@]}"
}

# select_apt_versions BROKER RABBITMQ_VERSION ERLANG_VERSION prints PACKAGE=VERSION for each package to install.
select_apt_versions() {
  local broker=$1 packages policy package wanted version
  packages=$(list_debs "$broker" 'installed|unpacked|half-.*|triggers-.*' |
    awk '/^(erlang|erlang-.*|esl-erlang)$/') || return
  read_lines "$packages"$'\nrabbitmq-server'
  policy=$(run_on_host "$broker" apt-cache policy "${LINES_READ[@]}") || return
  for package in "${LINES_READ[@]}"; do
    wanted=$3
    [[ $package != rabbitmq-server ]] || wanted=$2
    version=$(find_apt_version "$package" "$wanted" <<<"$policy")
    # Any other package may be a library with versions of its own. If it needs the present Erlang, apt refuses.
    if [[ -n $version ]]; then
      echo "$package=$version"
    elif [[ $package =~ ^(rabbitmq-server|erlang-base|erlang-base-hipe|esl-erlang)$ ]]; then
      echo "No repository of $broker has $package $wanted. \"apt-cache policy $package\" lists the versions." >&2
      return 1
    fi
  done
}

# find_apt_version PACKAGE VERSION reads the output of "apt-cache policy", and prints the build that apt prefers.
# The builds of 25.2.3 include 1:25.2.3-1 and 1:25.2.3+dfsg-1+deb12u1, but not 1:25.2.3.1-1.
find_apt_version() {
  awk -v package="$1" -v wanted="$2" '
    /^[^ ]/ { is_package = ($0 == package ":") }
    { sub(/^ \*\*\* /, "     ") }
    is_package && /^     [^ ]/ {
      upstream = $1
      sub(/^[0-9]+:/, "", upstream)
      sub(/[-+].*/, "", upstream)
      if (upstream == wanted && (best == "" || $2 + 0 > priority)) {
        best = $1
        priority = $2 + 0
      }
    }
    END { print best }'
}

try_with_dnf() {
  test_dnf_transaction "$@" --refresh
}

find_with_dnf() {
  local packages name version
  packages=$(list_rpms "$1") || return
  while read -r name _ version _; do
    run_on_host "$1" dnf list --available --showduplicates --disableplugin=versionlock --disableexcludes=all \
      "$name-$version" </dev/null >/dev/null || return
  done <<<"$packages"
}

install_with_dnf() {
  local broker=$1
  forget_duplicate_rpms "$@" || fail "rpm failed on $broker."
  test_dnf_transaction "$@" --cacheonly 2>/dev/null || try_with_dnf "$@" ||
    fail "dnf cannot install RabbitMQ $2 on $broker."
  run_dnf_install "$@" --cacheonly || fail "dnf failed on $broker."
  move_version_locks "$broker" || fail "The version locks on $broker could not be updated."
}

# test_dnf_transaction BROKER RABBITMQ_VERSION ERLANG_VERSION --refresh|--cacheonly
test_dnf_transaction() {
  local broker=$1 output others
  if ! output=$(run_dnf_install "$@" --setopt=tsflags=test 2>&1); then
    echo "$output" >&2
    return 1
  fi
  # dnf has no option that keeps a package from replacing another one.
  if grep -E '^ +replacing |^Removing' <<<"$output" >&2; then
    echo "The installation would remove these packages from $broker. Replace or remove them first." >&2
    return 1
  fi

  # Locks and exclusions are lifted only for RabbitMQ and Erlang, so the rest of the transaction must pass with them.
  # A row of dnf's table begins like " openssl-libs  x86_64  1:3.2.2-6.el9".
  others=$(sed -n '/^Installing\|^Upgrading\|^Downgrading/,/^Transaction Summary/p' <<<"$output" |
    awk '/^ / && NF >= 3 && $1 !~ /^(rabbitmq-server|erlang|erlang-.*|esl-erlang)$/ { print $1 "-" $3 "." $2 }')
  [[ -n $others ]] || return 0
  read_lines "$others"
  if ! output=$(run_on_host "$broker" dnf install --assumeyes --cacheonly --setopt=keepcache=true \
    --setopt=tsflags=test "${LINES_READ[@]}" 2>&1); then
    echo "$output" >&2
    echo "$broker also needs ${LINES_READ[*]}. Install those first, or lift their locks and exclusions." >&2
    return 1
  fi
}

# run_dnf_install BROKER RABBITMQ_VERSION ERLANG_VERSION OPTION... Erlang's other packages follow its runtime.
run_dnf_install() {
  local broker=$1 rabbitmq=$2 erlang=$3 runtime
  shift 3
  runtime=$(list_rpms "$broker" | awk '$1 ~ /^(erlang|erlang-erts|esl-erlang)$/ {print $1}' | tail -n 1) || return
  run_on_host "$broker" env LANGUAGE=C dnf install --assumeyes --color=never --setopt=strict=true \
    --setopt=keepcache=true --disableplugin=versionlock --disableexcludes=all "$@" \
    "rabbitmq-server-$rabbitmq" "${runtime:-erlang}-$erlang"
}

# list_rpms BROKER prints NAME EPOCH VERSION RELEASE for each installed package of RabbitMQ or of Erlang itself.
list_rpms() {
  run_on_host "$1" rpm --query --all --queryformat '%{SOURCERPM} %{NAME} %{EPOCHNUM} %{VERSION} %{RELEASE}\n' |
    awk '$1 ~ /^(rabbitmq-server|erlang|esl-erlang)-[0-9]/ {print $2, $3, $4, $5}'
}

# An interrupted rpm leaves two versions of a package in its database, and dnf would then find nothing to do.
# Without the record of the wanted version, dnf installs that again, and cleans up the other one.
forget_duplicate_rpms() {
  local broker=$1 duplicates
  duplicates=$(list_rpms "$broker" | awk -v rabbitmq="$2" -v erlang="$3" '
    { count[$1]++ }
    $3 "" == ($1 == "rabbitmq-server" ? rabbitmq : erlang) "" { wanted[$1] = $1 "-" $3 "-" $4 }
    END { for (name in wanted) if (count[name] > 1) print wanted[name] }') || return
  [[ -n $duplicates ]] || return 0
  read_lines "$duplicates"
  run_on_host "$broker" rpm --erase --justdb --nodeps --noscripts --notriggers "${LINES_READ[@]}"
}

# The list is replaced in one step. With "dnf versionlock delete" and "add", an interruption could lose a lock.
move_version_locks() {
  local broker=$1 file packages locks moved_locks
  file=$(run_on_host "$broker" sh -c '[ ! -f "$1" ] || sed -n "s/^locklist *= *//p" "$1"' \
    sh /etc/dnf/plugins/versionlock.conf) || return
  [[ -n $file ]] || return 0
  packages=$(list_rpms "$broker") || return
  locks=$(run_on_host "$broker" sh -c '[ ! -f "$1" ] || cat "$1"' sh "$file") || return
  moved_locks=$(print_moved_locks "$packages" <<<"$locks")
  [[ $moved_locks != "$locks" ]] || return 0
  run_on_host "$broker" sh -ec 'file=$(readlink -f "$1")
    cp -p "$file" "$file.new"
    printf "%s\n" "$2" >"$file.new"
    mv "$file.new" "$file"' sh "$file" "$moved_locks"
}

# print_moved_locks PACKAGES reads locks such as erlang-0:26.2.5-1.el9.*, 0:erlang-26.2.5-1.el9.* or erlang*-26.*
print_moved_locks() {
  local lock pattern name epoch version release is_moved
  while IFS= read -r lock; do
    pattern=${lock#[0-9]:}
    pattern=${pattern%%-[0-9]*}
    is_moved=false
    while read -r name epoch version release; do
      # shellcheck disable=SC2053 # The name in a lock may have wildcards.
      if [[ $lock == *-[0-9]* && $name == $pattern ]]; then
        echo "$name-$epoch:$version-$release.*"
        is_moved=true
      fi
    done <<<"$1"
    $is_moved || printf '%s\n' "$lock"
  done
}
