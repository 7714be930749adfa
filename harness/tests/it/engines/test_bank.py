"""One payment at the bank."""

import http.client
import os
import uuid


def request(service, method, path):
    connection = http.client.HTTPConnection(os.environ[f"TRIBUNAL_HOST_{service}"], 7000, timeout=30)
    connection.request(method, path)
    response = connection.getresponse()
    return response.status, response.read()


def test_a_payment_is_charged_once():
    assert request("FRONT", "POST", f"/{uuid.uuid4().int}")[0] == 200
    assert request("LEDGER", "GET", "/twice") == (200, b"")
