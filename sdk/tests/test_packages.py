"""Installs the packages outside the checkout, and runs the programs of docs/sdk.md with them."""

import os
import re
import shutil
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
        root.sql((ROOT / "examples/chat/statements.sql").read_text())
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


def install_typescript(directory, *others):
    # The package is built already, and other tests are importing its files.
    pack = ["npm", "pack", "--ignore-scripts", "-w", "duetdb", "--pack-destination", directory]
    check_output(pack, cwd=ROOT)
    [tarball] = directory.glob("duetdb-*.tgz")
    (directory / "package.json").write_text('{"type": "module"}')
    check_output(["npm", "install", "--no-audit", "--no-fund", *others, tarball], cwd=directory)


@pytest.mark.parametrize(("version", "works"), [("6", False), ("7.0.69", False), ("7.0.70", True)])
def test_typescript_beside_a_version_of_ai(tmp_path, version, works):
    install_typescript(tmp_path, f"ai@{version}")
    (tmp_path / "chat.js").write_text("""import { Client } from "duetdb";
        import { DuetChatTransport } from "duetdb/ai";
        const tables = { messages: "chat.messages", tokens: "chat.tokens" };
        await new DuetChatTransport(new Client(), tables).history("none")
          .then(() => console.log("works"), (error) => console.log(error.message));""")
    bundle = [ROOT / "node_modules/.bin/esbuild", "--bundle", "--minify", "--format=esm"]
    check_output([*bundle, "--outfile=bundle.js", "chat.js"], cwd=tmp_path)
    for program in ["chat.js", "bundle.js"]:
        printed = check_output(["node", program], cwd=tmp_path, text=True, timeout=WAIT)
        assert ("works" if works else "needs version 7.0.70") in printed


def test_typescript_from_a_tarball(tmp_path):
    install_typescript(tmp_path)
    run_guide("node", "js", "js", tmp_path)
    (tmp_path / "typed.ts").write_text("""import { Client } from "duetdb";
        const { rows } = await new Client().sql<{ n: bigint }>("SELECT 1::bigint AS n");
        // @ts-expect-error: the types of the package were found
        const text: string = rows[0].n;""")
    tsc = [ROOT / "node_modules/.bin/tsc", "--strict", "--noEmit", "--module", "nodenext"]
    check_output([*tsc, "typed.ts"], cwd=tmp_path)


def test_the_fixtures_find_the_server_of_the_packages(tmp_path):
    dist, project = tmp_path / "dist", tmp_path / "project"
    pack = ["cargo", "xtask", "dist", "--binary", os.environ["DUET_BIN"], "--out", dist]
    check_output(pack, cwd=ROOT)
    project.mkdir()
    for block in blocks((ROOT / "docs/testing-workers.md").read_text(), r"\w+"):
        # The first line is a comment with the name of the file.
        (project / block.split()[1]).write_text(block)
    (project / "package.json").write_text('{"type": "module"}')
    check_output([sys.executable, "-m", "venv", "venv"], cwd=project)
    check_output(["venv/bin/pip", "install", "pytest", *dist.glob("*.whl")], cwd=project)
    check_output(["npm", "install", "--no-audit", "--no-fund", *dist.glob("*.tgz")], cwd=project)
    shutil.rmtree(dist)

    # Only the packages can provide the server.
    options = {"cwd": project, "env": {"PATH": str(tmp_path)}, "text": True, "timeout": WAIT}
    assert "1 passed" in check_output(["venv/bin/pytest"], **options)
    node = [shutil.which("node"), "--test", "--test-reporter=tap", "billing.test.js"]
    assert "# pass 1" in check_output(node, **options)
    shutil.rmtree(project)


def test_the_readme_shows_the_worker_of_the_guide():
    assert blocks((ROOT / "README.md").read_text(), "python") == blocks(GUIDE, "python")[:1]
