#!/bin/sh
# Only logs the transition, so haproxy keeps its sessions on a VIP that has left.
echo "$(date -u +%Y-%m-%dT%H:%M:%S.%3NZ) $1 $2 $3 $4" >> /var/log/keepalived/notify.log
