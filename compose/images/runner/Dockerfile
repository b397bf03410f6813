# Runs pytest where a run's containers are reached: python with the packages that are installed beside the plugin, the
# docker client and its compose plug-in. No engine: it asks the one that started it. The plugin itself is copied in at run time.
ARG BASE
FROM ${BASE}
ARG APT_OPTIONS=""
ENV DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8 PYTHONUNBUFFERED=1
RUN apt-get ${APT_OPTIONS} update -qq \
 && apt-get ${APT_OPTIONS} install -y -qq --no-install-recommends python3 python3-pydantic docker-cli docker-compose openssl procps iproute2 \
 && rm -rf /var/lib/apt/lists/* \
 && docker compose version
COPY site /opt/rmqha/site
RUN python3 -m compileall -q -j 0 /opt/rmqha/site
ENV PYTHONPATH=/opt/rmqha/site
ENTRYPOINT ["python3", "-P", "-m", "pytest"]
