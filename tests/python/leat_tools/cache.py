"""Installs third-party dependencies into a cache directory outside the repository."""

import os
import shutil
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path


class Unavailable(Exception):
    """The machine lacks a required tool. The message names it."""


def user_cache(variable: str, name: str) -> Path:
    """The directory in an environment variable, or else `name` in the user's cache directory."""
    path = Path(os.environ.get(variable) or Path(os.environ.get("XDG_CACHE_HOME") or Path.home() / ".cache") / name).absolute()
    path.mkdir(parents=True, exist_ok=True)
    return path


def compat_cache() -> Path:
    return user_cache("LEAT_COMPAT_CACHE", "leat-compat")


def tools_cache() -> Path:
    return user_cache("LEAT_TOOLS_CACHE", "leat-tools")


def require(**packages: str) -> None:
    """Checks that programs are on PATH. Each keyword is a program, its value the Debian package."""
    for program, package in packages.items():
        if not shutil.which(program):
            raise Unavailable(f"needs {program} on PATH (Debian: {package})")


def run_quietly(*command: object, cwd: Path | None = None, env: dict[str, object] | None = None) -> None:
    """Runs an installation step, and prints the end of its output only if it fails."""
    argv = [str(word) for word in command]
    environment = os.environ | {name: str(value) for name, value in (env or {}).items()}
    result = subprocess.run(argv, cwd=cwd, env=environment, stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
    if result.returncode != 0:
        output = result.stdout.decode(errors="replace")
        print(*output.splitlines()[-30:], sep="\n", file=sys.stderr)
        raise subprocess.CalledProcessError(result.returncode, argv, output)


def checksum(content: bytes) -> str:
    return subprocess.run(["cksum"], input=content, capture_output=True, check=True).stdout.decode()


@contextmanager
def stamped(artifact: Path, *inputs: Path | str) -> Iterator[bool]:
    """Yields whether `artifact` must be rebuilt because its input files or strings have changed.
    Records the inputs in `ARTIFACT.stamp` if the block succeeds."""
    stamp = artifact.with_name(f"{artifact.name}.stamp")
    expected = checksum(b"".join(item.read_bytes() if isinstance(item, Path) else item.encode() for item in inputs))
    is_stale = not stamp.exists() or stamp.read_text() != expected
    if is_stale:
        stamp.unlink(missing_ok=True)
    yield is_stale
    if is_stale:
        stamp.write_text(expected)


def virtualenv(name: str, requirements: Path) -> Path:
    """Returns the interpreter of a virtual environment with these requirements."""
    directory = compat_cache() / name
    with stamped(directory, requirements) as is_stale:
        if is_stale:
            shutil.rmtree(directory, ignore_errors=True)
            if subprocess.run([sys.executable, "-m", "venv", directory]).returncode != 0:
                raise Unavailable("needs Python's venv module (Debian: python3-venv)")
            run_quietly(directory / "bin/pip", "install", "--quiet", "--disable-pip-version-check", "-r", requirements)
    return directory / "bin/python"
