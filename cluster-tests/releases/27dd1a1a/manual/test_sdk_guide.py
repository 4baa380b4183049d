"""Runs the programs of docs/sdk.md without building the packages."""

import sys
from pathlib import Path

import pytest
from test_packages import run_guide, tables  # noqa: F401

from harness import ROOT


@pytest.mark.parametrize(
    ("program", "language", "suffix"), [(sys.executable, "python", "py"), ("node", "js", "js")]
)
def test_the_worker_answers(tmp_path: Path, program: str, language: str, suffix: str) -> None:
    (tmp_path / "duetdb").symlink_to(ROOT / "sdk/python/src/duetdb")
    (tmp_path / "node_modules").symlink_to(ROOT / "node_modules")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    run_guide(program, language, suffix, tmp_path)
