#!/bin/sh
# Joins hub1 at the first start.
joined=/var/lib/rabbitmq/joined

join() {
    sleep 10
    until rabbitmqctl -q await_startup; do sleep 3; done
    rabbitmqctl stop_app
    until rabbitmqctl join_cluster rabbit@hub1; do sleep 3; done
    rabbitmqctl start_app
    touch "$joined"
}

if [ ! -e "$joined" ]; then
    join &
fi
exec docker-entrypoint.sh rabbitmq-server
