# haproxy + keepalived as they stand side by side on one host, with what a look inside needs (ip, nft, ss).
ARG BASE
FROM ${BASE}
ARG APT_OPTIONS=""
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8
RUN printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d \
 && apt-get ${APT_OPTIONS} update -qq \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends \
      haproxy keepalived nftables iproute2 psmisc procps socat curl ca-certificates \
 && rm -rf /var/lib/apt/lists/* \
 && install -d -m 755 /run/haproxy /var/log/keepalived
# The official image, which this one may replace, has its error pages here.
RUN mkdir -p /usr/local/etc/haproxy && cp -RL /etc/haproxy/errors /usr/local/etc/haproxy/
COPY start-balancer /usr/local/bin/start-balancer
RUN chmod 755 /usr/local/bin/start-balancer
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/start-balancer"]
