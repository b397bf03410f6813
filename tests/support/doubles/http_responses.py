"""Real responses of the HTTP library, which have every attribute that the product may read."""

import io
import json

import requests


def respond(status, body):
    response = requests.Response()
    response.status_code = status
    response.raw = io.BytesIO(json.dumps(body).encode())
    return response
