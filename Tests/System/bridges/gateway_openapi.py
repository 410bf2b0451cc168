#!/usr/bin/env python3
"""schemathesis finds no server error in the gateway's generated API, and each response fits the document.

--examples N  the number of requests for each operation"""

# /// rows
# [gateway-openapi]
# shows = "schemathesis over the gateway's generated API"
# pages = true
# seconds = 900
# ///

import pathlib
import subprocess
import sys

from harness.gateway import Gateway, token_of
from harness.node import poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__, examples="25")

import schemathesis  # noqa: E402
from harness.gateway_skills import Skills  # noqa: E402
from posthouse import BlockingAgent  # noqa: E402

CHECKS = (
    "not_a_server_error,status_code_conformance,content_type_conformance,response_headers_conformance,"
    "response_schema_conformance,ignored_auth,unsupported_method"
)
# A generated delay would park a stream for longer than the generator waits, and a timeout of 1 s can really pass.
CONFIG = '[parameters]\n"query.delay" = 0\n"query.timeout" = 60\n'
# The first schema has references that must move, and the second one cannot be moved.
ODD_INPUT = {"properties": {"a": {"$ref": "#/definitions/a~1b"}, "b": {"$ref": "#/properties/a"}}}
ODD_INPUT["definitions"] = {"a/b": {"type": "integer"}}
ODD_OUTPUT = {"$ref": "#/$defs/missing"}


def generated_api(case):
    skills = case.enter_context(Skills().served(case.relay))
    odd = case.enter_context(BlockingAgent(credential=case.relay.credential("odd", "*")))
    odd.skill("odd.v1", input_schema=ODD_INPUT, output_schema=ODD_OUTPUT)(skills.echo)
    odd.start()
    poll(SOON, lambda: odd.search(pattern="odd*"))
    offered = [f"--skill={name}" for name in ("echo", "weigh", "spell", "fail", "odd*")]
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *offered, "--user-rate", "1000000"))
    document = gateway.client().get("/openapi.json").json()
    schemathesis.openapi.from_dict(document).validate()
    schemas = document["components"]["schemas"]
    case.check("a skill's types are components", "weight" in str(schemas["acme__weigh.input.Tree"]), list(schemas))
    case.same("only the offered skills have paths", len(document["paths"]), 1 + 8 * len(offered))
    (gateway.home / "schemathesis.toml").write_text(CONFIG)
    line = [pathlib.Path(sys.executable).with_name("schemathesis"), "run", f"{gateway.url}/openapi.json"]
    line += ["--checks", CHECKS, "--max-examples", ARGUMENTS.examples, "--suppress-health-check", "all"]
    line += ["--header", f"Authorization: Bearer {token_of('alice')}", "--request-timeout", "90", "--seed", "1"]
    done = subprocess.run(line, cwd=gateway.home, capture_output=True, text=True)
    print(done.stdout[-8000 if done.returncode else -600 :], done.stderr[-2000:])
    case.same("schemathesis finds nothing", done.returncode, 0)
    case.check("the gateway has logged no exception", "Traceback" not in gateway.log(), gateway.log()[-1500:])


if __name__ == "__main__":
    sys.exit(run_cases("gateway-openapi", ARGUMENTS, [generated_api]))
