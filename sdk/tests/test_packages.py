"""Installs the packages outside the checkout, and runs the programs of docs/sdk.md with them."""

import os
import re
import sys
from subprocess import Popen, check_output

import pytest

from duetdb import Client
from harness import ROOT, WAIT

GUIDE = (ROOT / "docs/sdk.md").read_text()


def blocks(text, language):
    return re.findall(rf"```{language}\n(.*?)```", text, re.DOTALL)


@pytest.fixture(scope="module", autouse=True)
def tables():
    with Client() as root:
        root.sql((ROOT / "examples/chat/schema.sql").read_text())
        root.sql(blocks(GUIDE, "sql")[0])


def run_guide(program, language, suffix, directory):
    """Runs the guide's worker and its user's program, which prints the answer as it grows."""
    worker, ask = (directory / f"{name}.{suffix}" for name in ["worker", "ask"])
    worker.write_text(blocks(GUIDE, language)[0])
    ask.write_text(blocks(GUIDE, language)[1])
    environment = {name: os.environ[name] for name in ["PATH", "DUET_URL"]}
    options = {"cwd": directory, "env": environment}
    with Popen([program, worker], **options) as working:
        try:
            printed = check_output([program, ask], text=True, timeout=WAIT, **options)
        finally:
            working.terminate()
    assert (printed.strip(), working.returncode) == ("You asked: Is anybody there?", 0)


def install_python(directory, source):
    check_output([sys.executable, "-m", "venv", directory / "venv"])
    check_output([directory / "venv/bin/pip", "install", source], cwd=directory)
    run_guide(directory / "venv/bin/python", "python", "py", directory)


def test_python_from_a_wheel(tmp_path):
    build = [sys.executable, "-m", "build", "--no-isolation", "--outdir", tmp_path]
    check_output([*build, ROOT / "sdk/python"])
    [wheel] = tmp_path.glob("duetdb-*.whl")
    install_python(tmp_path, wheel)


def test_python_from_a_git_url(tmp_path):
    install_python(tmp_path, f"git+file://{ROOT.resolve()}#subdirectory=sdk/python")


def test_typescript_from_a_tarball(tmp_path):
    # The package is built already, and other tests are importing its files.
    pack = ["npm", "pack", "--ignore-scripts", "-w", "duetdb", "--pack-destination", tmp_path]
    check_output(pack, cwd=ROOT)
    [tarball] = tmp_path.glob("duetdb-*.tgz")
    (tmp_path / "package.json").write_text('{"type": "module"}')
    check_output(["npm", "install", "--no-audit", "--no-fund", tarball], cwd=tmp_path)
    run_guide("node", "js", "js", tmp_path)
    (tmp_path / "typed.ts").write_text("""import { Client } from "duetdb";
        const { rows } = await new Client().sql<{ n: bigint }>("SELECT 1::bigint AS n");
        // @ts-expect-error: the types of the package were found
        const text: string = rows[0].n;""")
    tsc = [ROOT / "node_modules/.bin/tsc", "--strict", "--noEmit", "--module", "nodenext"]
    check_output([*tsc, "typed.ts"], cwd=tmp_path)


def test_the_readme_shows_the_worker_of_the_guide():
    assert blocks((ROOT / "README.md").read_text(), "python") == blocks(GUIDE, "python")[:1]
