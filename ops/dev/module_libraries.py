"""The C code of the WebAssembly module: libraries from the system's source packages, and the folders of Clib.

apt downloads the packages from the machine's mirrors, and checks them against the signed lists. It uses lists of its
own, so it needs no root and changes nothing on the machine. If a mirror lacks the newest version, the build takes the
next one, and warns each time.
"""

import functools
import os
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

from module_cache import DOWNLOADS, ROOT, SETUP, read, run, step, tool, write


@dataclass(frozen=True)
class Library:
    """A source package. Its paths are relative to the unpacked source, and separated by spaces."""

    package: str
    # The folders of Clib that need the library.
    modules: tuple[str, ...]
    # Patterns of the files to compile.
    files: str
    includes: str
    flags: str
    # A shell command that runs once in the unpacked source, and the programs that it needs.
    prepare: str = ""
    tools: str = ""


# An agent's directory is one plain table. SQLite's parser has to be generated with the same omissions as its code.
SQLITE_OMITS = (
    "ALTERTABLE ANALYZE AUTHORIZATION AUTOINCREMENT AUTOMATIC_INDEX BETWEEN_OPTIMIZATION CAST CHECK "
    "COMPILEOPTION_DIAGS COMPOUND_SELECT CTE DECLTYPE DEPRECATED DESERIALIZE EXPLAIN FLAG_PRAGMAS FOREIGN_KEY "
    "GENERATED_COLUMNS INCRBLOB INTEGRITY_CHECK INTROSPECTION_PRAGMAS JSON LIKE_OPTIMIZATION LOAD_EXTENSION "
    "LOCALTIME LOOKASIDE OR_OPTIMIZATION PROGRESS_CALLBACK REINDEX SCHEMA_PRAGMAS SHARED_CACHE TRACE TRIGGER UPSERT "
    "UTF16 VIEW VIRTUALTABLE WINDOWFUNC XFER_OPT"
)
SQLITE_OPTIONS = " ".join(f"-DSQLITE_OMIT_{name}" for name in SQLITE_OMITS.split())
LIBRARIES = (
    Library(
        package="libsodium",
        modules=("CSodium", "CModuleCrypto"),
        files="**/ed25519_ref10.c **/keypair.c **/open.c **/ref10/sign.c **/hash_sha512_cp.c **/x25519_ref10.c "
        "**/scalarmult_curve25519.c **/chacha20_ref.c **/stream_chacha20.c src/**/randombytes.c **/verify.c **/utils.c",
        includes="src/libsodium src/libsodium/include src/libsodium/include/sodium",
        flags="-O2 -fno-strict-aliasing -fno-strict-overflow -DCONFIGURED -DNATIVE_LITTLE_ENDIAN -DHAVE_WEAK_SYMBOLS "
        "-D_WASI_EMULATED_SIGNAL",
    ),
    Library(
        package="bearssl",
        modules=("CModuleCrypto",),
        files="aes.c **/ghash_ctmul64.c **/gcm.c **/sha1.c **/sha2*.c **/hmac.c src/codec/???64*.c",
        includes="inc src",
        flags="-O3 -fno-strict-aliasing -DBR_LE_UNALIGNED -mllvm -inline-threshold=3000 -mllvm -unroll-threshold=2000",
        # In one file, the steps of a round are inlined, which saves a fifth of the time.
        prepare="cat src/symcipher/aes_ct64{,_ctr,_enc}.c src/codec/???32*.c >aes.c",
    ),
    Library(
        package="pcre2",
        modules=("CPcre2",),
        files="src/pcre2_*.c",
        includes="src",
        flags="-Os -DHAVE_CONFIG_H -DHAVE_MEMMOVE -DPCRE2_CODE_UNIT_WIDTH=8 -DSUPPORT_PCRE2_8 -DSUPPORT_UNICODE",
        # NON-AUTOTOOLS-BUILD describes the copies. The other files are programs, the JIT, or included by another file.
        prepare="cd src && cp config.h.generic config.h && cp pcre2.h.generic pcre2.h "
        "&& cp pcre2_chartables.c.dist pcre2_chartables.c && rm -f pcre2_{dftables,fuzzsupport,jit_*,printint}.c "
        "&& sed -i s/pcre2_ucptables.c/ucptables.c/ pcre2_tables.c && mv {pcre2_,}ucptables.c",
    ),
    Library(
        package="sqlite3",
        modules=("CSqlite",),
        files="out/sqlite3.c",
        includes="out",
        # Agent/Module/AgentStore gives SQLite its files.
        flags=f"-Oz {SQLITE_OPTIONS} -DSQLITE_OS_OTHER=1 -DSQLITE_THREADSAFE=0 -DSQLITE_TEMP_STORE=3 "
        "-DSQLITE_DEFAULT_MEMSTATUS=0 -DSQLITE_UNTESTABLE",
        prepare=f"mkdir out && make -s -C out -f ../main.mk TOP=.. BCC='clang -w' OPTS='{SQLITE_OPTIONS}' sqlite3.c "
        "&& rm -rf test www out/tsrc",
        tools="clang make tclsh",
    ),
)
LIBC_HEADERS = Path("/usr/include/wasm32-wasi")
# The features that Node.js 20, Deno, Bun and wasmtime have on every processor.
FEATURES = ("-mcpu=mvp", "-mbulk-memory", "-msign-ext", "-mnontrapping-fptoint", "-mmutable-globals")
COMPILER = ("--target=wasm32-wasi", *FEATURES, "-nostdlibinc", f"-idirafter{LIBC_HEADERS}")


def system_archives() -> list[Path]:
    """Returns wasi-libc and the compiler's support routines."""
    libc = Path("/usr/lib/wasm32-wasi/libc.a")
    builtins = sorted(Path("/usr/lib").glob("llvm-*/lib/clang/*/lib/wasi/libclang_rt.builtins-wasm32.a"))
    if not libc.exists() or not builtins:
        sys.exit(f"the packages wasi-libc and libclang-rt-dev-wasm32 are needed: {SETUP}")
    return [libc, builtins[-1]]


def source_list() -> str:
    """Returns apt's lines for the source packages of this system, from the mirrors that the machine uses."""
    system = platform.freedesktop_os_release()
    keyring = f"/usr/share/keyrings/{'ubuntu' if 'UBUNTU_CODENAME' in system else 'debian'}-archive-keyring.gpg"
    releases = (system.get("VERSION_CODENAME"), system.get("UBUNTU_CODENAME"), "stable", "oldstable")
    lines = set()
    known = run("apt-get", "indextargets", "--no-release-info", "--format", "$(REPO_URI) $(RELEASE) $(COMPONENT)")
    for line in known.splitlines():
        *_, suite, component = line.split(" ")
        release, _, pocket = suite.partition("-")
        if release in releases and pocket in ("", "updates", "security") and component in ("main", "universe"):
            lines.add(f"deb-src [signed-by={keyring}] {line}\n")
    # Of two equal versions apt takes the first, and some mirrors lack the sources of the security archive.
    return "".join(sorted(lines, key=lambda line: ("security" in line, line)))


@functools.cache
def own_apt() -> tempfile.TemporaryDirectory[str]:
    """Returns a folder with `apt.conf` and fresh, verified lists of sources. The machine's apt stays as it is."""
    if not shutil.which("apt-get"):
        sys.exit("the module's C libraries come from apt: build it on Debian 12, Debian 13 or Ubuntu 24.04")
    kept = tempfile.TemporaryDirectory(prefix="posthouse-apt-")
    folder = Path(kept.name)
    (folder / "lists/partial").mkdir(parents=True)
    (folder / "sources.list").write_text(source_list())
    (folder / "apt.conf").write_text(
        f'#clear APT::Update;\nDir::Etc::SourceList "{folder}/sources.list";\nDir::Etc::SourceParts "-";\n'
        f'Dir::State::Lists "{folder}/lists";\nDir::Cache "{folder}";\nAPT::Sandbox::User "root";\n'
    )
    # Another vendor's repository fails the check of the signature. That leaves it out, and is no reason to stop.
    subprocess.run(["apt-get", "-qq", "-c", folder / "apt.conf", "update"], stdout=sys.stderr, check=False)
    return kept


def fetch(package: str, out: Path) -> None:
    """Downloads the newest version of a source package that the mirror has, and marks newer ones as missing."""
    options = ("-qq", "-c", f"{own_apt().name}/apt.conf", "--only-source")
    listed = set(re.findall(r"^Version: (\S+)", run("apt-cache", *options, "showsrc", package), re.MULTILINE))
    for version in sorted(listed, key=functools.cmp_to_key(newest_first)):
        command = ["apt-get", *options, "source", "--download-only", f"{package}={version}"]
        if subprocess.run(command, cwd=out, stdout=subprocess.DEVNULL, check=False).returncode == 0:
            return
        for part in out.glob(f"{package}_*"):
            part.unlink()
        (out / f"{version}.missing").touch()
    sys.exit(f"cannot download the source package {package} from these sources:\n{source_list()}")


def newest_first(one: str, other: str) -> int:
    return 1 if subprocess.run(["dpkg", "--compare-versions", one, "gt", other], check=False).returncode else -1


def download(package: str) -> Path:
    return step("fetching", package, None, lambda out: fetch(package, out), DOWNLOADS)


@functools.cache
def source(library: Library) -> Path:
    """Returns the unpacked and prepared source, with the system's patches."""

    def unpack(out: Path) -> None:
        for name in library.tools.split():
            if not shutil.which(name):
                sys.exit(f"{name} is missing: {SETUP}")
        # apt has checked the files against the signed list.
        run("dpkg-source", "-q", "--no-check", "--no-copy", "--extract", description, out / "source")
        # This folder has the files as they were before the patches.
        shutil.rmtree(out / "source/.pc", ignore_errors=True)
        run("bash", "-ec", library.prepare, cwd=out / "source")

    [description] = download(library.package).glob("*.dsc")
    return step("unpacking", library.package, (description.name, library.prepare), unpack) / "source"


def needed_by(modules: set[str]) -> list[Library]:
    return [library for library in LIBRARIES if modules & set(library.modules)]


def header_flags(modules: set[str]) -> list[str]:
    """Returns the flags with which these folders of Clib find their libraries' headers."""
    return [f"-isystem{source(one) / folder}" for one in needed_by(modules) for folder in one.includes.split()]


def compile_files(files: list[str], flags: list[str], folder: Path, out: Path) -> None:
    def compile_file(file: str) -> None:
        run(tool("bin/clang"), *flags, "-c", file, "-o", out / f"{Path(file).stem}.o", cwd=folder)

    with ThreadPoolExecutor(len(os.sched_getaffinity(0))) as pool:
        list(pool.map(compile_file, files))


def library_objects(library: Library) -> list[Path]:
    for missing in download(library.package).glob("*.missing"):
        print(
            f"warning: the module lacks the fixes of {library.package} {missing.stem}, whose download failed",
            file=sys.stderr,
        )
    folder = source(library)
    flags = [*COMPILER, "-w", *library.flags.split(), *(f"-I{name}" for name in library.includes.split())]

    def make(out: Path) -> None:
        files = [str(path.relative_to(folder)) for pattern in library.files.split() for path in folder.glob(pattern)]
        compile_files(files, flags, folder, out)

    return sorted(step("compiling", library.package, (folder, library.files, flags), make).glob("*.o"))


def module_objects(name: str) -> list[Path]:
    """Compiles the C files in a folder of Clib."""
    files = read([*ROOT.glob(f"Clib/{name}/*.[ch]"), *ROOT.glob("Clib/CModuleHost/*.h")])
    units = [file for file in files if file.endswith(".c")]
    flags = [*COMPILER, "-O2", "-Wall", "-Wextra", "-Wno-unused-parameter", "-Werror", *header_flags({name})]

    def make(out: Path) -> None:
        write(files, out)
        compile_files(units, flags, out, out)

    return sorted(step("compiling", name, (files, flags), make).glob("*.o")) if units else []
