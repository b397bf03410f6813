# The load generator: Python, pika and the client program. The hosts and the disks' helpers use this image too.
ARG BASE
FROM ${BASE}
ARG APT_OPTIONS=""
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8 PYTHONUNBUFFERED=1
RUN apt-get ${APT_OPTIONS} update -qq \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends python3-minimal iproute2 nftables \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends python3 procps e2fsprogs \
 && rm -rf /var/lib/apt/lists/*
COPY site /opt/rmqha/site
COPY client /opt/rmqha/rmqha_client
RUN python3 -m compileall -q /opt/rmqha
ENV PYTHONPATH=/opt/rmqha/site:/opt/rmqha
ENTRYPOINT ["python3", "-m", "rmqha_client"]
