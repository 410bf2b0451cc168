#!/usr/bin/env python3
"""schemathesis finds no server error in the gateway's generated API, and each response fits the document.

openapi-python-client makes a client of the document without a warning, and that client calls the skills.

--examples N  the number of requests for each operation"""

# /// rows
# [gateway-openapi]
# shows = "schemathesis and a generated client over the gateway's OpenAPI"
# pages = true
# seconds = 900
# ///

import dataclasses
import json
import pathlib
import subprocess
import sys
from typing import Literal

from harness.gateway import Gateway, token_of
from harness.node import ROOT, poll
from harness.package import SOON, run_cases, use_package

ARGUMENTS = use_package(__doc__, examples="25")

import pydantic  # noqa: E402
import schemathesis  # noqa: E402
from harness.gateway_skills import Skills  # noqa: E402
from posthouse import BlockingAgent, Call, File  # noqa: E402
from posthouse.integrations._toolkit.chat import CHAT_SCHEMA  # noqa: E402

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
# This program runs in the generator's environment. It prints the results of its calls as JSON.
CALLER = """
import importlib, json, pkgutil, sys
import shop
from shop import models

modules = [importlib.import_module(one.name) for one in pkgutil.walk_packages(shop.__path__, "shop.")]
client = shop.AuthenticatedClient(*sys.argv[1:], httpx_args={"trust_env": False})

def call(skill, body):
    (module,) = [one for one in modules if one.__name__.endswith(f".call_acme_{skill}")]
    result = module.sync(client=client, body=body)
    return [type(result).__name__, result.to_dict() if hasattr(result, "to_dict") else result]

order = models.Order("tea")
bodies = {
    "checkout": order,
    "amend": order,
    "hire": models.AcmeHireInputJob(2),
    "adopt": models.Home(models.Cat("cat")),
    "weigh": models.Tree(1, [models.Tree(2)]),
    "echo": [1],
    "chat": "hello",
}
print(json.dumps({skill: call(skill, body) for skill, body in bodies.items()}))
"""


@dataclasses.dataclass
class Order:
    product: str
    count: int = 1
    invoice: File | None = None


# The gateway has a type of this name too.
@dataclasses.dataclass
class Job:
    hours: int


# So has the generated code.
@dataclasses.dataclass
class Response:
    job: Job


class Cat(pydantic.BaseModel):
    kind: Literal["cat"]


class Dog(pydantic.BaseModel):
    kind: Literal["dog"]


class Home(pydantic.BaseModel):
    pet: Cat | Dog = pydantic.Field(discriminator="kind")


def checkout(call: Call[Order]) -> int:
    return 250 * call.input.count


def amend(call: Call[Order]) -> Order:
    return dataclasses.replace(call.input, count=2)


def hire(call: Call[Job]) -> Response:
    return Response(call.input)


def adopt(call: Call[Home]) -> Cat:
    return call.input.pet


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
    case.check("a skill's types are components", "weight" in str(schemas["Tree"]), list(schemas))
    case.same("only the offered skills have paths", len(document["paths"]), 1 + 8 * len(offered))
    (gateway.home / "schemathesis.toml").write_text(CONFIG)
    line = [pathlib.Path(sys.executable).with_name("schemathesis"), "run", f"{gateway.url}/openapi.json"]
    line += ["--checks", CHECKS, "--max-examples", ARGUMENTS.examples, "--suppress-health-check", "all"]
    line += ["--header", f"Authorization: Bearer {token_of('alice')}", "--request-timeout", "90", "--seed", "1"]
    done = subprocess.run(line, cwd=gateway.home, capture_output=True, text=True)
    print(done.stdout[-8000 if done.returncode else -600 :], done.stderr[-2000:])
    case.same("schemathesis finds nothing", done.returncode, 0)
    case.check("the gateway has logged no exception", "Traceback" not in gateway.log(), gateway.log()[-1500:])


def generated_client(case):
    skills = Skills()
    shop = case.enter_context(BlockingAgent(credential=case.relay.credential("shop", "*")))
    handlers = {"checkout": checkout, "amend": amend, "hire": hire, "adopt": adopt, "a-b": amend, "a_b": adopt}
    handlers |= {"weigh": skills.weigh, "spell": skills.spell, "echo": skills.echo}
    for name, handler in handlers.items():
        shop.skill(name)(handler)
    shop.skill("chat", input_schema=CHAT_SCHEMA)(skills.echo)
    shop.start()
    offered = [*handlers, "chat"]
    assert poll(3 * SOON, lambda: {one.skill for one in shop.search()} >= set(offered)), "the skills are not listed"
    options = ["--protocols=http", *(f"--skill={name}" for name in offered)]
    gateway = case.enter_context(Gateway(case.relay.credential("gateway"), *options))
    (gateway.home / "api.json").write_bytes(gateway.client().get("/openapi.json").content)
    (gateway.home / "config.yml").write_text("post_hooks: []")
    python = subprocess.check_output([ROOT / "ops/dev/mcp_venv", "openapi-client"], text=True).strip()

    def run(*words):
        return subprocess.run([python, *words], cwd=gateway.home, capture_output=True, text=True, timeout=300)

    words = "generate --path api.json --config config.yml --meta none --output-path shop --fail-on-warning"
    done = run("-m", "openapi_python_client", *words.split())
    case.check("the generator has no warning", done.returncode == 0 and not done.stderr, done.stdout + done.stderr)
    case.same("each skill has a function", len(list(gateway.home.glob("shop/api/*/call_*.py"))), len(offered))
    done = run("-c", CALLER, gateway.url, token_of("alice"))
    assert done.returncode == 0, done.stderr
    wanted = {
        "checkout": ["int", 250],
        "amend": ["Order", {"product": "tea", "count": 2, "invoice": None}],
        "hire": ["AcmeHireOutputResponse", {"job": {"hours": 2}}],
        "adopt": ["Cat", {"kind": "cat"}],
        "weigh": ["Tree", {"weight": 1, "branches": [{"weight": 2, "branches": []}]}],
        "echo": ["list", [1]],
        "chat": ["str", "hello"],
    }
    case.same("the client calls the skills with their types", json.loads(done.stdout), wanted)


if __name__ == "__main__":
    sys.exit(run_cases("gateway-openapi", ARGUMENTS, [generated_api, generated_client]))
