# Built by `make apps`, which installs package.json into node_modules/. BASE is Debian bookworm.
ARG BASE
FROM ${BASE}
RUN apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends nodejs \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY node_modules node_modules
COPY *.js ./
USER nobody
# The programs have nothing to save, and process 1 ignores a SIGTERM that it does not handle.
STOPSIGNAL SIGKILL
CMD ["node", "resilient.js", "consumer"]
