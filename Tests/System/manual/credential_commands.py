#!/usr/bin/env python3
"""Runs the commands of docs/agents/credentials.md over TLS, and lets agents call with the new credentials."""

# /// rows
# [credential-commands]
# shows = "the commands of the page on credentials"
# pages = true
# seconds = 180
# ///

import json
import os
import pathlib
import re
import sys
import tempfile

from harness.node import ROOT, Report
from harness.package import use_package
from harness.secure_node import SecureNode
from harness.transcript import shell


def keys(node: SecureNode, tenant: str = "acme") -> list[dict]:
    return json.loads(node.posthouse("key", "ls", tenant, "-o", "json").stdout)


def manual(report: Report, node: SecureNode) -> None:
    page = "".join(
        (ROOT / "docs" / name).read_text() for name in ("agents/credentials.md", "compatibility/manual-setups.md")
    )
    for block in re.findall(r"<!-- run: credentials -->\n```bash\n(.*?)^```$", page, re.M | re.S):
        done = shell(block)
        report.check(block.splitlines()[0][:70], done.returncode == 0, done.stderr if done.returncode else "")
    agents = sorted(key["agent"] for key in keys(node) if key["label"] == "credential")
    report.check("every new key is bound", agents == ["billing", "guide", "tourist", *["translator"] * 3])


def as_tenant(report: Report, node: SecureNode) -> None:
    create = f"posthouse credential create 'did:web:a/b' --root - --url {node.tls_url} < acme.root"
    trusting = f"{create} --ca {node.authority}"
    before = len(keys(node))
    for what, line, code in [
        ("an unknown CA", f"{create} --tenant-key-file acme.key", 5),
        ("another tenant's key", f"{trusting} --tenant-key-file globex.key", 6),
        ("a wrong key", f"{trusting} --tenant-key-file <(echo sk_live_wrong)", 4),
        ("a bad pattern", f"{trusting} --tenant-key-file acme.key --read x", 2),
    ]:
        done = shell(line)
        report.check(f"{what} is refused", done.returncode == code, done.stderr.strip())
    report.check("no key was made for them", len(keys(node)) == before and len(keys(node, "globex")) == 1)
    shell(f"{trusting} --tenant-key-file acme.key > /dev/full")
    report.check("the key of a lost credential is revoked", [k["state"] for k in keys(node)[before:]] == ["revoked"])
    done = shell(
        f"{trusting} --tenant-key-file acme.key --publish acme/translate --out narrow.cred\n"
        "posthouse credential rotate narrow.cred --root acme.root --tenant-key-file acme.key --out narrow.cred"
    )
    made = [(key["agent"], key["publish"]) for key in keys(node)[before + 1 :]]
    wanted = [("did:web:a/b", ["acme/skills/translate"])] * 2
    report.check(
        "a tenant's replacement key has the old limits", made == wanted, done.stderr if done.returncode else ""
    )


def calls(report: Report) -> None:
    from posthouse import BlockingAgent

    with BlockingAgent(credential=pathlib.Path("translator.cred")) as worker:
        worker.skill("translate")(lambda call: call.input.upper())
        worker.start()
        for name in ("tourist", "guide", "narrow"):
            with BlockingAgent(credential=pathlib.Path(f"{name}.cred")) as caller:
                report.check(f"{name}.cred alone is enough to call", caller.call("translate", "hi") == "HI")


def main() -> int:
    a = use_package(__doc__)
    report = Report("credential commands")
    with tempfile.TemporaryDirectory() as home, SecureNode(a, pathlib.Path(home)) as node:
        os.chdir(home)
        os.environ.update(
            PATH=f"{node.programs}:{os.environ['PATH']}",
            XDG_STATE_HOME=home,
            XDG_CONFIG_HOME=home,
            POSTHOUSE_ADMIN_SOCKET=node.admin,
            URL=f"http://{node.http}",
            FINGERPRINT="ab" * 32,
        )
        for tenant in ("acme", "globex"):
            pathlib.Path(f"{tenant}.key").write_text(node.create_tenant(tenant))
        pathlib.Path("skill-secret").write_text("phs_" + "12" * 32)
        manual(report, node)
        as_tenant(report, node)
        calls(report)
    return report.finish()


if __name__ == "__main__":
    sys.exit(main())
