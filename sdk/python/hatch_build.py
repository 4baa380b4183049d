"""Adds the manual to the package. A link to a file that stays in the repository becomes its text.

sdk/typescript/pack-guides.js does the same for npm, where Python may be missing.
"""

import posixpath
import re
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any

from hatchling.builders.hooks.plugin.interface import BuildHookInterface

# Matches the pages for the contributors of Duet.
INTERNAL = re.compile(r"adr/|testing[/.]")
# Matches code, which stays as it is, or a link with its text and its path.
CODE_OR_LINK = re.compile(
    r"(?s)```.*?```|`[^`]*`|!?\[((?:[^\[\]`]|`[^`]*`)*)\]\(([^)#\s]*)[^)\s]*\)"
)


def packed(source: str, page: str, pages: set[str]) -> str:
    def replace(match: re.Match[str]) -> str:
        text, path = match.groups("")
        target = posixpath.normpath(posixpath.join(posixpath.dirname(page), path))
        return match[0] if not path or "://" in path or target in pages else text

    return CODE_OR_LINK.sub(replace, source)


class Guides(BuildHookInterface[Any]):
    def initialize(self, version: str, build_data: dict[str, Any]) -> None:
        self.scratch = TemporaryDirectory()
        manual, package = Path(self.root, "../../docs"), "duetdb/docs"
        # A source distribution already has the pages, and no repository around it.
        if version == "editable" or Path(self.root, "PKG-INFO").exists():
            return
        paths = (path.relative_to(manual).as_posix() for path in manual.rglob("*.md"))
        pages = {path for path in paths if not INTERNAL.match(path)}
        for page in pages:
            file = Path(self.scratch.name, page)
            file.parent.mkdir(parents=True, exist_ok=True)
            file.write_text(packed((manual / page).read_text("utf-8"), page, pages), "utf-8")
        is_wheel = self.target_name == "wheel"
        build_data["force_include"][self.scratch.name] = package if is_wheel else f"src/{package}"

    def finalize(self, version: str, build_data: dict[str, Any], artifact_path: str) -> None:
        self.scratch.cleanup()
