# Built by `make apps`, which puts the libraries of pom.xml into lib/ and compiles into classes/. BASE is Debian bookworm.
ARG BASE
FROM ${BASE}
# The package needs the folder of manual pages, which slim images lack.
RUN mkdir -p /usr/share/man/man1 && apt-get update -qq \
 && DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends openjdk-17-jre-headless \
 && rm -rf /var/lib/apt/lists/*
WORKDIR /app
COPY lib lib
COPY classes classes
ENV CLASSPATH=/app/classes:/app/lib/* JDK_JAVA_OPTIONS="-Xmx64m -XX:+UseSerialGC -XX:TieredStopAtLevel=1"
USER nobody
CMD ["java", "Resilient", "consumer"]
