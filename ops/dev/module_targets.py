"""The Swift targets of the WebAssembly module, and their compilation as Embedded Swift."""

import functools
import re
import sys
from collections.abc import Iterable
from dataclasses import dataclass
from pathlib import Path

from module_cache import ROOT, digest, read, run, step, write
from module_libraries import FEATURES, LIBC_HEADERS, header_flags, system_archives

PRIMITIVES = "Agent/Module/Primitives"
# The folders of each target, each followed by the patterns of the files that the module uses there.
TARGETS: dict[str, tuple[str, ...]] = {
    "Base": (
        "Base/Base",
        "BigEndian Byte* CallID CivilDate DerElement DueHeap ExactText Fault* Fifo Instant Invariant JsonQuoting "
        "Limits* Names PosthouseVersion QualifiedName ReleasedTexts SavedText SlotSpace SplitMix "
        "StandardBase64 Text* UnreadyCause Varint Array+Capacity",
        *(f"{PRIMITIVES}/Base", "*"),
    ),
    "BaseCrypto": (
        "Base/Crypto",
        "CertificateFile ForeignFile PemText Random SavedSecret Secret",
        f"{PRIMITIVES}/BaseCrypto",
        "*",
    ),
    "MLSCrypto": (
        *("Agent/MLSCrypto", "Aead CipherSuite* CryptoFault Curve25519 Hpke Kdf SecretBuffer Signatures"),
        *(f"{PRIMITIVES}/MLSCrypto", "*"),
    ),
    "MLS": ("Agent/MLS", "*"),
    "AgentChannels": ("Agent/AgentChannels", "Agent* ChannelSuite Receipt Engine/* Members/* Stored/*"),
    **{name: (f"{PRIMITIVES}/{name}", "*") for name in ("Digest", "Report")},
    "Codec": ("Proto/Codec", "GrpcFrame ProtoMessage WireReader WireWriter"),
    "ChannelMessages": ("Proto/Messages/Channel", "Catalogue Channel Queue QueueLog"),
    "CredentialMessages": ("Proto/Messages/Credential", "*"),
    "GrpcMessages": ("Proto/Messages/Grpc", "Health"),
    "Loop": ("Transport/Loop", "ConnectionText DialLimits Endpoint Host* HttpProxy OutputBuffer ProxyRules"),
    "Http": (
        "Transport/Http",
        "Allowance AnswerReader FrameRing Keepalive ServerGreeting StreamError String+Ascii WebAddress WebRequest",
    ),
    "Grpc": ("Transport/Grpc", "CallEnding Deframer GrpcText"),
    "WebSocket": ("Transport/WebSocket", "ClientHandshake FlowWindow Frame* WebSocketFault WebSocketLimits"),
    "SocketNetwork": ("Agent/SocketNetwork", "*"),
    "WebSocketWire": ("Transport/WebSocketWire", "*"),
    "ModuleHost": ("Agent/Module/ModuleHost", "*"),
    "AgentStore": (
        *("Agent/AgentStore", "AgentStep AgentStore *+HostStore *+SignatureKey Fault+Directory MemoryRows RowTable"),
        *("Agent/AgentStore", "*ReadMarks"),
        *("Agent/Module/AgentStore", "*"),
    ),
    "AgentProcess": ("Agent/Module/AgentProcess", "*"),
    "AgentSetup": (
        *("Agent/AgentSetup", "Agent* CredentialWatch IssuerToken+Proof PathShape SecretFile"),
        *("Agent/Module/AgentSetup", "*"),
    ),
    "AgentModule": ("Agent/Module/AgentModule", "*"),
    "PortWire": ("Agent/PortWire", "*"),
    "PrimitiveProbe": ("Tests/Fuzz/PrimitiveProbe", "*"),
    "P2P": ("Transport/P2P", "RadixText"),
    "RegistryMessages": ("Proto/Messages/Registry", "AnycastRegistry"),
    "WellKnownMessages": ("Proto/Messages/WellKnown", "ProtoTimestamp"),
    "SkillRecords": ("Registry/SkillRecords", "*"),
    **{name: (f"Proto/{name}", "*") for name in ("Json", "CallRules", "Rights", "SessionWire")},
    **{name: (f"Agent/{name}", "*") for name in ("AgentBase", "Credentials", "JsonSchema", "Calls", "CallCrypto")},
    **{name: (f"Agent/{name}", "*") for name in ("CallClient", "RelayAccess", "SkillLookup", "Patterns")},
    **{name: (f"Agent/{name}", "*") for name in ("ChannelClient", "AgentCore")},
    # Only tests use these.
    **{name: (f"Tests/Support/{name}", "*") for name in ("Seeded", "CallVectors", "MLSVectors")},
    "ModuleProbe": ("Tests/Fuzz/ModuleProbe", "*", "Tests/Fuzz/fuzz/Core", "*"),
}
COMPILER = [
    *("swiftc", "-target", "wasm32-unknown-none-wasm", "-enable-experimental-feature", "Embedded"),
    *("-swift-version", "6", "-package-name", "posthouse", "-wmo", "-parse-as-library"),
    *("-enable-upcoming-feature", "InternalImportsByDefault", "-Werror", "EmbeddedRestrictions"),
    # These are the checks of a native release build: overflow, bounds and preconditions.
    *("-assert-config", "Release", "-enforce-exclusivity=unchecked"),
    *("-Xfrontend", "-disable-stack-protector", "-diagnostic-style=llvm"),
    *("-Xcc", "-nostdlibinc", "-Xcc", f"-idirafter{LIBC_HEADERS}"),
]
IMPORT = re.compile(r"^(?:[@\w]+ )*import (?:\w+ )?(\w+)", re.MULTILINE)
TESTABLE_IMPORT = re.compile(r"^@testable import (\w+)", re.MULTILINE)
CONVERSION = re.compile(r'= convert_function %\d+ : (.*?) to (.*?), loc \*? ?"(.*?)":(\d+)')
TYPED_ERROR = re.compile(r"@error (?!any )")


@dataclass(frozen=True)
class Target:
    name: str
    files: dict[str, bytes]
    # The Swift targets and the folders of Clib that it imports, also indirectly.
    imports: set[str]
    c_modules: set[str]
    # The imports whose internal names it uses, also indirectly. Only tests do so, and they get a second build of those.
    testable: frozenset[str]


@functools.cache
def target(name: str) -> Target:
    if name not in TARGETS:
        sys.exit(f"{name} is not a part of the module: ops/dev/module_targets.py lists the targets")
    paths: list[Path] = []
    for folder, patterns in zip(TARGETS[name][::2], TARGETS[name][1::2], strict=True):
        paths += [path for pattern in patterns.split() for path in (ROOT / folder).rglob(pattern + ".swift")]
    files = read(paths)
    text = b"".join(files.values()).decode()
    named = set(IMPORT.findall(text))
    testable = frozenset(TESTABLE_IMPORT.findall(text))
    c_modules = {one for one in named if (ROOT / "Clib" / one / "module.modulemap").exists()}
    imports = named - c_modules
    for imported in sorted(imports):
        imports |= target(imported).imports
        c_modules |= target(imported).c_modules
        testable |= target(imported).testable
    return Target(name, files, imports, c_modules, testable)


@functools.cache
def headers(name: str) -> Path:
    """Returns a copy of the headers in a folder of Clib. Its path changes with their content."""
    files = read([*ROOT.glob(f"Clib/{name}/*.h"), ROOT / "Clib" / name / "module.modulemap"])
    return step("copying", name, files, lambda out: write(files, out)) / "Clib" / name


def compile_target(verb: str, name: str, flags: list[str], testable: frozenset[str] = frozenset()) -> Path:
    """Compiles a target after its imports, unless their compiled form and its own files are unchanged."""
    system_archives()
    own = target(name)
    testable |= own.testable
    below = [check(imported, testable) for imported in sorted(own.imports)]
    command = [*COMPILER, *flags, "-module-name", name, *own.files]
    command += [f"-I{headers(module)}" for module in sorted(own.c_modules)]
    command += for_clang(header_flags(own.c_modules))
    if name in testable:
        command += ["-enable-testing"]
    if "Base" in own.imports:
        # Every file gets the overloads in Agent/Module/Primitives/Base.
        command += ["-Xfrontend", "-import-module", "-Xfrontend", "Base"]

    def make(out: Path) -> None:
        write(own.files, out)
        failure = f"{name} is not Embedded Swift: docs/internals/agents.md lists the rules"
        run(*command, "-file-prefix-map", f"{out}=.", *(f"-I{folder}" for folder, _ in below), cwd=out, failure=failure)

    return step(verb, name, (command, own.files, [compiled for _, compiled in below]), make)


def for_clang(flags: Iterable[str]) -> list[str]:
    return [word for flag in flags for word in ("-Xcc", flag)]


@functools.cache
def check(name: str, testable: frozenset[str] = frozenset()) -> tuple[Path, str]:
    """Compiles a target to unoptimised intermediate code. Returns the folder and the digest of its Swift module."""
    # UnportableCalls.swift deprecates the calls that fail only in the module.
    strict = ("-Werror", "DeprecatedDeclaration")
    flags = [*strict, "-Onone", "-emit-module", "-avoid-emit-module-source-info"]
    folder = compile_target("compiling", name, flags, testable)
    return folder, digest((folder / f"{name}.swiftmodule").read_bytes())


def refuse_conversions(name: str) -> None:
    """Fails if a target passes a function that cannot throw as one with a typed error.

    Swift 6.3 converts it without a thunk. The two types differ in a parameter on WebAssembly, so the call traps."""
    flags = ["-Onone", "-emit-silgen", "-Xllvm", "-sil-print-debuginfo", "-Xllvm", "-sil-print-types", "-o", "raw.sil"]
    code = (compile_target("lowering", name, flags) / "raw.sil").read_text()
    places = {
        f"{file}:{line}"
        for old, new, file, line in CONVERSION.findall(code)
        if len(TYPED_ERROR.findall(old)) < len(TYPED_ERROR.findall(new))
    }
    if places:
        sys.exit(f"a function that cannot throw must be wrapped in a closure at {', '.join(sorted(places))}")


def generate(name: str, level: str) -> Path:
    """Returns an object file with a target and all that it uses of its imports, optimised as one program."""
    for one in sorted({name, *target(name).imports}):
        if any(path.startswith("Agent/") for path in target(one).files):
            refuse_conversions(one)
    return compile_target("generating", name, [level, *for_clang(FEATURES), "-c", "-o", "swift.o"]) / "swift.o"
