"""Small programs with sockets. Each must print the same on the kernel and in a world."""

import asyncio
import fcntl
import hashlib
import http.server
import os
import select
import signal
import socket
import struct
import termios
import threading
import time
import urllib.request
from socket import (
    AF_INET,
    AF_INET6,
    IPPROTO_IP,
    IPPROTO_IPV6,
    IPPROTO_TCP,
    SOCK_DGRAM,
    SOL_SOCKET,
)

from raw import block, call, packed, room, seconds, take_signal, text, timeval, vector
from runner import (
    attempt,
    events,
    interrupted,
    later,
    listener,
    main,
    pair,
    program,
    settle,
    wait_until,
)

LARGE = bytes(range(251)) * 40_000
MSG_WAITFORONE = 0x10000
IP_PKTINFO, IP_RECVTTL, SO_TIMESTAMP, SO_TIMESTAMPNS = 8, 12, 29, 35
SIOCATMARK, SIOCGIFADDR, SIOCGIFNETMASK = 0x8905, 0x8915, 0x891B


def unused_address():
    with listener() as server:
        return server.getsockname()


def reset(connection):
    connection.setsockopt(SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    connection.close()
    settle()


def read_all(connection):
    return b"".join(iter(lambda: connection.recv(1 << 16), b""))


def datagrams():
    sender, receiver = socket.socket(AF_INET, SOCK_DGRAM), socket.socket(AF_INET, SOCK_DGRAM)
    receiver.bind(("127.0.0.1", 0))
    return sender, receiver, receiver.getsockname()


@program
def both_ends_know_both_addresses():
    a, b = pair()
    print(a.getsockname() == b.getpeername(), a.getpeername() == b.getsockname(), a.getsockname()[0])


@program
def a_new_socket():
    new = socket.socket()
    print(new.getsockname(), attempt(new.getpeername), attempt(new.recv, 1), attempt(new.send, b"x"))
    print(attempt(new.shutdown, socket.SHUT_RDWR), attempt(new.accept))


@program
def a_socket_tells_its_kind():
    for made in [socket.socket(), socket.socket(AF_INET6, SOCK_DGRAM), listener()]:
        names = [socket.SO_TYPE, socket.SO_DOMAIN, socket.SO_PROTOCOL, socket.SO_ACCEPTCONN]
        print([made.getsockopt(SOL_SOCKET, name) for name in names])


@program
def options_are_kept_and_inherited():
    server = listener()
    server.setsockopt(IPPROTO_TCP, socket.TCP_NODELAY, 1)
    server.setsockopt(SOL_SOCKET, socket.SO_KEEPALIVE, 1)
    server.setsockopt(SOL_SOCKET, socket.SO_SNDBUF, 50_000)
    for end in [socket.create_connection(server.getsockname()), server.accept()[0]]:
        print(end.getsockopt(IPPROTO_TCP, socket.TCP_NODELAY), end.getsockopt(SOL_SOCKET, socket.SO_KEEPALIVE))
    print(server.getsockopt(SOL_SOCKET, socket.SO_SNDBUF))


@program
def the_state_of_a_connection():
    a, b = pair()
    print(a.getsockopt(IPPROTO_TCP, socket.TCP_INFO, 1), listener().getsockopt(IPPROTO_TCP, socket.TCP_INFO, 1))
    b.close()
    settle()
    print(a.getsockopt(IPPROTO_TCP, socket.TCP_INFO, 1))


@program
def a_refused_socket_can_connect_later():
    address, client = unused_address(), socket.socket()
    print(attempt(client.connect, address))
    with socket.create_server(address):
        print(attempt(client.connect, address), attempt(client.connect, address))


@program
def a_refusal_without_waiting():
    client = socket.socket()
    client.setblocking(False)
    print(attempt(client.connect, unused_address()))
    settle()
    print(events(client), [client.getsockopt(SOL_SOCKET, socket.SO_ERROR) for _ in range(2)], events(client))


@program
def a_connection_without_waiting():
    server, client = listener(), socket.socket()
    client.setblocking(False)
    print(attempt(client.connect, server.getsockname()))
    select.select([], [client], [])
    print(events(client), [attempt(client.connect, server.getsockname()) for _ in range(2)], attempt(client.recv, 1))


@program
def a_port_in_use():
    server, other = listener(), socket.socket()
    other.setsockopt(SOL_SOCKET, socket.SO_REUSEADDR, 1)
    print(attempt(other.bind, server.getsockname()), attempt(other.bind, ("", server.getsockname()[1])))
    print(attempt(other.bind, ("127.0.0.2", server.getsockname()[1])), attempt(other.bind, ("127.0.0.3", 0)))


@program
def only_one_of_two_bound_sockets_can_listen():
    address, both = unused_address(), [socket.socket(), socket.socket()]
    for one in both:
        one.setsockopt(SOL_SOCKET, socket.SO_REUSEADDR, 1)
        one.bind(address)
    print([attempt(one.listen) for one in both])


@program
def an_address_of_another_machine():
    print(attempt(socket.socket().bind, ("192.0.2.1", 0)))


@program
def a_closed_port_is_free_at_once():
    server = listener()
    address = server.getsockname()
    server.close()
    print(attempt(socket.socket().bind, address))


@program
def listeners_share_a_port():
    address = unused_address()
    servers = [socket.create_server(address, reuse_port=True, backlog=64) for _ in range(2)]
    clients = [socket.create_connection(address) for _ in range(40)]
    settle()
    print(len(clients), [events(server) for server in servers])


@program
def a_listener_is_only_ever_readable():
    server = listener()
    server.setblocking(False)
    print(events(server), attempt(server.accept), attempt(server.recv, 1))
    clients = [socket.create_connection(server.getsockname()) for _ in range(2)]
    settle()
    print([(events(server), server.accept()[1] == client.getsockname()) for client in clients], events(server))


@program
def each_connection_wakes_an_edge_triggered_listener():
    server, poll, clients = listener(), select.epoll(), []
    poll.register(server, select.EPOLLIN | select.EPOLLET)
    for _ in range(3):
        clients.append(socket.create_connection(server.getsockname()))
        print(len(poll.poll(1)), len(poll.poll(0.05)))


@program
def a_full_backlog_leaves_callers_waiting():
    server, clients = listener(backlog=1), []
    for _ in range(3):
        clients.append(socket.socket())
        clients[-1].settimeout(0.3)
        print(attempt(clients[-1].connect, server.getsockname()))


@program
def data_and_its_end_wait_to_be_accepted():
    server = listener()
    with socket.create_connection(server.getsockname()) as client:
        client.sendall(b"early")
    settle()
    print(read_all(server.accept()[0]))


@program
def closing_a_listener_resets_what_waits():
    server = listener()
    client = socket.create_connection(server.getsockname())
    settle()
    server.close()
    print(attempt(client.recv, 1))


@program
def shutting_down_a_listener_ends_accept():
    server = listener()
    later(server.shutdown, socket.SHUT_RDWR)
    print(attempt(server.accept))


@program
def ipv4_reaches_a_listener_of_both_families():
    server = socket.create_server(("::", 0), family=AF_INET6, dualstack_ipv6=True)
    with socket.create_connection(("127.0.0.1", server.getsockname()[1])):
        accepted, peer = server.accept()
        print(peer[0], accepted.getsockname()[0])


@program
def ipv4_does_not_reach_a_listener_of_ipv6():
    server = socket.socket(AF_INET6)
    server.setsockopt(IPPROTO_IPV6, socket.IPV6_V6ONLY, 1)
    server.bind(("::", 0))
    server.listen()
    address = ("127.0.0.1", server.getsockname()[1])
    print(attempt(socket.socket().connect, address), attempt(socket.socket().bind, address))


@program
def the_unspecified_address_is_this_machine():
    server = listener("0.0.0.0")
    print(socket.create_connection(server.getsockname()).getpeername()[0])


@program
def one_direction_ends():
    a, b = pair()
    a.shutdown(socket.SHUT_WR)
    settle()
    print(events(a), events(b), b.recv(1), b.send(b"back"), a.recv(9), attempt(a.send, b"x"))


@program
def both_directions_end():
    a, b = pair()
    for end in [a, b]:
        end.sendall(b"last")
        end.shutdown(socket.SHUT_WR)
    settle()
    print(events(a), read_all(a), read_all(b), a.getsockname()[0])


@program
def a_write_after_the_other_end_is_closed():
    a, b = pair()
    b.close()
    settle()
    print(events(a), a.send(b"x"))
    settle()
    print(events(a), a.recv(1), attempt(a.send, b"x"), attempt(a.send, b"x"))


@program
def a_broken_pipe_has_its_signal():
    signal.signal(signal.SIGPIPE, lambda *_: print("signal"))
    a, b = pair()
    reset(b)
    for flags in [0, socket.MSG_NOSIGNAL, 0]:
        print(attempt(a.send, b"x", flags))


@program
def a_reset_is_reported_once():
    a, b = pair()
    reset(b)
    print(events(a), attempt(a.recv, 1), attempt(a.recv, 1), events(a), attempt(a.getpeername))


@program
def closing_with_unread_data_resets():
    a, b = pair()
    a.sendall(b"unread")
    settle()
    b.close()
    print(attempt(a.recv, 1))


@program
def data_before_a_reset_can_be_read():
    a, b = pair()
    b.sendall(b"data")
    settle()
    reset(b)
    print(attempt(a.recv, 9), attempt(a.recv, 9))


@program
def a_reset_ends_a_waiting_read():
    a, b = pair()
    later(reset, b)
    print(attempt(a.recv, 1))


@program
def a_copy_keeps_a_connection_open():
    a, b = pair()
    copy = b.dup()
    b.close()
    settle()
    print(events(a))
    copy.close()
    print(a.recv(1))


@program
def a_killed_process_closes_its_connections():
    a, b = pair()
    if (child := os.fork()) == 0:
        b.sendall(b"from the child")
        signal.pause()
    b.close()
    print(a.recv(99))
    os.kill(child, signal.SIGKILL)
    print(a.recv(99))


@program
def a_connection_is_passed_to_another_socket():
    (a, b), (left, right) = pair(), socket.socketpair()
    socket.send_fds(left, [b"x"], [b.fileno()])
    b.close()
    passed = socket.socket(fileno=socket.recv_fds(right, 1, 1)[1][0])
    a.sendall(b"still")
    print(passed.family.name, passed.recv(9), passed.getpeername() == a.getsockname())


@program
def one_blocking_write_sends_everything():
    a, b = pair()
    thread = threading.Thread(target=lambda: (print(os.write(a.fileno(), LARGE)), a.close()))
    thread.start()
    settle()
    print(read_all(b) == LARGE)


@program
def a_reader_that_does_not_read_stops_the_writer():
    a, b = pair()
    a.setblocking(False)
    sent = 0
    while select.select([], [a], [], 0.3)[1]:
        sent += a.send(LARGE[sent:][:100_000])
    print(0 < sent < len(LARGE), events(a))
    a.close()
    print(read_all(b) == LARGE[:sent])


@program
def one_read_waits_for_everything():
    a, b = pair()
    later(a.sendall, LARGE)
    print(hashlib.sha256(b.recv(len(LARGE), socket.MSG_WAITALL)).hexdigest())


@program
def a_read_of_everything_ends_with_the_stream():
    a, b = pair()
    a.sendall(b"short")
    later(a.close)
    print(b.recv(99, socket.MSG_WAITALL))


@program
def peeking_leaves_the_data():
    a, b = pair()
    later(a.sendall, b"abc")
    print(b.recv(2, socket.MSG_PEEK), b.recv(9), attempt(b.recv, 9, socket.MSG_DONTWAIT))


@program
def buffers_are_gathered_and_scattered():
    (a, b), buffers = pair(), [bytearray(2), bytearray(4)]
    print(a.sendmsg([b"ab", b"", b"cd"]), os.writev(a.fileno(), [b"e", b"f"]))
    settle()
    print(b.recvmsg_into(buffers), buffers)


@program
def a_stream_has_no_sender():
    a, b = pair()
    a.sendall(b"x")
    print(b.recvfrom(1))


@program
def a_file_is_sent():
    a, b = pair()
    with open("file", "wb+") as file:
        file.write(LARGE)
        file.seek(0)
        thread = later(lambda: (a.sendfile(file), a.close()))
        print(read_all(b) == LARGE)
        thread.join()


@program
def reads_and_accepts_have_time_limits():
    for waiting, wait in [(pair(), lambda it: it[0].recv(1)), ([listener()], lambda it: it[0].accept())]:
        waiting[0].setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, struct.pack("ll", 0, 200_000))
        print(attempt(wait, waiting))


@program
def a_write_has_a_time_limit():
    a, _b = pair()
    a.setsockopt(SOL_SOCKET, socket.SO_SNDTIMEO, struct.pack("ll", 0, 300_000))
    print(0 < a.send(LARGE * 3) < 3 * len(LARGE))


@program
def a_signal_interrupts_accept_unless_it_restarts():
    server = listener()
    for interrupts in [True, False]:
        order = []
        signal.signal(signal.SIGALRM, lambda *_, order=order: order.append("handler"))
        signal.siginterrupt(signal.SIGALRM, interrupts)
        signal.setitimer(signal.ITIMER_REAL, 0.1)
        address = server.getsockname()
        connect = threading.Timer(0.5, lambda order=order, to=address: (order.append("connect"), socket.create_connection(to)))
        connect.start()
        server.accept()
        connect.join()
        print(order)


@program
def datagrams_keep_their_bounds():
    sender, receiver, address = datagrams()
    print([sender.sendto(data, address) for data in [b"one", b"", b"three"]])
    print([receiver.recv(9) for _ in range(3)], events(receiver))


@program
def a_datagram_is_answered():
    sender, receiver, address = datagrams()
    later(sender.sendto, b"ping", address)
    data, origin = receiver.recvfrom(9)
    receiver.sendto(data.upper(), origin)
    print(origin[0], sender.getsockname()[0], sender.recvfrom(9) == (b"PING", address))


@program
def a_long_datagram_is_cut():
    sender, receiver, address = datagrams()
    sender.sendmsg([b"0123", b"456"], [], 0, address)
    print(receiver.recv(2, socket.MSG_PEEK), receiver.recvmsg(3)[:3], attempt(receiver.recv, 9, socket.MSG_DONTWAIT))


@program
def datagrams_that_cannot_be_sent():
    sender, _receiver, address = datagrams()
    print(attempt(sender.send, b"x"), attempt(sender.sendto, bytes(70_000), address), attempt(sender.listen))


@program
def a_connected_datagram_socket_learns_of_a_closed_port():
    sender, receiver, address = datagrams()
    receiver.close()
    sender.connect(address)
    sender.send(b"x")
    print(sender.getsockname()[0], attempt(sender.recv, 1), attempt(sender.recv, 1, socket.MSG_DONTWAIT))


@program
def a_connected_datagram_socket_ignores_others():
    sender, receiver, address = datagrams()
    sender.bind(("127.0.0.1", 0))
    receiver.connect(sender.getsockname())
    socket.socket(AF_INET, SOCK_DGRAM).sendto(b"other", address)
    sender.sendto(b"peer", address)
    print(os.read(receiver.fileno(), 9))


@program
def tcp_and_udp_have_their_own_ports():
    server = listener()
    print(attempt(socket.socket(AF_INET, SOCK_DGRAM).bind, server.getsockname()))


@program
def names_and_interfaces():
    print(socket.getaddrinfo("localhost", 80, AF_INET, socket.SOCK_STREAM)[0][4], socket.if_nametoindex("lo"))


@program
def unix_sockets_are_left_alone():
    server, client = socket.socket(socket.AF_UNIX), socket.socket(socket.AF_UNIX)
    server.bind("path")
    server.listen()
    later(lambda: (client.connect("path"), client.sendall(b"x")))
    print(server.accept()[0].recv(1), client.getpeername(), server.getsockopt(SOL_SOCKET, socket.SO_DOMAIN))


@program
def a_server_with_threads():
    class Handler(http.server.BaseHTTPRequestHandler):
        def do_GET(self):
            self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\n" + self.path.encode())

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
    threading.Thread(target=server.serve_forever, daemon=True).start()
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    print([opener.open(f"http://127.0.0.1:{server.server_port}/{number}").read() for number in range(5)])


@program
def a_server_with_an_event_loop():
    async def serve(reader, writer):
        writer.write((await reader.read()).upper())
        writer.close()

    async def ask(address, text):
        reader, writer = await asyncio.open_connection(*address)
        writer.write(text * 50_000)
        writer.write_eof()
        return await reader.read() == text.upper() * 50_000

    async def both():
        address = (await asyncio.start_server(serve, "127.0.0.1")).sockets[0].getsockname()
        print(await asyncio.gather(*(ask(address, b"text %d" % number) for number in range(8))))

    asyncio.run(both())


@program
def a_listener_that_is_shut_down_refuses_and_can_listen_again():
    server = socket.create_server(unused_address())
    server.shutdown(socket.SHUT_WR)
    waiting = socket.create_connection(server.getsockname())
    select.select([server], [], [])
    server.shutdown(socket.SHUT_RD)
    print(attempt(server.accept), attempt(waiting.recv, 1), attempt(socket.socket().connect, server.getsockname()))
    server.listen()
    print(events(server), socket.create_connection(server.getsockname()).getsockname() == server.accept()[1])


@program
def both_calls_accept():
    server = listener()
    _clients = [socket.create_connection(server.getsockname()) for _ in range(2)]
    print(call("accept4", server.fileno(), None, None, 1))
    for name in ["accept", "accept4"]:
        length = packed("i", 4)
        accepted = call(name, server.fileno(), room(4), length, socket.SOCK_NONBLOCK | socket.SOCK_CLOEXEC)
        print(length.raw, os.get_blocking(accepted), os.get_inheritable(accepted))


@program
def a_read_with_a_time_limit_never_restarts():
    a, b = pair()
    receive = ("recvfrom", a.fileno(), room(9), 9)
    print(interrupted(call, *receive))
    later(b.send, b"x")
    print(interrupted(call, *receive, restart=True))
    a.setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, timeval(500))
    print(interrupted(call, *receive, restart=True))


@program
def neither_an_end_nor_a_reset_is_an_exception():
    for end in [socket.socket.close, reset]:
        a, b = pair()
        later(end, b)
        print([len(it) for it in select.select([a], [], [a])], select.select([], [], [a], 0.02))


@program
def a_connection_takes_many_small_writes():
    a, b = pair()
    a.setblocking(False)
    print({attempt(a.send, b"seven b") for _ in range(1_500)}, a.close(), len(read_all(b)))


def unread(end, request=termios.FIONREAD):
    count = room(4)
    return call("ioctl", end.fileno(), request, count) or struct.unpack("i", count)[0]


@program
def sockets_count_what_is_unread():
    (a, b), (sender, receiver, address) = pair(), datagrams()
    print(unread(b), unread(receiver), unread(listener()), unread(socket.socket()))
    for data in [b"three", b"and more"]:
        a.send(data)
        sender.sendto(data, address)
    wait_until(lambda: unread(b) == 13 and unread(receiver))
    print(unread(receiver), receiver.recv(1), b.recv(1), unread(b))


def move_messages(name, end, buffers, flags=0):
    """Returns the length of each message that `sendmmsg` or `recvmmsg` has moved."""
    headers = packed("16xPN32x" * len(buffers), *(field for it in buffers for field in (vector(it), 1)))
    count = call(name, end.fileno(), headers, len(buffers), flags)
    return count if isinstance(count, str) else struct.unpack_from("56xI4x" * count, headers)


@program
def several_datagrams_are_moved_at_once():
    sender, receiver, address = datagrams()
    sender.connect(address)
    buffers = [room(4) for _ in range(3)]
    for flags in [socket.MSG_DONTWAIT, MSG_WAITFORONE]:
        print(move_messages("sendmmsg", sender, [text(b"x" * size) for size in [1, 2, 3, 4, 5, 70_000, 6]]))
        settle()
        print([move_messages("recvmmsg", receiver, buffers, it) for it in [flags, flags, socket.MSG_DONTWAIT]])
    sender.send(b"a")
    later(move_messages, "sendmmsg", sender, [text(b"bb"), text(b"ccc")])
    print(move_messages("recvmmsg", receiver, buffers), [it.raw for it in buffers])


@program
def several_messages_are_moved_through_a_connection():
    for a, b in [pair(), socket.socketpair()]:
        print(move_messages("sendmmsg", a, [text(b"abc"), text(b"d")]))
        later(a.send, b"e")
        wait_until(lambda b=b: unread(b) >= 4)
        print(move_messages("recvmmsg", b, [room(2) for _ in range(3)]))


@program
def a_connection_is_spliced_into_another():
    (a, b), (c, d), (reader, writer) = pair(), pair(), os.pipe()

    def forward():
        while length := os.splice(b.fileno(), writer, 1 << 20):
            while length:
                length -= os.splice(reader, c.fileno(), length)
        c.close()

    threading.Thread(target=forward).start()
    later(lambda: (a.sendall(LARGE), a.close()))
    print(read_all(d) == LARGE)


@program
def one_blocking_call_sends_a_whole_file():
    (a, b), file = pair(), os.open("file", os.O_RDWR | os.O_CREAT)
    os.write(file, LARGE)
    threading.Thread(target=lambda: (print(os.sendfile(a.fileno(), file, 1, len(LARGE))), a.close())).start()
    settle()
    print(read_all(b) == LARGE[1:])


@program
def a_connection_holds_its_ports():
    for end in pair():
        for reuses in [0, 1]:
            other = socket.socket()
            other.setsockopt(SOL_SOCKET, socket.SO_REUSEADDR, reuses)
            print(attempt(other.bind, end.getsockname()))


@program
def a_socket_that_does_not_wait_connects_again_after_a_refusal():
    address, client = unused_address(), socket.socket()
    client.settimeout(50)
    poll = select.epoll()
    poll.register(client, select.EPOLLOUT)
    print(attempt(client.connect, address))
    with socket.create_server(address) as server:
        print([attempt(client.connect, address) for _ in range(2)], client.send(b"x"), server.accept()[0].recv(1))
    print(os.get_blocking(client.fileno()), client.get_inheritable(), poll.poll(0) == [(client.fileno(), select.EPOLLOUT)])


@program
def a_connection_inherits_the_time_limit_of_its_listener():
    server = listener()
    server.setsockopt(SOL_SOCKET, socket.SO_RCVTIMEO, timeval(0.1))
    with socket.create_connection(server.getsockname()):
        select.select([server], [], [])
        print(attempt(server.accept()[0].recv, 1))


@program
def a_read_waits_for_the_low_water_mark():
    a, b = pair()
    b.setsockopt(SOL_SOCKET, socket.SO_RCVLOWAT, 4)
    a.send(b"ab")
    wait_until(lambda: unread(b))
    print(events(b), b.recv(1))
    later(a.send, b"cdefgh")
    print(b.recv(5), events(b))
    later(lambda: (a.sendall(LARGE), a.close()))
    print(read_all(b) == b"gh" + LARGE)


@program
def a_peek_waits_for_everything_and_bytes_are_discarded():
    (a, b), buffer = pair(), bytearray(2)
    a.send(b"ab")
    later(a.send, b"cde")
    print(b.recv(4, socket.MSG_PEEK | socket.MSG_WAITALL), b.recv_into(buffer, 2, socket.MSG_TRUNC), buffer, b.recv(9))


@program
def an_urgent_byte_is_read_apart_or_in_its_place():
    block(signal.SIGURG)
    for is_inline in [0, 1]:
        a, b = pair()
        b.setsockopt(SOL_SOCKET, socket.SO_OOBINLINE, is_inline)
        fcntl.fcntl(b, fcntl.F_SETOWN, os.getpid())
        print(attempt(b.recv, 1, socket.MSG_OOB))
        later(a.send, b"ab!", socket.MSG_OOB)
        print(take_signal(signal.SIGURG)[0], len(select.select([], [], [b])[2]), unread(b, SIOCATMARK))
        print(b.recv(9), unread(b, SIOCATMARK), attempt(b.recv, 1, socket.MSG_OOB))
        later(lambda a=a: (a.send(b"cd"), a.close()))
        print(read_all(b))


@program
def small_buffers_stop_a_writer_early():
    server = listener()
    server.setsockopt(SOL_SOCKET, socket.SO_RCVBUF, 50_000)
    a, b, sent = socket.create_connection(server.getsockname()), server.accept()[0], 0
    a.setsockopt(SOL_SOCKET, socket.SO_SNDBUF, 50_000)
    while select.select([], [a], [], 0.1)[1]:
        sent += a.send(LARGE[sent:], socket.MSG_DONTWAIT)
    print(sent < 1_000_000, 0 < unread(a, termios.TIOCOUTQ) < sent, unread(b, termios.TIOCOUTQ))
    later(lambda: (a.sendall(LARGE[sent:]), a.shutdown(socket.SHUT_WR)))
    print(read_all(b) == LARGE)


@program
def a_shutdown_ends_the_calls_that_wait():
    (a, _b), (_, receiver, _) = pair(), datagrams()
    for end in [a, receiver]:
        later(attempt, end.shutdown, socket.SHUT_RD)
        print(end.recvfrom(1))
    later(a.shutdown, socket.SHUT_WR)
    print(attempt(a.sendall, LARGE * 5))


def number(value):
    return struct.pack("i", value)


@program
def datagrams_have_control_messages():
    sender, receiver, address = datagrams()
    for name in [IP_PKTINFO, IP_RECVTTL, socket.IP_RECVTOS]:
        receiver.setsockopt(IPPROTO_IP, name, 1)
    sender.setsockopt(IPPROTO_IP, socket.IP_TTL, 9)
    source = bytes(4) + socket.inet_aton("127.0.0.5") + bytes(4)
    for name, data, space in [(socket.IP_TOS, b"\x10", 99), (socket.IP_TTL, number(3), 50), (IP_PKTINFO, source, 8)]:
        sender.sendmsg([b"x"], [(IPPROTO_IP, name, data)], 0, address)
        _, messages, flags, origin = receiver.recvmsg(1, space)
        print(messages, flags, origin[0])
    print([attempt(sender.sendmsg, [b"x"], [(IPPROTO_IP, name, number(0))], 0, address) for name in [socket.IP_TTL, 99]])


@program
def datagrams_of_ipv6_have_control_messages():
    end = socket.socket(AF_INET6, SOCK_DGRAM)
    end.bind(("::", 0))
    for name in [socket.IPV6_RECVPKTINFO, socket.IPV6_RECVHOPLIMIT, socket.IPV6_RECVTCLASS, socket.IPV6_UNICAST_HOPS]:
        end.setsockopt(IPPROTO_IPV6, name, 1)
    for host, chosen in [("::1", [socket.IPV6_HOPLIMIT]), ("::1", [socket.IPV6_TCLASS]), ("::ffff:127.0.0.1", [])]:
        end.sendmsg([b"x"], [(IPPROTO_IPV6, name, number(40)) for name in chosen], 0, (host, end.getsockname()[1]))
        print(end.recvmsg(1, 99)[1:3])


@program
def a_datagram_has_the_time_of_its_arrival():
    for name, unit in [(SO_TIMESTAMP, 10**6), (SO_TIMESTAMPNS, 10**9)]:
        (sender, receiver, address), before = datagrams(), time.time()
        receiver.setsockopt(SOL_SOCKET, name, 1)
        sender.sendto(b"x", address)
        [(_, kind, data)] = receiver.recvmsg(1, 99)[1]
        print(kind, before - 0.001 < seconds(data, unit=unit) < time.time() + 0.001)


@program
def options_are_checked():
    end = socket.socket()
    for level, name, values in [
        (SOL_SOCKET, socket.SO_KEEPALIVE, [7, b"x"]),
        (SOL_SOCKET, socket.SO_TYPE, [1]),
        (SOL_SOCKET, socket.SO_RCVBUF, [5_000]),
        (IPPROTO_TCP, socket.TCP_KEEPIDLE, [5, 0, 40_000]),
        (IPPROTO_IP, socket.IP_TTL, [b"x", 0, 256]),
        (socket.IPPROTO_UDP, 1, [1]),
    ]:
        print([(attempt(end.setsockopt, level, name, value), attempt(end.getsockopt, level, name)) for value in values])


@program
def an_address_of_another_family_is_refused():
    for family, address in [(AF_INET, packed("H26x", AF_INET6)), (AF_INET6, packed("H14x", AF_INET))]:
        with socket.socket(family) as end:
            print([call(name, end.fileno(), address, len(address)) for name in ["bind", "connect"]])


@program
def a_socket_reports_the_address_of_a_device():
    with socket.socket(AF_INET, SOCK_DGRAM) as end:
        print([fcntl.ioctl(end, request, b"lo".ljust(40, b"\0"))[20:24] for request in [SIOCGIFADDR, SIOCGIFNETMASK]])
        print(attempt(fcntl.ioctl, end, SIOCGIFADDR, b"none".ljust(40, b"\0")))


main()
