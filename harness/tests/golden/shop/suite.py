"""Three tests that fail for the same reason."""

import os
import socket
import unittest


def cart() -> str:
    with socket.create_connection((os.environ["TRIBUNAL_HOST_N1"], 8000)) as server:
        server.sendall(b"ann")
        return server.recv(99).decode()


class Shop(unittest.TestCase):
    def test_cart(self) -> None:
        self.assertEqual(cart(), "200 book")

    def test_item(self) -> None:
        self.assertIn("book", cart())

    def test_status(self) -> None:
        self.assertIn("200", cart())


unittest.main()
