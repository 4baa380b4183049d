"""Writes data.tar.gz with the server of 5024a059: python3 make.py PATH_OF_DUET"""

import json
import os
import socket
import subprocess
import sys
import tempfile
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

DUET = sys.argv[1]
PASSWORD = "correct horse battery"
CREATE = "CREATE CONSUMER GROUP 'raced' ON app.work WITH (max_deliveries = 3)"
RACE = ["DROP CONSUMER GROUP 'raced' ON app.work", "ALTER CONSUMER GROUP 'raced' ON app.work PAUSE"]


def address():
    with socket.create_server(("127.0.0.1", 0)) as free:
        return f"127.0.0.1:{free.getsockname()[1]}"


HTTP, RPC, PG = address(), address(), address()
ENV = os.environ | {"DUET_ROOT_PASSWORD": PASSWORD, "DUET_PG": PG, "DUET_URL": f"http://{HTTP}"}
ENV |= {"DUET_USER": "root", "DUET_PASSWORD": PASSWORD}


def post(path, body, token=""):
    """Returns the response, or None after an error."""
    headers = {"Content-Type": "application/json", "Authorization": f"Bearer {token}"}
    url = f"http://{HTTP}/v1/api/{path}"
    try:
        request = urllib.request.Request(url, json.dumps(body).encode(), headers)
        return json.load(urllib.request.urlopen(request))
    except OSError:
        return None


def write(node, kept):
    while not (login := post("auth/login", {"user": "root", "password": PASSWORD})):
        assert node.poll() is None
        time.sleep(0.1)

    def sql(text):
        return post("sql", {"sql": text}, login["access_token"])

    assert sql("""CREATE NAMESPACE app; CREATE TABLE app.jobs (id INT PRIMARY KEY);
        CREATE TOPIC app.work; ALTER TOPIC app.work ADD SOURCE app.jobs ON INSERT;
        CREATE CONSUMER GROUP 'intact' ON app.work WITH (max_deliveries = 3);
        INSERT INTO app.jobs VALUES (1)""")
    # Either serial order leaves no group, so CREATE fails only after the fault.
    with ThreadPoolExecutor() as threads:
        while sql(CREATE):
            answers = list(threads.map(sql, RACE))
    assert all(answers)
    subprocess.run([DUET, "backup", "--to", f"file://{kept}/backup"], env=ENV, check=True)
    assert not sql("INSERT INTO app.jobs VALUES (2)")
    assert node.wait(60) == 1


with tempfile.TemporaryDirectory() as kept:
    serve = [DUET, "serve", "--bootstrap", "--data-dir", f"{kept}/crashed"]
    node = subprocess.Popen([*serve, "--http", HTTP, "--rpc", RPC], env=ENV)
    try:
        write(node, kept)
    finally:
        node.kill()
    Path(kept, "written-at").write_text(str(int(time.time())))
    archive = Path(__file__).with_name("data.tar.gz")
    subprocess.run(["tar", "-czf", archive, "--exclude=LOG*", "-C", kept, "."], check=True)
