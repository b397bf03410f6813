# The absolute path of the Compose project's folder, and any further options with which you start the project.
PROJECT_DIR=''
COMPOSE_OPTIONS=(--ansi never)

######## 2. Site functions: a Compose project

# run_on_host BROKER COMMAND... must pass on standard input, output and the exit code.
run_on_host() {
  compose exec -T "$@"
}

stop_broker() {
  compose stop --timeout "$WAIT_SECONDS" "$1"
}

# back_up_broker BROKER NAME PATH... copies the data of a stopped broker.
back_up_broker() {
  local archive=$WORK_DIR/$2.tar container image
  container=$(compose ps --all --quiet "$1")
  image=$(docker inspect --format '{{.Image}}' "$container")
  remember "image-of-$2" "$image"
  shift 2
  docker run --rm --network none --log-driver none --volumes-from "$container:ro" --user 0 --entrypoint tar \
    "$image" -chf - -C / "${@#/}" >"$archive.$$" || {
    rm -f "$archive.$$"
    fail "The backup $archive failed."
  }
  mv "$archive.$$" "$archive"
}

# run_with_backup BROKER NAME COMMAND... runs a command on the broker's files, with that archive as its standard input.
run_with_backup() {
  local archive=$WORK_DIR/$2.tar program=$3 container image
  container=$(compose ps --all --quiet "$1")
  [[ -n $container ]] || fail "$1 has no container. Create it with: docker compose up --no-start --no-deps $1"
  image=$(recall "image-of-$2")
  shift 3
  docker run --rm --interactive --network none --log-driver none --volumes-from "$container" --user 0 \
    --entrypoint "$program" "$image" "$@" <"$archive"
}

# get_image BROKER RELEASE. In a restore, RELEASE is "original".
get_image() {
  if [[ $2 == original ]]; then
    recall "image-of-$1-$(recall full-backup)"
  else
    get_setting IMAGE "$2"
  fi
}

# install_broker BROKER RELEASE RABBITMQ_VERSION ERLANG_VERSION. check_version has compared the image with the versions.
install_broker() {
  local override=$PROJECT_DIR/$OVERRIDE_FILE broker
  remember "image-$1" "$(get_image "$1" "$2")"
  {
    echo "$OVERRIDE_HEADING"
    echo 'services:'
    for broker in "${BROKERS[@]}"; do
      if is_remembered "image-$broker"; then
        printf '  "%s":\n    image: "%s"\n' "$broker" "$(recall "image-$broker")"
      fi
    done
  } >"$override.$$"
  chmod 644 "$override.$$"
  mv "$override.$$" "$override"
  compose up --no-start --no-deps --no-build "$1"
}

start_broker() {
  compose up --detach --no-deps --no-recreate --no-build "$1"
}

# check_return BROKER runs when a broker has booted. Docker may have given it another address.
check_return() {
  local before addresses
  before=$(recall "addresses-$1")
  addresses=$(list_addresses "$1")
  if [[ -n $PROXIES && $addresses != "$before" ]]; then
    ask "$1 has moved from $before to $addresses. A proxy that resolves names only when it starts, such as HAProxy" \
      "without resolvers, has lost it. Reload or restart $PROXIES, one at a time, before the next broker stops."
  fi
  remember "addresses-$1" "$addresses"
}

list_addresses() {
  docker inspect --format '{{range .NetworkSettings.Networks}}{{.IPAddress}} {{end}}' "$(compose ps --quiet "$1")" | xargs
}

# check_host BROKER KILOBYTES PATH... runs before the first change. The broker's backups need so much space.
check_host() {
  local broker=$1 kilobytes=$2 container mounts path plan
  shift 2
  df -Pk "$WORK_DIR" | require_space "$WORK_DIR" $((kilobytes * ${#BROKERS[@]}))
  check_override_file

  is_remembered "addresses-$broker" || remember "addresses-$broker" "$(list_addresses "$broker")"
  container=$(compose ps --quiet "$broker")
  mounts=$(docker inspect --format '{{range .Mounts}}{{if ne .Type "tmpfs"}}{{println .Destination}}{{end}}{{end}}' \
    "$container")
  for path in "$@"; do
    is_below "$path" "$mounts" || fail "$path of $broker is in no volume, so a new container would lose it. Move it to one."
  done

  plan=$(compose --dry-run up --no-start --no-deps --no-build "$broker" 2>&1) || fail "Compose has no dry run: $plan"
  if [[ $plan == *Recreate* ]] && ! is_remembered point-of-no-return; then
    fail "$broker was not started from these Compose files, variables and images, so more than its version would" \
      "change. Correct COMPOSE_FILES, COMPOSE_OPTIONS or your environment."
  fi
}

check_override_file() {
  local override=$PROJECT_DIR/$OVERRIDE_FILE
  if [[ -e $override && $(head -n 1 "$override") != "$OVERRIDE_HEADING" ]]; then
    fail "$override exists, and is not this script's. Add it to COMPOSE_FILES, and choose another OVERRIDE_FILE."
  fi
}

# check_version RELEASE RABBITMQ_VERSION ERLANG_VERSION runs before the first change.
check_version() {
  check_image "$(get_setting IMAGE "$1")" "$2" "$3"
}

# check_installation BROKER RELEASE RABBITMQ_VERSION ERLANG_VERSION runs before the first change. RELEASE is "running"
# before a full backup, and "original" before a restore.
check_installation() {
  if [[ $2 == running ]]; then
    say "A restore of $1 will need its present image. Do not prune that after the upgrade."
  elif [[ $2 == original ]]; then
    check_override_file
    check_image "$(get_image "$1" "$2")" "$3" "$4"
  fi
}

check_image() {
  local versions
  versions=$(docker run --rm --network none --entrypoint sh "$1" -c "$PRINT_VERSIONS") ||
    fail "The image $1 cannot be run. Pull, build or load it."
  if [[ $versions != "$2 $3" ]]; then
    fail "$1 has RabbitMQ and Erlang $versions, but the settings say $2 $3. Correct the image or the versions."
  fi
}

# print_last_advice [original]
print_last_advice() {
  if [[ ${1-} == original ]]; then
    say "The old images are named in $OVERRIDE_FILE. Keep that file until your own Compose file names the old version."
  else
    say "The new images are named in $OVERRIDE_FILE. Move them to your own Compose file or Dockerfile now, and then" \
      "delete that file. Until then, build nothing: a broker of the old version cannot read its data."
  fi
}

compose() {
  local options=("${COMPOSE_OPTIONS[@]}") file
  for file in "${COMPOSE_FILES[@]}"; do
    options+=(--file "$file")
  done
  if [[ -e $PROJECT_DIR/$OVERRIDE_FILE ]]; then
    options+=(--file "$OVERRIDE_FILE")
  fi
  (cd "$PROJECT_DIR" && docker compose "${options[@]}" "$@")
}

OVERRIDE_HEADING='# Written by upgrade.sh. Keep this file until your own Compose file names these images.'
