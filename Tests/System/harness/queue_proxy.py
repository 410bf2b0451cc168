"""A mock relay on loopback in front of a test's node. It records, rewrites and invents the messages of queues."""

import concurrent.futures
import contextlib
import copy
import random
import threading
from collections.abc import Callable, Iterator
from typing import Self

import grpc
from harness.backend import is_module
from harness.node import Stubs, dial, poll
from harness.package import SOON
from harness.session_frames import Message, SessionEnd, frame, kind_of
from harness.websocket_front import WebSocketFront


def response(kind: str, **fields: object) -> Message:
    return Stubs.queue().QueueResponse(kind=f"KIND_{kind}", **fields)


class QueueProxy(grpc.GenericRpcHandler):
    """Serves the session of one agent with one queue. `settings` are the arguments that lead the agent here."""

    def __init__(self, upstream: str, registry: str) -> None:
        self._messages = Stubs.queue()
        self._node = dial(upstream.removeprefix("http://"))
        self._threads = concurrent.futures.ThreadPoolExecutor(16)
        self._server = grpc.server(self._threads, [self])
        urls = [f"http://127.0.0.1:{self._server.add_insecure_port('127.0.0.1:0')}" for _ in range(2)]
        self._fronts = contextlib.ExitStack()
        if is_module():
            urls = [self._fronts.enter_context(WebSocketFront(url)).url for url in urls]
        self.settings = {"relay": ",".join(urls), "registry": registry, "nearest": False}
        self._sent: list[Message] = []
        self._told: list[Message] = []
        self._invented_leases: set[int] = set()
        # The end that faces the agent, and the number of the agent's newest attachment.
        self._agent = SessionEnd()
        self._attachment = 0
        # The agent's newest reading of its lease clock.
        self._stamp = 0
        # By method: the status, the code and the text that end its streams.
        self._refusals: dict[str, tuple[grpc.StatusCode, str, str]] = {}
        self._true_config: Message = None
        self._response_rules: dict[str, Callable[[Message], object]] = {}
        self._request_rules: dict[str, Callable[[Message], object]] = {}
        self._answer_rules: dict[str, Callable[[bytes], bytes]] = {}

    def __enter__(self) -> Self:
        self._server.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._fronts.close()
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
        """The rule changes the answers of another method than Session in place. `form` is their class."""

        def rewritten(answer: bytes) -> bytes:
            message = form.FromString(answer)
            rule(message)
            return message.SerializeToString()

        self._answer_rules[method] = rewritten

    def be_honest(self) -> None:
        self._refusals = {}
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
        self._told.append(message)
        self._agent.send_message(self._attachment, message)

    def detach(self, status: grpc.StatusCode, code: str, text: str) -> None:
        self._agent.send(frame("DETACH", attachment=self._attachment, status=status.value[0], code=code, reason=text))

    def refuse(self, method: str, status: grpc.StatusCode, code: str = "", text: str = "") -> None:
        """Ends each further stream of this method with these trailers."""
        self._refusals[method] = (status, code, text)

    def lease(self, submission: Message, *further: Message, stores_result: bool = True) -> Message:
        """Gives a worker the request of a SUBMIT as attempt 1, of which the node knows nothing, with further pieces.

        Returns the worker's first answer."""
        tag = random.getrandbits(63) | 1
        self._invented_leases.add(tag)
        stamp = self._stamp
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
        method = details.method.rpartition("/")[2]

        def forward(requests: Iterator[bytes], context: grpc.ServicerContext) -> Iterator[bytes]:
            if method in self._refusals:
                status, code, text = self._refusals[method]
                context.set_trailing_metadata([("posthouse-code", code)] if code else [])
                context.abort(status, text)
            if method == "Attach":
                context.abort(grpc.StatusCode.INVALID_ARGUMENT, "the mock relay reads only sessions")
            node = SessionEnd() if method == "Session" else None
            call = self._node.stream_stream(details.method)(node.output() if node else requests, metadata=metadata)
            context.add_callback(call.cancel)
            if node:
                return self._pass_session(requests, context, node, call)
            rule = self._answer_rules.get(method)
            return map(rule, call) if rule else call

        return grpc.stream_stream_rpc_method_handler(forward)

    def _pass_session(
        self, requests: Iterator[bytes], context: grpc.ServicerContext, node: SessionEnd, call: grpc.Call
    ) -> Iterator[bytes]:
        agent = self._agent = SessionEnd()
        threading.Thread(target=self._pass_requests, args=(agent.read(requests), node), daemon=True).start()
        threading.Thread(target=self._pass_responses, args=(node.read(call), agent), daemon=True).start()
        yield from agent.output()
        context.set_trailing_metadata(call.trailing_metadata() or ())
        context.set_code(call.code())
        context.set_details(call.details() or "")

    def _pass_requests(self, frames: Iterator[Message], node: SessionEnd) -> None:
        # The node does not know an attachment whose OPEN was intercepted.
        opened = set()
        for one in frames:
            if kind_of(one) != "MESSAGE":
                self._stamp = max(self._stamp, one.stamp)
                node.send(one)
                continue
            request = self._messages.QueueRequest.FromString(one.data)
            kind = kind_of(request)
            if kind == "OPEN":
                self._attachment = one.attachment
            if kind in ("OPEN", "RENEW"):
                self._stamp = max(self._stamp, request.stamp)
            self._sent.append(request)
            request.leases[:] = [tag for tag in request.leases if tag not in self._invented_leases]
            if rule := self._request_rules.get(kind):
                rule(request)
            elif request.tag not in self._invented_leases and (kind == "OPEN" or one.attachment in opened):
                opened.add(one.attachment)
                node.send_message(one.attachment, request)
        node.close()

    def _pass_responses(self, frames: Iterator[Message], agent: SessionEnd) -> None:
        for one in frames:
            if kind_of(one) != "MESSAGE":
                agent.send(one)
                continue
            message = self._messages.QueueResponse.FromString(one.data)
            if kind_of(message) == "CONFIG":
                self._true_config = message
            message = self._rewritten(message)
            self._told.append(message)
            agent.send_message(one.attachment, message)
        agent.close()
