"""The parts of the module's host, without the module: sockets, TLS, files and claims."""

import contextlib
import errno
import json
import os
import pathlib
import socket
import ssl
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import certifi
import pytest
import truststore
from harness.certificates import certificates
from harness.package import SOON, poll
from posthouse._backend.wasm import gcm, records, tls
from posthouse._backend.wasm.claims import Claims
from posthouse._backend.wasm.event_queue import EventQueue
from posthouse._backend.wasm.files import Files
from posthouse._backend.wasm.network import MOST_UNSENT_BYTES, Network
from posthouse._backend.wasm.waker import Waker


@pytest.fixture
def network():
    network = Network(Waker())
    yield network
    network.close_all()


@pytest.fixture
def listener():
    with socket.create_server(("127.0.0.1", 0)) as listener:
        listener.settimeout(SOON)
        yield listener


@pytest.fixture(scope="module")
def pki(tmp_path_factory):
    """A CA's PEM, which has no key usage as strict checks require, and the context of a server that it has signed."""
    ca, certificate, key = certificates(str(tmp_path_factory.mktemp("pki")))
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(certificate, key)
    return pathlib.Path(ca).read_text(), context


def order(listener, **more):
    return {"host": "127.0.0.1", "port": listener.getsockname()[1], **more}


def next_record(network):
    assert poll(SOON, lambda: network.news or network.poll(0.05), 0)
    kind, _, body = network.news.pop(0)
    return kind, json.loads(body) if kind == records.CLOSED and body else body


def test_an_address_that_does_not_answer_is_overtaken(network, listener, monkeypatch):
    # Linux drops connections to a listener whose queue is full.
    with socket.create_server(("127.0.0.1", 0), backlog=0) as full, socket.create_connection(full.getsockname()):
        found = [(socket.AF_INET, 0, 0, "", one.getsockname()) for one in (full, listener)]
        monkeypatch.setattr(socket, "getaddrinfo", lambda *_, **__: found)
        network.dial(1, order(listener))
        assert next_record(network) == (records.CONNECTED, b"")
        listener.accept()[0].close()
        assert next_record(network) == (records.CLOSED, b"")


def test_a_resolver_that_hangs_delays_no_other_socket(network, listener, monkeypatch):
    resolve = socket.getaddrinfo
    released = threading.Event()

    def hang(host, *more, **named):
        if host == "slow.invalid":
            released.wait(2 * SOON)
            raise socket.gaierror(socket.EAI_NONAME, "no such name")
        return resolve(host, *more, **named)

    monkeypatch.setattr(socket, "getaddrinfo", hang)
    network.dial(1, order(listener, host="slow.invalid"))
    network.dial(2, order(listener))
    assert next_record(network) == (records.CONNECTED, b"")
    released.set()
    assert next_record(network) == (records.CLOSED, {"text": "no such name"})


def test_a_peer_that_does_not_read_loses_its_socket(network, listener):
    network.dial(1, order(listener))
    next_record(network)
    network.write(1, memoryview(bytes(2 * MOST_UNSENT_BYTES)))
    assert next_record(network) == (records.CLOSED, {"text": "the peer does not read"})


@pytest.mark.parametrize("trust", ["ca", "more_ca"])
def test_tls_in_a_tunnel_carries_more_than_the_buffers_hold(network, listener, pki, trust):
    ca, context = pki
    data = os.urandom(6 << 20)

    def echo():
        with context.wrap_socket(listener.accept()[0], server_side=True) as stream, stream.makefile("rb") as reader:
            stream.settimeout(SOON)
            stream.sendall(reader.read(len(data)))

    with ThreadPoolExecutor() as pool:
        pool.submit(echo)
        network.dial(1, order(listener))
        assert next_record(network)[0] == records.CONNECTED
        network.secure(1, {"tls": {"name": "localhost", trust: ca}})
        assert next_record(network)[0] == records.SECURED
        network.write(1, memoryview(data))
        assert b"".join(body for _, body in iter(lambda: next_record(network), (records.CLOSED, b""))) == data


@pytest.mark.parametrize(("name", "has_ca", "words"), [("other", True, "mismatch"), ("localhost", False, "issuer")])
def test_a_wrong_name_or_ca_is_refused(network, listener, pki, name, has_ca, words):
    network.dial(1, order(listener, tls={"name": name} | ({"ca": pki[0]} if has_ca else {})))
    with ThreadPoolExecutor() as pool, listener.accept()[0] as stream:
        pool.submit(pki[1].wrap_socket, stream, server_side=True)
        assert next_record(network)[0] == records.CONNECTED
        _, failure = next_record(network)
    assert failure["reason"] == "untrusted_certificate"
    assert words in failure["text"]


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (b"HTTP/1.1 400 Bad Request\r\n\r\n", "not_tls"),
        (bytes([21, 3, 3, 0, 2, 2, 120]), "no_shared_protocol"),
        (bytes([21, 3, 3, 0, 2, 2, 116]), "certificate_refused"),
        (bytes([21, 3, 3, 0, 2, 2, 40]), "tls_alert"),
    ],
)
def test_a_failed_handshake_has_a_reason(network, listener, pki, answer, reason):
    network.dial(1, order(listener, tls={"name": "localhost", "ca": pki[0]}))
    with listener.accept()[0] as stream:
        stream.sendall(answer)
        assert next_record(network)[0] == records.CONNECTED
        assert next_record(network)[1]["reason"] == reason


def test_a_closed_dial_ends_in_silence(network, listener, pki):
    network.dial(1, order(listener, tls={"name": "localhost", "ca": pki[0]}))
    assert next_record(network)[0] == records.CONNECTED
    network.close(1)
    assert poll(SOON, lambda: network.poll(0.05) or not network._dials, 0)
    assert network.news == []


def test_macos_trusts_the_bundle_of_certifi(monkeypatch, tmp_path, pki):
    (tmp_path / "bundle").write_text(pki[0])
    monkeypatch.setattr(certifi, "where", lambda: str(tmp_path / "bundle"))
    monkeypatch.setattr(sys, "platform", "darwin")
    assert ssl.PEM_cert_to_DER_cert(pki[0]) in tls._system_context.__wrapped__("", "").get_ca_certs(binary_form=True)


def test_a_program_with_truststore_does_not_widen_a_private_ca(monkeypatch):
    monkeypatch.setattr(ssl, "SSLContext", truststore.SSLContext)
    assert type(tls._new_context()) is not truststore.SSLContext


def test_a_lock_tells_its_holders_apart_and_ends_with_its_instance(tmp_path):
    question = {"op": "lock", "path": f"{tmp_path}/a/b/lock"}
    with contextlib.closing(Files()) as holder, contextlib.closing(Files()) as other:
        holder.answer({"op": "make_directory", "path": f"{tmp_path}/a/b"}, b"")
        holder.answer(question, b"")
        assert [path.stat().st_mode & 0o077 for path in tmp_path.rglob("*")] == [0, 0, 0]
        for files, code in (holder, errno.EDEADLK), (other, errno.EWOULDBLOCK):
            with pytest.raises(OSError, match=os.strerror(code)):
                files.answer(question, b"")
        holder.close()
        assert other.answer(question, b"").isdigit()


@pytest.mark.parametrize("associated", [b"", b"head"])
def test_both_ciphers_open_each_others_data_and_refuse_changes(associated):
    ciphers = [gcm.of_openssl(), gcm.of_cryptography()]
    for seal, unseal in ciphers, reversed(ciphers):
        secrets = (os.urandom(gcm.KEY_BYTES), os.urandom(gcm.NONCE_BYTES))
        plain = os.urandom(1_001)
        data = bytearray(plain + bytes(gcm.TAG_BYTES))
        assert seal(1, *secrets, associated, memoryview(data))
        assert not unseal(0, *secrets, b"other", memoryview(data.copy()))
        for place in 0, -1:
            changed = data.copy()
            changed[place] ^= 1
            assert not unseal(0, *secrets, associated, memoryview(changed))
            assert plain[1:] not in changed
        assert unseal(0, *secrets, associated, memoryview(data))
        assert data.startswith(plain)
    assert gcm.find_gcm()


def test_either_the_claim_or_the_withdrawal_wins():
    claims = Claims()
    events = EventQueue()
    assert [claims.claim(-1, events), claims.withdraw(-1)] == [True, False]
    assert [claims.withdraw(-2), claims.claim(-2, events)] == [True, False]
    # The turn has ended, and the program has not read its events.
    events.batches.append((b"", (-2,)))
    claims.forget([-2])
    assert not claims.claim(-2, events)
    assert list(claims.begun) == [-1]
