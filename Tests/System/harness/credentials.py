"""A tenant root and its credentials, made by the `posthouse` command, and the secrets inside them."""

import base64
import copy
import hmac
import json
import pathlib
import subprocess
import tempfile
from typing import Any

from harness.node import Stubs


class Root:
    """A new root in a folder of its own below `folder`. `admin` is the socket of the node that makes the API keys."""

    def __init__(self, programs: str, folder: str | pathlib.Path, admin: str, url: str, tenant: str = "acme") -> None:
        self._tool = pathlib.Path(programs, "posthouse")
        self._folder = pathlib.Path(tempfile.mkdtemp(dir=folder, prefix="root-"))
        self._admin = admin
        self._url = url
        self.file = self._folder / "root"
        self._run("root", "create", tenant, "--out", self.file)
        self.fingerprint = json.loads(self._run("root", "show", self.file, "-o", "json"))["fingerprint"]

    def _run(self, *words: str | pathlib.Path) -> str:
        line = [self._tool, *words]
        if "--tenant-key-file" not in words:
            line += ["--admin-socket", self._admin]
        done = subprocess.run(line, capture_output=True, text=True, timeout=60)
        if done.returncode:
            raise RuntimeError(f"posthouse {words[0]} {words[1]}: exit {done.returncode}: {done.stderr}")
        return done.stdout.strip()

    def with_programs(self, programs: str) -> "Root":
        """The same root for the command of another version."""
        other = copy.copy(self)
        other._tool = pathlib.Path(programs, "posthouse")
        return other

    def save(self, text: str) -> str:
        """Returns the path of a new file with the text."""
        with tempfile.NamedTemporaryFile("w", dir=self._folder, delete=False) as file:
            file.write(text + "\n")
        return file.name

    def create(self, agent: str, *options: str) -> str:
        return self._run("credential", "create", agent, "--root", self.file, "--url", self._url, *options)

    def renew(self, credential: str, *options: str) -> str:
        return self._reissue("renew", credential, *options)

    def rotate(self, credential: str, *options: str) -> str:
        return self._reissue("rotate", credential, *options)

    def _reissue(self, verb: str, credential: str, *options: str) -> str:
        return self._run("credential", verb, self.save(credential), "--root", self.file, *options)

    def show(self, credential: str) -> dict[str, Any]:
        return json.loads(self._run("credential", "show", self.save(credential), "-o", "json"))

    def secrets(self) -> dict[str, bytes]:
        """The seed, and what derives from it without a name."""
        seed = Stubs.credential().Root.FromString(_message(self.file.read_text())).seed
        uses = ["root signing", "agents 1", "skills 1", "agents 2", "skills 2"]
        return {"seed": seed} | {use: hmac.digest(seed, f"posthouse {use}".encode(), "sha256") for use in uses}


def _message(line: str) -> bytes:
    """Takes the prefix and the checksum off a root or a credential."""
    return base64.urlsafe_b64decode(line.strip().partition("_")[2] + "==")[:-4]


def decode(credential: str) -> Any:  # noqa: ANN401 - Credential of credential.proto
    return Stubs.credential().Credential.FromString(_message(credential))


def secrets_of(credential: str) -> dict[str, bytes]:
    """Every secret of a credential but its API key."""
    message = decode(credential)
    found = {"private key": message.seed}
    for generation in message.generations:
        found[f"agent secret of generation {generation.number}"] = generation.agent_secret
        for index, secret in enumerate(generation.skill_secrets):
            found[f"secret of skill {index} of generation {generation.number}"] = secret
    for held in message.skill_secrets:
        for number, secret in enumerate(held.secrets, held.oldest_generation):
            found[f"secret of {held.skill} of generation {number}"] = secret
    if message.imported_secret:
        found["imported secret"] = message.imported_secret.encode()
    return found


def mount(folder: pathlib.Path, credential: str) -> pathlib.Path:
    """Stores or replaces a credential as the kubelet does a Secret: by swapping the link to a hidden folder."""
    folder.mkdir(exist_ok=True)
    hidden = pathlib.Path(tempfile.mkdtemp(dir=folder, prefix=".."))
    (hidden / "credential").write_text(credential)
    (folder / "..data_tmp").symlink_to(hidden.name)
    (folder / "..data_tmp").replace(folder / "..data")
    if not (file := folder / "credential").is_symlink():
        file.symlink_to("..data/credential")
    return file
