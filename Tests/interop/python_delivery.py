#!/usr/bin/env python3
"""The Python package loses and repeats no message: at a close, an exception, an exit, a cancellation or a signal."""

import asyncio
import concurrent.futures
import contextlib
import os
import signal
import sys
import threading
import time

from kit.node import poll
from kit.package import SOON, Case, gather, raised, run_cases, until, use_package


class HandlerError(Exception):
    pass


def clean_close(case: Case) -> None:
    (room,) = case.channels()
    for text in (b"1", b"2", b"3", b"4"):
        room.send(text)
    with case.client("bob") as bob:
        first = bob.create_channel(case.room).receive(SOON)
    with case.client("bob") as bob:
        channel = bob.create_channel(case.room)
        second = next(channel.messages())
        channel.close()
        third = bob.create_channel(case.room).receive(SOON)
    case.same(
        "a clean close neither repeats nor loses", [first, second, third, *case.unread(room)], [b"1", b"2", b"3", b"4"]
    )


def failed_handlers(case: Case) -> None:
    (room,) = case.channels()

    def handle(client: object) -> None:
        for message in client.create_channel(case.room).messages():
            if message == b"hard":
                raise HandlerError

    def in_with() -> None:
        with case.client("bob") as bob:
            handle(bob)

    def in_finally() -> None:
        bob = case.client("bob")
        try:
            handle(bob)
        finally:
            bob.close()

    def in_thread() -> None:
        with case.client("bob") as bob:
            worker = threading.Thread(target=handle, args=(bob,))
            with open(os.devnull, "w") as null, contextlib.redirect_stderr(null):
                worker.start()
                worker.join()

    for run in (in_with, in_finally, in_thread):
        for text in (b"easy", b"hard", b"later"):
            room.send(text)
        raised(run)
        case.same(f"a message whose handler fails comes again ({run.__name__})", case.unread(room), [b"hard", b"later"])
    room.send(b"once")
    try:
        raise HandlerError
    except HandlerError:
        bob = case.client("bob")
        bob.create_channel(case.room).receive(SOON)
        bob.close()
    case.same("an exception from before the message does not bring it back", case.unread(room), [])


EXITS = """
import multiprocessing, sys
def work():
    channel = SkytaleClient(**SETTINGS).create_channel(ROOM)
    channel.receive(20)
    for number in range(200):
        channel.post(b"%d" % number)
    if FAILS:
        raise ValueError
if __name__ == "__main__" and METHOD:
    worker = multiprocessing.get_context(METHOD).Process(target=work)
    worker.start()
    worker.join()
elif __name__ == "__main__":
    work()
"""


def exits(case: Case) -> None:
    (room,) = case.channels()
    for method, fails in (("", False), ("", True), ("fork", False), ("fork", True), ("spawn", True)):
        room.send(b"job")
        said = case.program(f"METHOD, FAILS = {method!r}, {fails}" + EXITS).stderr
        how = f"an exit without close ({method or 'main'} process, {'by an exception' if fails else 'clean'})"
        posted = gather(lambda: [message] if (message := room.receive(5)) else [], 200)
        case.check(f"{how} flushes", posted == [b"%d" % number for number in range(200)], (len(posted), said))
        case.same(f"{how} {'keeps' if fails else 'acknowledges'} the message", case.unread(room), [b"job"] * fails)


def close_flushes(case: Case) -> None:
    from posthouse import TransportError, aio

    (room,) = case.channels()
    closers = {
        "client": lambda bob, _: bob.close(),
        "channel": lambda _, channel: channel.close(),
        "asyncio": lambda bob, _: asyncio.run(aio.Client(bob).close()),
    }
    for name, close in closers.items():
        bob = case.client("bob")
        channel = bob.create_channel(case.room)
        with case.stalled_relay():
            for number in range(100):
                channel.post(b"%d" % number)
            channel.post(b"last")
            threading.Timer(0.15, os.kill, (case.relay.pid, signal.SIGCONT)).start()
            close(bob, channel)
        bob.close()
        case.same(f"close of the {name} waits for what was posted", len(until(room, b"last")), 100)

    bob = case.client("bob")
    bob.create_channel(case.room).post(bytes(5 << 20))
    case.same("close raises the failure of a posted message", getattr(raised(bob.close), "code", None), "too_large")

    room.send(b"question")
    bob = case.client("bob")
    channel = bob.create_channel(case.room)
    channel.receive(SOON)
    with case.stalled_relay():
        answer, began = channel.post(b"answer"), time.monotonic()
        error = raised(bob.close, 0.2)
        took = time.monotonic() - began
    case.check(
        "close raises in time when the relay stalls", isinstance(error, TransportError) and took < 5, (error, took)
    )
    case.check("and so does the posting", isinstance(raised(answer.sent, 1), TransportError))
    case.same("the directory is free, and the unanswered question comes again", case.unread(room), [b"question"])


def manager(case: Case) -> None:
    from posthouse import Envelope, Protocol

    (room,) = case.channels()
    bob = case.bob()
    sent = [room.send(b"%d" % number) for number in range(3)]
    # Once his own message is back, those before it have reached bob's library.
    bob.send(case.room, "here")
    case.same("what a manager has not asked for is not read", sent[-1].readers().read, 0)
    bob.close()
    with case.manager("bob") as bob:
        case.same("a manager lists its stored channels", bob.list_channels(), [case.room])
        got = bob.receive(case.room)
        case.same("and reads on in them by name", got, ["0", "1", "2"])
        case.same(
            "each text has sender and place", [(one.sender, one.sequence) for one in got], [("alice", n) for n in sent]
        )
        place = room.send(Envelope(Protocol.A2A, "text/plain", b"x", {"sender": "eve"}).serialize())
        (envelope,) = bob.receive_envelopes(case.room)
        case.same("so has an envelope", (envelope.sender, envelope.sequence), ("alice", place))
        for number in range(300):
            room.post(b"%d" % number)
        room.flush()
        bob.send(case.room, "here")
        case.same("receive_latest goes through all that wait", bob.receive_latest(case.room), "299")
    case.same("a manager's clean close repeats nothing", case.unread(room), [])
    room.send(b"a")
    room.send(b"b")
    with contextlib.suppress(HandlerError), case.manager("bob") as bob:
        bob.send(case.room, "here")
        bob.receive(case.room)
        raise HandlerError
    case.same("an exception leaves the whole last list unread", case.unread(room), [b"a", b"b"])


def manager_threads(case: Case) -> None:
    bob = case.manager("bob")
    before = threading.active_count()
    for number in range(10):
        bob.create(f"{case.room}{number}")
        bob.receive(f"{case.room}{number}", 0)
    case.check("a manager starts no thread for a channel", threading.active_count() <= before)
    errors = []
    waiters = [
        threading.Thread(target=lambda: errors.append(raised(bob.receive, f"{case.room}0", 60))) for _ in range(3)
    ]
    for waiter in waiters:
        waiter.start()
    bob.close()
    poll(5, lambda: len(errors) == 3, 0.01)
    case.same("close ends the calls that wait", [getattr(error, "code", None) for error in errors], ["closed"] * 3)


def one_object(case: Case) -> None:
    (room,) = case.channels()
    bob = case.client("bob")
    one, other = bob.create_channel(case.room), bob.create_channel(case.room)
    for number in range(4):
        room.send(b"%d" % number)
    got = [channel.receive(2) for channel in (one, other, one, other)]
    case.same("a channel that is opened twice gives its messages in order", got, [b"0", b"1", b"2", b"3"])


def rejoin(case: Case) -> None:
    (room,) = case.channels()
    bob = case.bob()
    room.send(b"had")
    had = bob.receive(case.room)
    room.send(b"unread")
    room.remove_member("bob")
    poll(SOON, lambda: raised(bob.send, case.room, "still in?"), 0.01)
    bob.join(case.room, room.add_member(bob.key_package()))
    room.send(b"new")
    got = had + gather(lambda: bob.receive(case.room), 2)
    case.same("a rejoin neither repeats nor loses", got, ["had", "unread", "new"])


def two_joins(case: Case) -> None:
    room = case.client("alice").create_channel(case.room)
    bob, token = case.client("bob"), room.invite(max_uses=1)
    with concurrent.futures.ThreadPoolExecutor(4) as pool:
        errors = list(pool.map(lambda _: raised(bob.join_with_token, case.room, token, SOON), range(4)))
    case.same("concurrent joins use the invitation once", errors, [None] * 4)
    room.send(b"in")
    case.same("and the agent reads", bob.create_channel(case.room).receive(SOON), b"in")


def cancellations(case: Case) -> None:
    from posthouse import aio

    (room,) = case.channels()

    async def impatient() -> list[bytes]:
        async with aio.Client(case.client("bob")) as bob:
            channel, got = await bob.create_channel(case.room), []
            for number in range(100):
                room.post(b"%d" % number)
                task = asyncio.ensure_future(channel.receive())
                for _ in range(number % 4):
                    await asyncio.sleep(0.0003 * (number % 5))
                task.cancel()
                got += [one for one in await asyncio.gather(task, return_exceptions=True) if isinstance(one, bytes)]
            while len(got) < 100 and (message := await channel.receive(5)):
                got.append(message)
            return got

    case.same(
        "a receive that is cancelled at any moment loses nothing",
        asyncio.run(impatient()),
        [b"%d" % n for n in range(100)],
    )

    async def interrupted(fails: bool) -> None:
        async with aio.Client(case.client("bob")) as bob:
            channel, begun = await bob.create_channel(case.room), asyncio.Event()

            async def serve() -> None:
                async for _ in channel:
                    begun.set()
                    if fails:
                        raise HandlerError
                    await asyncio.sleep(60)

            task = asyncio.create_task(serve())
            await begun.wait()
            task.cancel()
            await asyncio.gather(task, return_exceptions=True)

    for fails in (False, True):
        room.send(b"job")
        asyncio.run(interrupted(fails))
        case.same(
            f"a task that {'fails' if fails else 'is cancelled'} gets its message again", case.unread(room), [b"job"]
        )


def signals(case: Case) -> None:
    """A signal's exception comes as the wait in the library returns: with the answer, if a message ended that wait."""
    (room,) = case.channels()
    channel = case.client("bob").create_channel(case.room)
    main = threading.get_ident()

    def interrupt(*_: object) -> None:
        raise HandlerError

    def signal_then_send(text: bytes) -> None:
        signal.pthread_kill(main, signal.SIGUSR1)
        room.send(text)

    case.callback(signal.signal, signal.SIGUSR1, signal.signal(signal.SIGUSR1, interrupt))
    got = []
    for number in range(5):
        with contextlib.suppress(HandlerError):
            threading.Timer(0.01, signal_then_send, (b"%d" % number,)).start()
            channel.receive(SOON)
        got.append(channel.receive(2))
    case.same("an exception from a signal handler loses no message", got, [b"%d" % number for number in range(5)])


def threads_and_tasks(case: Case) -> None:
    from posthouse import aio

    (room,) = case.channels()
    channel = case.client("bob").create_channel(case.room)
    got: list[int] = []

    async def in_task() -> None:
        async for message in aio.Channel(channel):
            got.append(int(message))

    readers = [threading.Thread(target=lambda: [got.append(int(one)) for one in channel.messages()]) for _ in range(2)]
    readers.append(threading.Thread(target=asyncio.run, args=(in_task(),)))
    for reader in readers:
        reader.daemon = True
        reader.start()
    for number in range(500):
        room.post(b"%d" % number)
    poll(SOON, lambda: len(got) >= 500, 0.01)
    channel.close()
    case.same("threads and tasks on one channel get each message once", sorted(got), list(range(500)))
    case.check("and end with it", poll(5, lambda: not any(reader.is_alive() for reader in readers), 0.01))


def workers(case: Case) -> None:
    from posthouse import aio

    (room,) = case.channels()

    tasks = []

    async def pool() -> list[bytes]:
        async with aio.Client(case.client("bob")) as bob:
            channel, got = await bob.create_channel(case.room), asyncio.Queue()

            async def work(is_stuck: bool) -> None:
                async for message in channel:
                    got.put_nowait(message)
                    await asyncio.sleep(60 * is_stuck)

            stuck = asyncio.create_task(work(True))
            room.send(b"1")
            seen = [await got.get()]
            tasks.append(asyncio.create_task(work(False)))
            room.send(b"2")
            seen.append(await got.get())
            stuck.cancel()
            await asyncio.gather(stuck, return_exceptions=True)
            room.send(b"3")
            with contextlib.suppress(TimeoutError):
                while len(seen) < 4:
                    seen.append(await asyncio.wait_for(got.get(), 3))
            return seen

    case.same("a cancelled worker's message goes to another", sorted(asyncio.run(pool())), [b"1", b"1", b"2", b"3"])
    case.same("and none comes again", case.unread(room), [])

    for is_stuck in (False, True):
        bob, begun, over = case.client("bob"), threading.Event(), threading.Event()
        case.callback(over.set)

        def serve(channel: object, begun: threading.Event, over: threading.Event, seconds: float) -> None:
            for _ in channel.messages():
                begun.set()
                over.wait(seconds)

        channel = bob.create_channel(case.room)
        threading.Thread(target=serve, args=(channel, begun, over, 60 if is_stuck else 0.05), daemon=True).start()
        room.send(b"slow")
        begun.wait(SOON)
        if is_stuck:
            room.send(b"quick")
            channel.receive(SOON)
        bob.close(0.2 if is_stuck else SOON)
        what = (
            "a handler that outlasts the close keeps its message" if is_stuck else "close waits for a running handler"
        )
        case.same(what, case.unread(room), [b"slow"] * is_stuck)


CASES = [
    clean_close, failed_handlers, exits, close_flushes, manager, manager_threads, one_object, rejoin, two_joins,
    cancellations, signals, threads_and_tasks, workers,
]  # fmt: skip

if __name__ == "__main__":
    sys.exit(run_cases("delivery in Python", use_package(__doc__), CASES))
