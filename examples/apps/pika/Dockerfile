# Built by `make apps`. BASE is the shipped client image, which has Python and pika.
ARG BASE
FROM ${BASE}
WORKDIR /app
COPY *.py ./
ENV PYTHONUNBUFFERED=1
USER nobody
# The programs have nothing to save, and process 1 ignores a SIGTERM that it does not handle.
STOPSIGNAL SIGKILL
ENTRYPOINT []
CMD ["python3", "resilient.py", "consumer"]
