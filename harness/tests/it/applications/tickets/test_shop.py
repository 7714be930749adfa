import json
import urllib.request
import uuid


def call(path, body=None):
    with urllib.request.urlopen(f"http://localhost:8000{path}", body, 10) as response:
        return json.load(response)


def test_an_event_has_a_seat():
    event = call("/events", b"")
    assert call(f"/events/{event['id']}")["free"] == 1


def test_a_payment_is_charged_once():
    account = f"/accounts/{uuid.uuid4().hex}"
    call(account, b"")
    assert call(account)["charges"] == 1
