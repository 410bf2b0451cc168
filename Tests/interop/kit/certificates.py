"""A CA and a node's certificate for clients that come by TLS."""

import subprocess


def certificates(folder: str, *names: str) -> tuple[str, str, str]:
    """(authority, certificate, key): an authority of its own signs for 127.0.0.1, localhost and `names`."""

    def openssl(*words: str) -> None:
        subprocess.run(["openssl", *words], check=True, capture_output=True, cwd=folder)

    with open(f"{folder}/san", "w") as file:
        file.write("subjectAltName=IP:127.0.0.1,DNS:localhost" + "".join(f",DNS:{name}" for name in names) + "\n")
    curve = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes"]
    openssl("req", "-x509", *curve, "-keyout", "ca.key", "-out", "ca.pem", "-subj", "/CN=tests", "-days", "2")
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
        "2",
        "-extfile",
        "san",
    )
    return f"{folder}/ca.pem", f"{folder}/node.pem", f"{folder}/node.key"
