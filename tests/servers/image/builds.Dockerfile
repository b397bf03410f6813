# Adds several builds of RabbitMQ and Erlang to the standard site's image, BASE, and installs the oldest.
# They are conda-forge's. It has no RabbitMQ 4.3, so that comes from Debian's image, and only its Erlang from conda-forge.
ARG BASE
ARG DEBIAN
FROM ${DEBIAN} AS debian
RUN cp -a /usr/lib/rabbitmq/lib/rabbitmq_server-* /rabbitmq

FROM ${BASE}
ARG OLDEST
ARG NEWEST
COPY . /opt/builds
COPY --from=debian /rabbitmq /opt/builds/${NEWEST}/lib/rabbitmq
RUN sed -i 's|^SYS_PREFIX=.*|SYS_PREFIX=|' /opt/builds/*/lib/rabbitmq/sbin/rabbitmq-defaults \
 && chmod go+rx /opt/builds \
 && sh /opt/builds/install-build ${OLDEST}
