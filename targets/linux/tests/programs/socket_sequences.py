"""Random sequences of calls on sockets. Each must print the same on the kernel and in a world.

The argument is the number of seeds. No call waits, and all packets arrive between two calls.
"""

import fcntl
import itertools
import os
import random
import select
import socket
import struct
import sys
import termios
import time
from pathlib import Path
from socket import AF_INET, AF_INET6, IPPROTO_TCP, SOCK_DGRAM, SOCK_STREAM, SOL_SOCKET

from raw import C, call
from runner import IS_SIMULATED, attempt, events, exit_code, forked

STEPS = 60
HOSTS = {AF_INET: ["127.0.0.1", "127.0.0.1", "127.0.0.2", "0.0.0.0"], AF_INET6: ["::1", "::", "::ffff:127.0.0.1"]}
FIRST_PORT, FIRST_AUTOMATIC_PORT = 2_000, 32_768
AUTOMATIC_PORTS = itertools.count(FIRST_AUTOMATIC_PORT, 4)
CLOSED, LISTENING = 7, 10


def enter_own_network():
    """Gives the process a network like that of a world: with free ports and default settings."""
    user_and_network, set_flags, up = 0x5000_0000, 0x8914, 1
    assert C.unshare(user_and_network) == 0
    fcntl.ioctl(socket.socket(), set_flags, struct.pack("16sh22x", b"lo", up))


def offer_ports():
    """Keeps the kernel from choosing a port that the sequence has had, which it would do now and then."""
    if not IS_SIMULATED:
        first = next(AUTOMATIC_PORTS)
        Path("/proc/sys/net/ipv4/ip_local_port_range").write_text(f"{first} {first + 3}")


def shown(address):
    return (address[0], min(address[1], FIRST_AUTOMATIC_PORT)) if isinstance(address, tuple) else address


def state(end):
    return end.getsockopt(IPPROTO_TCP, socket.TCP_INFO, 1)[0] if end.type == SOCK_STREAM else None


def datagram_peer_of_ipv6(end):
    peer = attempt(end.getpeername)
    return peer[0] if (end.type, end.family) == (SOCK_DGRAM, AF_INET6) and peer != "ENOTCONN" else ""


class Sequence:
    """Sockets of one type. Each step takes one of them, and returns what it has chosen and what the call has answered."""

    def __init__(self, seed):
        self.random, self.port, self.sockets = random.Random(seed), FIRST_PORT, []
        self.choose = self.random.choice
        self.type = self.choose([SOCK_STREAM, SOCK_STREAM, SOCK_DGRAM])
        self.families = self.choose([[AF_INET], [AF_INET], [AF_INET6], [AF_INET, AF_INET6]])
        self.connected, self.sides = set(), {}

    def new(self):
        end = socket.socket(self.choose(self.families), self.type)
        end.setblocking(False)
        if self.type == SOCK_STREAM:
            end.setsockopt(IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.sockets.append(end)
        return end

    def fresh_port(self):
        """A world has no TIME_WAIT, so no socket binds to a port on which a connection may have ended."""
        if self.type == SOCK_STREAM:
            self.port += 1

    def destination(self, end):
        # TCP would connect a socket with itself, which a world does not do.
        ports = [it.getsockname()[1] for it in self.sockets if state(it) in [None, LISTENING]]
        ports = [port for port in ports if port and (self.type == SOCK_DGRAM or port != end.getsockname()[1])]
        return self.choose(HOSTS[end.family]), self.choose([*ports * 4, FIRST_PORT - 1])

    def keeps_side(self, end, side):
        """Whether a TCP socket may listen after a connection, and the reverse, depends on the version of Linux."""
        return self.sides.setdefault(end, side) == side or state(end) != CLOSED

    def create(self, _):
        return self.new().family.name

    def serve(self, _):
        end = self.new()
        return end.fileno(), self.option(end), self.bind(end), self.listen(end)

    def dial(self, _):
        end = self.new()
        return end.fileno(), self.connect(end)

    def bind(self, end):
        address = self.choose(HOSTS[end.family]), self.choose([0, self.port, self.port])
        return address, attempt(end.bind, address)

    def listen(self, end):
        # An older port may be in TIME_WAIT.
        if state(end) == CLOSED and 0 < end.getsockname()[1] < self.port:
            return False
        return self.keeps_side(end, "listens") and attempt(end.listen, STEPS)

    def connect(self, end):
        # Linux would keep the source address of an earlier peer of the other family.
        if not self.keeps_side(end, "connects") or datagram_peer_of_ipv6(end):
            return False

        address = self.destination(end)
        result = attempt(end.connect, address)
        if result == "EINPROGRESS":
            self.connected.add(end)
        elif state(end) == CLOSED:
            self.connected.discard(end)
        return shown(address), result

    def dissolve(self, end):
        # Linux would go on ignoring all senders of IPv6.
        if datagram_peer_of_ipv6(end).startswith("::ffff:"):
            return False
        self.fresh_port()
        self.connected.discard(end)
        return call("connect", end.fileno(), bytes(16), 16)

    def accept(self, end):
        ready = select.select([it for it in self.sockets if state(it) == LISTENING], [], [], 0)[0]
        accepted, peer = self.choose(ready or [end]).accept()
        accepted.setblocking(False)
        self.sockets.append(accepted)
        self.connected.add(accepted)
        self.sides[accepted] = "connects"
        return accepted.fileno(), shown(peer)

    def send(self, end):
        data = self.random.randbytes(self.choose([0, 1, 3, 10]))
        to = self.choose([None, self.destination(end)])
        return len(data), shown(to), attempt(end.sendmsg, [data], [], 0, to)

    def receive(self, end):
        size, flags = self.choose([1, 4, 99]), self.choose([0, 0, 0, socket.MSG_PEEK, socket.MSG_WAITALL])
        data, control, returned, sender = end.recvmsg(size, 99, flags)
        return size, int(flags), data.hex(), control, returned, shown(sender)

    def shutdown(self, end):
        self.fresh_port()
        how = self.choose([socket.SHUT_RD, socket.SHUT_WR, socket.SHUT_WR, socket.SHUT_RDWR, 3])
        result = attempt(end.shutdown, how)
        # Despite this error, Linux would apply the shutdown to the next connection of the socket.
        if result == "ENOTCONN" and self.type == SOCK_STREAM:
            self.close(end)
        return how, result

    def close(self, end):
        self.fresh_port()
        self.sockets.remove(end)
        end.close()

    def option(self, end):
        level, name, value = self.choose(
            [
                (SOL_SOCKET, socket.SO_REUSEADDR, 2),
                (SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0)),
                (SOL_SOCKET, socket.SO_RCVLOWAT, self.choose([0, 4])),
                (SOL_SOCKET, socket.SO_KEEPALIVE, self.choose([0, 1])),
                (socket.IPPROTO_IPV6, socket.IPV6_V6ONLY, 1),
            ]
        )
        return name, attempt(end.setsockopt, level, name, value), attempt(end.getsockopt, level, name)

    def error(self, end):
        return end.getsockopt(SOL_SOCKET, socket.SO_ERROR)

    def poll(self, end):
        # In a world, the error of a UDP socket makes it readable, and a TCP socket reports no POLLHUP before its connection.
        if self.type == SOCK_DGRAM:
            return sorted({name.replace("POLLERR", "POLLIN") for name in events(end)})
        return None if state(end) == CLOSED and end not in self.connected else events(end)

    def unread(self, end):
        return struct.unpack("i", fcntl.ioctl(end, termios.FIONREAD, bytes(4)))

    def names(self, end):
        return shown(end.getsockname()), shown(attempt(end.getpeername))

    def run(self):
        rare = [self.create, self.serve, self.dial, self.bind, self.listen, self.connect, self.dissolve, self.option]
        usual = [self.accept, self.shutdown, self.close, self.error, self.unread, self.names]
        steps = self.random.choices(rare + usual * 2 + [self.send, self.receive, self.poll] * 6, k=STEPS)

        if not IS_SIMULATED:
            enter_own_network()
        print(self.type.name)
        for step in [self.serve, self.dial, self.accept, *steps]:
            offer_ports()
            end = self.choose(self.sockets or [self.new()])
            print(end.fileno(), step.__name__, attempt(step, end))
            time.sleep(0.0002)


def main():
    os.closerange(3, 1_024)
    for seed in range(int(sys.argv[1])):
        print(f"## seed {seed}")
        exit_code(forked(Sequence(seed).run))


main()
