# Appended to the balancer's Dockerfile, for a series of HAProxy that only Debian's suite "experimental" has.
ARG MIRROR
RUN echo "deb ${MIRROR} experimental main" > /etc/apt/sources.list.d/experimental.list \
 && apt-get ${APT_OPTIONS} update -qq \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends -t experimental haproxy \
 && rm -rf /var/lib/apt/lists/* /etc/apt/sources.list.d/experimental.list
