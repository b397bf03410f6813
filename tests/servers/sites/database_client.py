"""Runs on the shared site's jump host: ``database_client.py ADDRESS PORT EXCHANGES INTERRUPTIONS``.

It holds one connection, and appends a line to EXCHANGES for each answer and to INTERRUPTIONS for each loss or stall.
"""

import socket
import sys
import time
from pathlib import Path

INTERVAL = 0.2
STALL = 2.0
QUERY = b"SELECT 1\n"


def record(path, text):
    with Path(path).open("a") as log:
        log.write(f"{time.strftime('%FT%TZ', time.gmtime())} {text}\n")


def connect(address):
    while True:
        try:
            return socket.create_connection(address, timeout=STALL)
        except OSError:
            time.sleep(INTERVAL)


def exchange_until_interrupted(connection, exchanges):
    """Return the reason for the interruption."""
    answers = connection.makefile("rb")
    try:
        while True:
            connection.sendall(QUERY)
            if answers.readline() != QUERY:
                return "lost the connection: closed by the peer"
            record(exchanges, "answered")
            time.sleep(INTERVAL)
    except TimeoutError:
        return f"stalled for more than {STALL:.0f} s"
    except OSError as error:
        return f"lost the connection: {error}"
    finally:
        answers.close()


def main(host, port, exchanges, interruptions):
    while True:
        with connect((host, int(port))) as connection:
            reason = exchange_until_interrupted(connection, exchanges)
        record(interruptions, reason)
        time.sleep(INTERVAL)


if __name__ == "__main__":
    main(*sys.argv[1:])
