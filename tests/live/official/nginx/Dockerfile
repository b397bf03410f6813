# IMITATION of the official nginx image (nginx/docker-nginx): its conventions, Debian's packages, our own wording.
# It stands in where no registry is reachable and is never shipped.
ARG BASE
FROM ${BASE}
# Debian's package depends on iproute2, which the official image does not have.
RUN set -eu; export DEBIAN_FRONTEND=noninteractive \
 && printf '#!/bin/sh\nexit 101\n' > /usr/sbin/policy-rc.d && chmod 755 /usr/sbin/policy-rc.d \
 && groupadd --system --gid 101 nginx \
 && useradd --system --uid 101 --gid nginx --home-dir /nonexistent --no-create-home nginx \
 && apt-get update -qq && apt-get install -y -qq --no-install-recommends nginx libnginx-mod-stream curl ca-certificates \
 && dpkg --purge --force-depends iproute2 \
 && rm -rf /var/lib/apt/lists/* /etc/nginx/sites-* /etc/nginx/modules-* \
 && mkdir -p /docker-entrypoint.d /etc/nginx/conf.d /var/cache/nginx /var/log/nginx \
 && ln -sf /dev/stdout /var/log/nginx/access.log && ln -sf /dev/stderr /var/log/nginx/error.log
COPY nginx.conf /etc/nginx/nginx.conf
COPY default.conf /etc/nginx/conf.d/default.conf
COPY with-stream.sh /usr/local/sbin/nginx
COPY docker-entrypoint.sh /
RUN chmod 755 /usr/local/sbin/nginx /docker-entrypoint.sh
ENV PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin
EXPOSE 80
STOPSIGNAL SIGQUIT
ENTRYPOINT ["/docker-entrypoint.sh"]
CMD ["nginx", "-g", "daemon off;"]
