"""The packages of both SDKs contain the manual."""

import re
import subprocess
from pathlib import Path
from zipfile import ZipFile

from hatchling.builders.wheel import WheelBuilder

SDK = Path(__file__).resolve().parents[2]


def pages_in(directory: Path) -> dict[str, str]:
    files = (path for path in directory.rglob("*") if path.is_file())
    return {str(path.relative_to(directory)): path.read_text() for path in files}


def test_both_packages_have_the_guides_of_agents_md_without_broken_links(tmp_path: Path) -> None:
    [wheel] = WheelBuilder(str(SDK / "python")).build(directory=str(tmp_path))
    with ZipFile(wheel) as archive:
        archive.extractall(tmp_path)
    subprocess.check_call(["node", SDK / "typescript/pack-guides.js", tmp_path / "npm"])
    docs = tmp_path / "duetdb/docs"
    pages = pages_in(docs)
    assert pages == pages_in(tmp_path / "npm")

    agents = (SDK.parent / "examples/chat/project/AGENTS.md").read_text()
    named = {*re.findall(r"duetdb/docs/([\w/-]+\.md)", agents), "chat-agent.md", "pydantic-ai.md"}
    assert "sdk.md" in named
    assert named <= pages.keys()
    assert "[SDKs](sdk.md)" in pages["README.md"]
    for page, text in pages.items():
        prose, code = text.split("```")[::2], text.split("```")[1::2]
        assert code == (SDK.parent / "docs" / page).read_text().split("```")[1::2]
        for path in re.findall(r"\]\(([^)#]+)", "".join(prose)):
            assert "://" in path or ((docs / page).parent / path).is_file(), f"{page}: {path}"
