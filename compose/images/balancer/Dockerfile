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
# What a server has besides waits in /opt/server, for supply-server. The copy of a container must not find it.
RUN apt-get ${APT_OPTIONS} update -qq \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends \
      bc iputils-arping iputils-ping lsof net-tools netcat-openbsd python3 sudo wget \
 && rm -rf /var/lib/apt/lists/* \
 && mkdir -p /opt/server/usr/bin /opt/server/usr/sbin /opt/server/etc/init.d \
 && for program in arp arping bc ifconfig lsof nc netcat netstat ping python3 route sudo wget; do \
      path=$(command -v $program) && cp -pL "$path" /opt/server/usr/bin/$program || exit; \
      paths="${paths:-} $path"; \
    done \
 && rm $paths \
 && chmod u+s /opt/server/usr/bin/ping \
 && for program in mail mailx sendmail; do cp /bin/true /opt/server/usr/bin/$program; done
COPY systemctl /opt/server/usr/bin/
COPY service /opt/server/usr/sbin/
COPY init-script /opt/server/etc/init.d/haproxy
COPY init-script /opt/server/etc/init.d/keepalived
COPY sudoers /opt/server/etc/sudoers.d/rmqha
COPY delegate start-balancer supply-server /usr/local/bin/
RUN cd /opt/server && chmod 755 usr/bin/systemctl usr/sbin/service etc/init.d/* \
      /usr/local/bin/delegate /usr/local/bin/start-balancer /usr/local/bin/supply-server \
 && chmod 440 etc/sudoers.d/rmqha
STOPSIGNAL SIGTERM
ENTRYPOINT ["/usr/local/bin/start-balancer"]
