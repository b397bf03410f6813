#!/bin/sh
# Runs Debian's nginx with the stream module, which the official build has built in.
# nginx honours only the last -g, so the caller's directives are joined to ours.
set -eu

directives='load_module /usr/lib/nginx/modules/ngx_stream_module.so;'
previous=
for argument do
  shift
  if [ "$previous" = -g ]; then
    directives="$directives $argument"
  elif [ "$argument" != -g ]; then
    set -- "$@" "$argument"
  fi
  previous=$argument
done
exec /usr/sbin/nginx -g "$directives" "$@"
