"""A CA and a node's certificate for clients that come by TLS."""

import subprocess
from collections.abc import Iterable


def certificates(folder: str, *names: str, addresses: Iterable[str] = (), days: int = 2) -> tuple[str, str, str]:
    """(authority, certificate, key): a new CA signs for 127.0.0.1, localhost, `names` and `addresses`."""

    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], check=True, capture_output=True, cwd=folder)

    with open(f"{folder}/san", "w") as file:
        others = [f",DNS:{name}" for name in names] + [f",IP:{address}" for address in addresses]
        file.write("subjectAltName=IP:127.0.0.1,DNS:localhost" + "".join(others) + "\n")
    curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    openssl("req", "-x509", *curve, "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=tests", "-days", str(days))
    openssl("req", *curve, "-keyout", "node.key", "-out", "node.csr", "-subj", "/CN=localhost")
    openssl(
        "x509",
        "-req",
        "-in",
        "node.csr",
        "-CA",
        "ca.pem",
        "-CAkey",
        "ca.key",
        "-CAcreateserial",
        "-out",
        "node.pem",
        "-days",
        str(days),
        "-extfile",
        "san",
    )
    return f"{folder}/ca.pem", f"{folder}/node.pem", f"{folder}/node.key"
