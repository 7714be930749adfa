"""Small programs with processes, and with what they learn of their machine. Each must print the same on the kernel and in a world."""

import os
import select
import signal
import struct
import subprocess
import threading
import time
import uuid
from pathlib import Path

from raw import AT_EMPTY_PATH, AT_FDCWD, UNMAPPED, call, packed, room, text
from runner import (
    attempt,
    exit_code,
    forked,
    interrupted,
    later,
    main,
    program,
    settle,
    wait_until,
)

# Above the largest `pid_max`.
NO_PROCESS = 5_000_000


def shell(script):
    return packed("4P", text(b"sh\0"), text(b"-c\0"), text(script + b"\0"), 0)


def start_waiting_threads():
    for wait in [lambda: time.sleep(100), lambda: os.read(os.pipe()[0], 1), threading.Event().wait]:
        threading.Thread(target=wait).start()


def status():
    return dict(line.split(":\t", 1) for line in Path("/proc/self/status").read_text().splitlines())


@program
def a_killed_child_is_reaped_whatever_it_did():
    for work in [signal.pause, lambda: (start_waiting_threads(), signal.pause()), lambda: os.write(os.pipe()[1], bytes(1 << 20))]:
        for delay in [lambda: None, settle]:
            child = forked(work)
            delay()
            os.kill(child, signal.SIGKILL)
            print(exit_code(child))
    print(exit_code(forked(signal.raise_signal, signal.SIGKILL)))


@program
def shells_wait_for_their_children():
    script = "sleep 100 & kill -9 $!; wait $!; echo $?; timeout 0.05 sleep 100; echo $?; yes | head -n 1; sleep 0.02 & wait"
    for name in ["sh", "bash"]:
        print(subprocess.run([name, "-c", script], stderr=subprocess.DEVNULL, check=False).returncode)


@program
def waits_for_a_child_restart():
    for wait in [("wait4", -1, None, 0, room(144)), ("waitid", os.P_ALL, 0, room(128), os.WEXITED)]:
        print(call(*wait))
        child = forked(time.sleep, 100)
        print(interrupted(call, *wait))
        thread = later(os.kill, child, signal.SIGTERM)
        print(interrupted(call, *wait, restart=True) in [0, child])
        thread.join()


@program
def waits_choose_their_child():
    slow, quick = forked(time.sleep, 100), forked(lambda: (settle(), os._exit(3)))
    print(os.waitid(os.P_PID, quick, os.WEXITED | os.WNOWAIT)[2:], os.waitpid(slow, os.WNOHANG))
    print(os.waitid(os.P_PID, slow, os.WEXITED | os.WNOHANG), call("waitid", os.P_ALL), call("wait4", -1, None, 0x100))
    os.setpgid(slow, slow)
    later(os.kill, slow, signal.SIGTERM)
    print(exit_code(-slow), exit_code(0))


@program
def waitid_needs_no_room_for_its_answer():
    child = forked(settle)
    print(call("waitid", os.P_PID, child, None, os.WEXITED), attempt(os.waitpid, child, os.WNOHANG))


@program
def a_wait_for_ignored_children_ends_with_the_last():
    signal.signal(signal.SIGCHLD, signal.SIG_IGN)
    forked(lambda: (settle(), print("child")))
    print(attempt(os.wait))


@program
def a_descriptor_reports_the_end_of_a_process():
    for wait in [lambda it: select.select([it], [], []), lambda _: None]:
        handle = os.pidfd_open(forked(lambda: (settle(), os._exit(4))))
        wait(handle)
        print(os.waitid(os.P_PIDFD, handle, os.WEXITED).si_status)


@program
def an_orphan_goes_to_its_subreaper():
    become_subreaper = 36
    call("prctl", become_subreaper, 1)
    print(exit_code(forked(forked, lambda: (settle(), os._exit(5)))), exit_code(-1))


@program
def any_thread_ends_its_process():
    print(exit_code(forked(lambda: (start_waiting_threads(), later(os._exit, 6), signal.pause()))))


@program
def a_process_outlives_its_first_thread():
    print(exit_code(forked(lambda: (later(lambda: (print("second"), os._exit(0))), call("exit")))))


@program
def a_program_is_executed_by_a_path_or_a_descriptor():
    script = shell(b"sleep 0.01; exit 7")
    for execute in [
        ("execve", b"/bin/sh", script),
        ("execveat", AT_FDCWD, b"/bin/sh", script),
        ("execveat", os.open("/bin", os.O_PATH), b"sh", script),
        ("execveat", os.open("/bin/sh", os.O_PATH), b"", script, None, AT_EMPTY_PATH),
    ]:
        print(exit_code(forked(call, *execute)))


@program
def the_first_thread_executes_a_program():
    start_waiting_threads()
    call("execve", b"/bin/sh", shell(b"sleep 0.01; echo $(($$ - %d))" % os.getpid()))


@program
def another_thread_executes_a_program():
    start_waiting_threads()
    later(call, "execve", b"/bin/sh", shell(b"sleep 0.01; echo $(($$ - %d))" % os.getpid()))
    signal.pause()


@program
def threads_outlive_an_exec_that_fails():
    Path("plain").touch()
    Path("empty").touch(0o755)
    thread = later(os.mkdir, "made")
    print([call("execve", path, shell(b"")) for path in [b"none", b"plain", b"empty"]], thread.join(), os.path.isdir("made"))


@program
def exec_closes_descriptors_and_their_numbers_are_used_again():
    reader, writer = os.pipe()
    child = os.posix_spawn("/bin/sleep", ["sleep", "100"], {})
    os.close(writer)
    print(os.read(reader, 1), os.kill(child, signal.SIGTERM), exit_code(child))
    call("execve", b"/bin/sh", shell(b"echo text >file; exec %d<file; cat <&%d" % (reader, reader)))


@program
def a_process_chooses_among_its_processors():
    allowed, processor = os.sched_getaffinity(0), room(4)
    print(0 < len(allowed) <= os.cpu_count(), os.sched_getaffinity(os.getpid()) == allowed)
    print(os.sched_setaffinity(0, [max(allowed)]), os.sched_getaffinity(0) == {max(allowed)})
    print(call("getcpu", processor, room(4)), struct.unpack("i", processor) == (max(allowed),), call("getcpu"))
    exit_code(forked(lambda: print(os.sched_getaffinity(0) == {max(allowed)})))


@program
def affinities_refuse_invalid_arguments():
    print([attempt(os.sched_setaffinity, *it) for it in [(0, []), (0, [9_000]), (NO_PROCESS, [0]), (-1, [0])]])
    print(
        [
            call("sched_getaffinity", process, size, room(1_024))
            for process, size in [(0, 0), (0, 7), (NO_PROCESS, 1_024), (-1, 1_024)]
        ]
    )


@program
def the_machine_has_one_name_and_one_memory():
    names, info = os.uname(), room(112)
    print(names.sysname, names.machine, call("uname", UNMAPPED), call("sysinfo", info))
    total, free, unit = struct.unpack_from("32xQQ56xI", info)
    print(0 < free <= total, total * unit >= int(Path("/proc/meminfo").read_text().split()[1]) * 1_024)
    for file, value in [("ostype", names.sysname), ("osrelease", names.release), ("hostname", names.nodename)]:
        print(attempt(Path("/proc/sys/kernel", file).read_text) == value + "\n")


@program
def a_process_reads_its_own_state():
    start_waiting_threads()
    fields = Path("/proc/self/stat").read_text().split()
    print(fields[0] == str(os.getpid()), fields[3] == str(os.getppid()), fields[19], len(os.listdir("/proc/self/task")))
    signal.pthread_sigmask(signal.SIG_SETMASK, [signal.SIGUSR1])
    print(status().get("Pid") == str(os.getpid()), status()["Threads"], status().get("SigBlk"))


@program
def a_child_that_has_ended_is_a_zombie():
    child = forked(settle)
    path = Path(f"/proc/{child}/stat")
    wait_until(lambda: path.read_text().split()[2] == "Z")
    print(exit_code(child), attempt(path.read_text))


JOIN_FIRST = """
import ctypes, os, threading, time
library = ctypes.CDLL(None)
first = ctypes.c_ulong(threading.get_ident())
def join():
    time.sleep({delay})
    os._exit(7 + library.pthread_join(first, None))
threading.Thread(target=join).start()
time.sleep(0.1)
library.syscall(60, 0)
"""


@program
def the_first_thread_can_be_joined_after_a_fork_and_after_an_exec():
    for delay in [0, 0.2]:
        script = JOIN_FIRST.format(delay=delay)
        print(exit_code(forked(exec, script, {})))
        print(subprocess.run(["/usr/bin/python3", "-Sc", script], check=False).returncode)


@program
def the_kernel_makes_identifiers():
    for name in ["uuid", "boot_id"]:
        first, second = (uuid.UUID(Path("/proc/sys/kernel/random", name).read_text().strip()) for _ in range(2))
        print(first.version, first == second)


def random_bytes():
    """Returns 16 bytes from each way to get random ones."""
    found = [os.getrandom(16, flags) for flags in [0, os.GRND_NONBLOCK, os.GRND_RANDOM]]
    for file in [os.open(path, os.O_RDONLY) for path in ["/dev/urandom", "/dev/random"]]:
        found += [os.read(file, 16), os.pread(file, 16, 0), os.read(os.dup(file), 16)]
        for read, rest in [(os.readv, []), (os.preadv, [0])]:
            parts = [bytearray(1), bytearray(15)]
            read(file, parts, *rest)
            found.append(b"".join(parts))
    return found


@program
def random_bytes_differ():
    found = random_bytes()
    print(len(set(found)), {len(it) for it in found}, len(os.getrandom(300_000)))
    print(call("getrandom", room(1), 0), call("getrandom", room(1), 1, 0x100), call("getrandom", UNMAPPED, 1))


main()
