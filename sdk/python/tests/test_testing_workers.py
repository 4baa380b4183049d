"""Runs the files of docs/testing-workers.md as they stand, in a project of their own."""

import os
import re
import sys
from subprocess import PIPE, STDOUT, run

import pytest

from harness import ROOT, WAIT

PAGE = (ROOT / "docs/testing-workers.md").read_text()


@pytest.mark.parametrize(
    ("command", "passed"),
    [
        ([sys.executable, "-m", "pytest", "-W", "error"], "1 passed"),
        (["node", "--test", "--test-reporter=tap", "billing.test.js"], "# pass 1"),
    ],
    ids=["python", "javascript"],
)
def test_the_fixture_starts_a_node_and_removes_it(tmp_path, command, passed):
    for block in re.findall(r"```\w+\n(.*?)```", PAGE, re.DOTALL):
        # The first line is a comment with the name of the file.
        (tmp_path / block.split()[1]).write_text(block)
    (tmp_path / "package.json").write_text('{"type": "module"}')
    (tmp_path / "node_modules").symlink_to(ROOT / "node_modules")
    (tmp_path / "duet").symlink_to(os.path.abspath(os.environ["DUET_BIN"]))
    (tmp_path / "tmp").mkdir()
    env = {
        "PATH": f"{tmp_path}{os.pathsep}{os.environ['PATH']}",
        "PYTHONPATH": str(ROOT / "sdk/python/src"),
        "TMPDIR": str(tmp_path / "tmp"),
        # The developer's own settings must not affect the fixture.
        "DUET_CONFIG": "missing.toml",
        "DUET_TOKEN": "of another cluster",
    }
    ran = run(command, cwd=tmp_path, env=env, stdout=PIPE, stderr=STDOUT, text=True, timeout=WAIT)
    assert ran.returncode == 0, ran.stdout
    assert passed in ran.stdout
    assert list((tmp_path / "tmp").iterdir()) == []
