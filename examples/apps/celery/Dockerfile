# Built by `make apps`, which installs requirements.txt into lib/. BASE is the shipped client image, which has Python.
ARG BASE
FROM ${BASE}
WORKDIR /app
COPY lib lib
RUN python3 -m compileall -q lib
COPY *.py ./
ENV PYTHONPATH=/app/lib PYTHONUNBUFFERED=1
USER nobody
# The programs have nothing to save, and process 1 ignores a SIGTERM that it does not handle.
STOPSIGNAL SIGKILL
ENTRYPOINT []
CMD ["python3", "resilient.py"]
