"""A mock relay on loopback in front of a test's node. It records, rewrites and invents the messages of queues."""

import concurrent.futures
import contextlib
import copy
import queue
import random
import threading
from collections.abc import Callable, Iterator
from typing import Any, Self

import grpc
from kit.node import Stubs, dial, poll
from kit.package import SOON

# A message of queue.proto.
Message = Any


def kind_of(message: Message) -> str:
    return message.Kind.Name(message.kind).removeprefix("KIND_")


def response(kind: str, **fields: object) -> Message:
    return Stubs.queue().QueueResponse(kind=f"KIND_{kind}", **fields)


class QueueProxy(grpc.GenericRpcHandler):
    """Serves one agent with one queue. `settings` are the arguments that lead the agent here."""

    def __init__(self, upstream: str, registry: str) -> None:
        self._messages = Stubs.queue()
        self._node = dial(upstream.removeprefix("http://"))
        self._threads = concurrent.futures.ThreadPoolExecutor(8)
        self._server = grpc.server(self._threads, [self])
        urls = [f"http://127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}" for _ in range(2)]
        self.settings = {"relay": ",".join(urls), "registry": registry, "nearest": False}
        self._sent: list[Message] = []
        self._told: list[Message] = []
        self._invented_leases: set[int] = set()
        # That of the newest stream: responses, then a status with its text and trailers.
        self._outbox: queue.SimpleQueue = queue.SimpleQueue()
        self._true_config: Message = None
        self._response_rules: dict[str, Callable[[Message], object]] = {}
        self._request_rules: dict[str, Callable[[Message], object]] = {}
        self._answer_rules: dict[str, Callable[[bytes], bytes]] = {}

    def __enter__(self) -> Self:
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._server.stop(0).wait()
        self._node.close()
        self._threads.shutdown(wait=False)

    def sent(self, *kinds: str) -> list[Message]:
        """The agent's requests."""
        return [one for one in self._sent if kind_of(one) in kinds]

    def told(self, *kinds: str) -> list[Message]:
        """The responses as the agent has got them."""
        return [one for one in self._told if kind_of(one) in kinds]

    def rewrite(self, kind: str, rule: Callable[[Message], object]) -> None:
        """The rule changes the node's responses of this kind in place."""
        self._response_rules[kind] = rule

    def intercept(self, kind: str, rule: Callable[[Message], object]) -> None:
        """The rule gets the agent's requests of this kind, and the node does not."""
        self._request_rules[kind] = rule

    def rewrite_answer(self, method: str, form: Message, rule: Callable[[Message], object]) -> None:
        """The rule changes the answers of another method than Attach in place. `form` is their class."""

        def rewritten(answer: bytes) -> bytes:
            message = form.FromString(answer)
            rule(message)
            return message.SerializeToString()

        self._answer_rules[method] = rewritten

    def be_honest(self) -> None:
        self._answer_rules = {}
        self._response_rules = {}
        self._request_rules = {}
        self._repeat_config()

    def show(self, config: Message) -> None:
        """Tells the agent this configuration of the queue from now on."""
        self.rewrite("CONFIG", lambda message: message.config.CopyFrom(config))
        self._repeat_config()

    def _repeat_config(self) -> None:
        if self._true_config is not None:
            self.tell(self._rewritten(self._true_config))

    def _rewritten(self, message: Message) -> Message:
        if rule := self._response_rules.get(kind_of(message)):
            message = copy.deepcopy(message)
            rule(message)
        return message

    def tell(self, message: Message) -> None:
        self._outbox.put(message)

    def end_stream(self, status: grpc.StatusCode, code: str, text: str) -> None:
        self._outbox.put((status, text, [("posthouse-code", code)]))

    def lease(self, submission: Message, *further: Message, stores_result: bool = True) -> Message:
        """Gives a worker the request of a SUBMIT as attempt 1, of which the node knows nothing, with further pieces.

        Returns the worker's first answer."""
        tag = random.getrandbits(63) | 1
        self._invented_leases.add(tag)
        stamp = self.sent("OPEN", "RENEW")[-1].stamp
        call = {"id": submission.id, "key_id": submission.key_id, "piece": submission.piece}
        self.tell(response("LEASE", tag=tag, stamp=stamp, attempt=1, tenant="acme", milliseconds=60_000, **call))
        for piece in further:
            self.tell(response("DATA", tag=tag, piece=piece))
        kinds = ("OUTPUT", "REJECT", "RETRY", "RELEASE")
        answers = poll(SOON, lambda: [one for one in self.sent(*kinds) if one.tag == tag], 0.01)
        if not answers:
            raise TimeoutError("the worker has not answered the invented lease")
        is_stored = stores_result and kind_of(answers[0]) == "OUTPUT"
        self.tell(response("STORED", tag=tag, count=1) if is_stored else response("ENDED", tag=tag, code="lease_lost"))
        return answers[0]

    def service(self, details: grpc.HandlerCallDetails) -> grpc.RpcMethodHandler:
        metadata = [pair for pair in details.invocation_metadata if pair[0] == "authorization"]

        def forward(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
            is_queue = details.method.endswith("QueueService/Attach")
            outbox = queue.SimpleQueue()
            if is_queue:
                self._outbox = outbox
                requests = self._pass_requests(requests)
            call = self._node.stream_stream(details.method)(requests, metadata=metadata)
            context.add_callback(call.cancel)
            if rule := self._answer_rules.get(details.method.rpartition("/")[2]):
                return map(rule, call)
            return self._pass_responses(call, outbox, context) if is_queue else call

        return grpc.stream_stream_rpc_method_handler(forward)

    def _pass_requests(self, requests: Iterator[bytes]) -> Iterator[bytes]:
        with contextlib.suppress(grpc.RpcError):
            for request in map(self._messages.QueueRequest.FromString, requests):
                self._sent.append(request)
                request.leases[:] = [tag for tag in request.leases if tag not in self._invented_leases]
                if rule := self._request_rules.get(kind_of(request)):
                    rule(request)
                elif request.tag not in self._invented_leases:
                    yield request.SerializeToString()

    def _pass_responses(
        self, call: grpc.Call, outbox: queue.SimpleQueue, context: grpc.ServicerContext
    ) -> Iterator[bytes]:
        def read() -> None:
            with contextlib.suppress(grpc.RpcError):
                for message in map(self._messages.QueueResponse.FromString, call):
                    if kind_of(message) == "CONFIG":
                        self._true_config = message
                    outbox.put(self._rewritten(message))
            outbox.put((call.code(), call.details(), call.trailing_metadata()))

        threading.Thread(target=read, daemon=True).start()
        while not isinstance(message := outbox.get(), tuple):
            self._told.append(message)
            yield message.SerializeToString()
        status, text, trailers = message
        context.set_trailing_metadata(trailers or ())
        context.set_code(status)
        context.set_details(text or "")
