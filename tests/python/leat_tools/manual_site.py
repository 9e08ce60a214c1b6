"""Builds the manual as a searchable site with mdBook, and checks every link of the result.

docs/README.md is the table of contents: its headings are the parts, and its links the chapters."""

import argparse
import os
import re
import shutil
import subprocess
import sys
import tempfile
from html.parser import HTMLParser
from pathlib import Path
from urllib.parse import unquote, urlsplit

from .cache import Unavailable
from .workspace import ROOT

INDEX = ROOT / "docs/README.md"
LINK = re.compile(r"\[([^\]]*)\]\(([^)\s#:]+)(#[^)\s]*)?\)")
# The preprocessors would rename each README.md without its links, and expand `{{#...}}`.
CONFIGURATION = """
[book]
title = "Leat"

[build]
create-missing = false
use-default-preprocessors = false

[output.html]
smart-punctuation = false
no-section-label = true
print.enable = false
playground.runnable = false
"""


def links(page: Path, text: str) -> list[Path]:
    prose = "".join(text.split("```")[::2])
    return [Path(os.path.normpath(page.parent / match[2])) for match in LINK.finditer(prose)]


def chapter(page: Path, depth: int) -> str:
    title = page.read_text().partition("\n")[0].lstrip("# ").replace("`", "")
    return f"{'  ' * depth}- [{title}]({page.relative_to(ROOT)})"


def contents() -> tuple[list[Path], str]:
    """The pages, and SUMMARY.md. Below a README.md come the pages of its directory that the index does not list."""
    parts = [(text.partition("\n")[0], links(INDEX, text)) for text in INDEX.read_text().split("\n## ")[1:]]
    listed = {page for _, pages in parts for page in pages}
    pages, lines = [INDEX], [chapter(INDEX, 0).removeprefix("- ")]

    def add(page: Path, depth: int) -> None:
        if page.suffix != ".md" or page in pages:
            return
        pages.append(page)
        lines.append(chapter(page, depth))
        if page.name == "README.md" and page.is_relative_to(INDEX.parent):
            for child in links(page, page.read_text()):
                if child.is_relative_to(page.parent) and child not in listed:
                    add(child, depth + 1)

    for title, chapters in parts:
        lines.append(f"\n# {title}\n")
        for page in chapters:
            add(page, 0)
    if missing := sorted(set(INDEX.parent.rglob("*.md")) - set(pages)):
        sys.exit(f"docs/README.md does not list {', '.join(str(page.relative_to(ROOT)) for page in missing)}")
    return pages, "\n".join(lines) + "\n"


def stage(source: Path) -> None:
    """Copies the pages and the files that they link to. A link to a directory, or to a page that is not in the site, becomes text."""
    pages, summary = contents()
    for page in pages:
        def keep(match: re.Match[str], page: Path = page) -> str:
            target = Path(os.path.normpath(page.parent / match[2]))
            if target.is_dir() or (target.is_file() and target.suffix == ".md" and target not in pages):
                return match[1]
            if target.is_file() and target.suffix != ".md":
                (source / target.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
                shutil.copy(target, source / target.relative_to(ROOT))
            return match[0]

        blocks = page.read_text().split("```")
        blocks[::2] = [LINK.sub(keep, prose) for prose in blocks[::2]]
        (copy := source / page.relative_to(ROOT)).parent.mkdir(parents=True, exist_ok=True)
        copy.write_text("```".join(blocks))
    (source / "SUMMARY.md").write_text(summary)


class Page(HTMLParser):
    def __init__(self, path: Path) -> None:
        super().__init__()
        self.ids: set[str] = set()
        self.links: list[str] = []
        self.feed(path.read_text())

    def handle_starttag(self, tag: str, attrs: list[tuple[str, str | None]]) -> None:
        self.ids.update(value for name, value in attrs if name == "id" and value)
        self.links += [value for name, value in attrs if name in ("href", "src") and value and tag != "base"]


def broken_links(site: Path) -> list[str]:
    pages, broken = {path: Page(path) for path in site.rglob("*.html")}, []
    for path, page in pages.items():
        for link in (urlsplit(link) for link in page.links):
            target = Path(os.path.normpath(path.parent / unquote(link.path))) if link.path else path
            if not link.scheme and (not target.exists() or (link.fragment and target in pages and unquote(link.fragment) not in pages[target].ids)):
                broken.append(f"{path.relative_to(site)}: {link.geturl()}")
    return broken


def main() -> int:
    parser = argparse.ArgumentParser(prog="leat_tools site", description=__doc__)
    parser.add_argument("--output", type=Path, default=ROOT / "target/site", help="a directory, whose contents mdBook replaces")
    output = parser.parse_args().output.resolve()
    if not shutil.which("mdbook"):
        raise Unavailable("mdbook is missing: install it with `cargo install --locked mdbook`")
    if output.is_dir() and any(output.iterdir()) and not any(output.glob("searchindex*")):
        sys.exit(f"{output} has other files, which mdBook would delete: choose an empty directory")
    with tempfile.TemporaryDirectory() as directory:
        stage(Path(directory) / "src")
        (Path(directory) / "book.toml").write_text(CONFIGURATION)
        subprocess.run(["mdbook", "build", directory, "--dest-dir", output], check=True)
    # mdBook copies the first chapter here, without adjusting its links.
    (output / "index.html").write_text('<!doctype html><meta http-equiv="refresh" content="0; url=docs/README.html"><title>Leat</title>\n')
    broken = broken_links(output)
    print(*broken, f"{len(broken)} broken links in {output / 'index.html'}", sep="\n")
    return 1 if broken or not any(output.glob("searchindex*")) else 0
