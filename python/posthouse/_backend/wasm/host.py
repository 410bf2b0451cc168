"""The thread that loads the module and runs its agents. It renews leases while the program's loop is blocked."""

from __future__ import annotations

import atexit
import importlib
import logging
import selectors
import threading
from collections.abc import Callable
from typing import TYPE_CHECKING

from ..._system.threads import start_thread
from ...errors import PosthouseError
from ..base import BackendError, cannot_load
from ..process import is_forked
from . import tls
from .mailbox import NUMBERS_OF_INSTANCE, WATCHING_METHODS, Mailbox, copy_error
from .waker import Waker

if TYPE_CHECKING:
    from .compiler import Compiled
    from .driver import Driver

logger = logging.getLogger("posthouse")

# The seconds that an exiting interpreter waits for the last turn.
_EXIT_SECONDS = 2.0


def trapped(cause: str) -> PosthouseError:
    remedy = "open the agent again, and report this bug"
    return PosthouseError(f"runtime error: the WebAssembly module has failed: {cause} ({remedy})", "internal", remedy)


class _AfterExitHandlers:
    """An exit handler that acts when ``atexit`` drops it, which is after all others: they may still use agents."""

    def __init__(self, action: Callable[[], None]) -> None:
        self._action = action
        self._is_exiting = False

    def __call__(self) -> None:
        self._is_exiting = not is_forked()

    def __del__(self) -> None:
        if self._is_exiting:
            self._action()


class Host:
    # The host's thread sets this before `loading` ends.
    compiled: Compiled

    def __init__(self, path: str, cache_folder: str) -> None:
        # That of the present instance, and that of the last one that has trapped.
        self.mailbox = self.failed_mailbox = Mailbox(Waker())
        self.loading = self.mailbox.new_call("load")
        self._is_exiting = False
        self._has_stopped = threading.Event()
        start_thread(lambda: self._run(path, cache_folder), "posthouse module")

    def _run(self, path: str, cache_folder: str) -> None:
        self.mailbox.host_thread = threading.get_ident()
        try:
            self.compiled = _load(path, cache_folder)
            driver: Driver | None = self._new_driver()
        except BackendError as error:
            return self.mailbox.fail(copy_error(error))
        except Exception as error:
            problem = f"cannot load the WebAssembly module {path}: {error!r}"
            return self.mailbox.fail(cannot_load(problem, "install the package and its dependencies again"))
        atexit.register(_AfterExitHandlers(self._stop))
        self.loading.end(b"")
        while not self._is_exiting:
            try:
                if driver := driver or self._new_driver_on_demand():
                    self._drive(driver)
            except Exception as error:
                if driver:
                    driver.close()
                driver = None
                self._fail(trapped(f"{type(error).__name__}: {error}"))
        self._has_stopped.set()
        # The sockets and files stay open until the process ends, as the native library's do.
        threading.Event().wait()

    def _new_driver(self) -> Driver:
        from .driver import Driver

        return Driver(self.compiled, self.mailbox)

    def _new_driver_on_demand(self) -> Driver | None:
        """Waits for the next agent, so that a module that traps at once is not started over and over."""
        with selectors.DefaultSelector() as selector:
            selector.register(self.mailbox.waker, selectors.EVENT_READ)
            while not self._is_exiting:
                if any(call.method not in WATCHING_METHODS for call in self.mailbox.calls.copy().values()):
                    return self._new_driver()
                selector.select()
                self.mailbox.waker.clear()
        return None

    def _drive(self, driver: Driver) -> None:
        while not self._is_exiting:
            driver.wait()
            driver.turn()
        driver.turn()

    def _fail(self, failure: PosthouseError) -> None:
        failed = self.failed_mailbox = self.mailbox
        following = Mailbox(failed.waker, failed.offset + NUMBERS_OF_INSTANCE)
        following.host_thread = failed.host_thread
        self.mailbox = following
        failed.fail(failure)
        logger.error("%s", failure)

    def _stop(self) -> None:
        """Python ends a daemon thread when that next asks for the GIL. Within a turn, that would abort the process."""
        self._is_exiting = True
        self.mailbox.waker.wake()
        self._has_stopped.wait(_EXIT_SECONDS)
        tls.stop_loading()


def _load(path: str, cache_folder: str) -> Compiled:
    try:
        importlib.import_module("wasmtime")
    except ImportError:
        problem = "the WebAssembly module requires the package wasmtime"
        raise cannot_load(problem, "pip install 'posthouse[wasm]'") from None
    except (OSError, RuntimeError) as error:
        raise cannot_load(f"wasmtime does not run here: {error}", "use a 64-bit Python on x86-64 or arm64") from None
    from . import compiler

    return compiler.load(path, cache_folder)
