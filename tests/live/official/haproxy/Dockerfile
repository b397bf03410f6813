# IMITATION of the official HAProxy image (docker-library/haproxy): its conventions, Debian's package, our own wording.
# It stands in where no registry is reachable and is never shipped.
ARG BASE
FROM ${BASE}
# The official image has no /etc/haproxy and no /run/haproxy.
RUN set -eu; export DEBIAN_FRONTEND=noninteractive \
 && printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d \
 && apt-get update -qq && apt-get install -y -qq --no-install-recommends haproxy ca-certificates \
 && groupmod --gid 99 haproxy && usermod --uid 99 --gid 99 haproxy \
 && mkdir -p /usr/local/etc/haproxy /usr/local/sbin && cp -r /etc/haproxy/errors /usr/local/etc/haproxy/ \
 && mv /usr/sbin/haproxy /usr/local/sbin/haproxy \
 && rm -rf /var/lib/apt/lists/* /etc/haproxy /run/haproxy /var/lib/haproxy \
 && install -d -o haproxy -g haproxy /var/lib/haproxy
COPY docker-entrypoint.sh /usr/local/bin/
RUN chmod 755 /usr/local/bin/docker-entrypoint.sh
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
STOPSIGNAL SIGUSR1
USER haproxy
WORKDIR /var/lib/haproxy
ENTRYPOINT ["docker-entrypoint.sh"]
CMD ["haproxy", "-f", "/usr/local/etc/haproxy/haproxy.cfg"]
