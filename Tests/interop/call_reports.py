#!/usr/bin/env python3
"""What agents tell an operator: the call's id in errors and logs, a replica's name, and calls that were never sent."""

import os
import pickle
import socket
import sys
import traceback
from unittest import mock

from kit.node import poll
from kit.package import SOON, raised, run_cases, use_package

ARGUMENTS = use_package(__doc__)

from kit.serving import agent, cli, echo, serving  # noqa: E402
from posthouse._version import __version__  # noqa: E402


def raising_handler(case):
    ids = []

    def broken(call):
        ids.append(call.id)
        raise KeyError("private words")

    error = raised(serving(case, broken).call, case.name)
    case.same("the error has the handler's id", [error.call_id], ids)
    case.same(
        "its message has not", str(error), f"runtime error: acme/{case.name} has failed: KeyError: 'private words'"
    )
    case.check("its traceback has", ids[0] in "".join(traceback.format_exception(error)))
    case.same("it survives a process pool", pickle.loads(pickle.dumps(error)).call_id, ids[0])
    case.check("the worker logs it", case.log.has(ids[0]))
    shown = str(cli(case, "queue", "call", ids[0]))
    case.check("the operator finds the failure", "errored" in shown, shown)
    case.check("and nothing of the error", "KeyError" not in shown and "private" not in shown, shown)


def results_that_do_not_fit(case):
    worker = serving(case, lambda call: f"id {call.id}")
    job = worker.submit(case.name)
    ways = {
        "call": lambda: worker.call(case.name, result_type=int),
        "stream": lambda: list(worker.stream(case.name, result_type=int)),
        "a handle's result": lambda: job.result(result_type=int),
        "a handle's stream": lambda: list(job.stream(result_type=int)),
    }
    for name, way in ways.items():
        error = raised(way)
        case.same(f"invalid_result has the id: {name}", f"id {error.call_id}", error.data["result"])


def never_served(case):
    error = raised(agent(case, "caller").call, case.name, timeout=3)
    found = error.call_id and poll(SOON, lambda: case.name in str(cli(case, "queue", "call", error.call_id)))
    case.check("the operator finds a call that waited for the first worker", found, error)


def names(case):
    serving(case, echo, version="1.4.2")
    with mock.patch.dict(os.environ, POSTHOUSE_WORKER_NAME="canary"):
        serving(case, echo, version="1.4.2")
    shown = str(cli(case, "queue", "workers", f"acme/{case.name}"))
    for text in (f"worker@{socket.gethostname()}:{os.getpid()}", "canary", f"1.4.2 (posthouse {__version__})"):
        case.check(f"the list of workers has {text}", text in shown, shown)


if __name__ == "__main__":
    sys.exit(run_cases("call-reports", ARGUMENTS, [raising_handler, results_that_do_not_fit, never_served, names]))
