"""Tests of the service. With the variable PATIENT, they wait for it while it is down."""

import http.client
import json
import os
import time
import unittest
import uuid

HOST = os.environ.get("TRIBUNAL_HOST_FRONT") or os.environ["TRIBUNAL_HOST_N1"]


def request(method, path):
    connection = http.client.HTTPConnection(HOST, 8000, timeout=3)
    connection.request(method, path)
    response = connection.getresponse()
    return response.status, response.read()


def call(method, path):
    for _ in range(10 if "PATIENT" in os.environ else 0):
        try:
            return request(method, path)
        except ConnectionError:
            time.sleep(0.3)
    return request(method, path)


class Numbers(unittest.TestCase):
    def check_number(self, key, number):
        status, body = call("GET", f"/numbers/{key}")
        self.assertEqual(status, 200)
        self.assertEqual(json.loads(body), {"number": number})

    def test_the_first_number_lasts(self):
        self.check_number("first", 7)

    def test_a_new_number_is_read(self):
        key = uuid.uuid4()
        self.assertEqual(call("PUT", f"/numbers/{key}/3")[0], 200)
        self.check_number(key, 3)

    def test_not_yet_written(self):
        self.fail("this test always fails, and is set aside")


unittest.main()
