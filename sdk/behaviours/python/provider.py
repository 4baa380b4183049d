"""Starts and controls the local provider of a model, which the tests in TypeScript also use."""

import os
from contextlib import contextmanager
from subprocess import PIPE, Popen

import httpx

from harness import ROOT, WAIT

# pydantic-ai would otherwise ask its makers' server for updates.
os.environ["PYDANTIC_AI_NO_VERSION_CHECK"] = "1"


class Provider:
    def __init__(self, url, client):
        self.url, self._client = url, client

    def __call__(self, route, question, **fields):
        """Sends `fault`, `reached`, `release` or `requests`."""
        body = {"question": question, **fields}
        return self._client.post(f"{self.url}/{route}", json=body).json()

    def turns(self, question):
        """Returns the turn of each request, none of which may have had an invalid history."""
        requests = self("requests", question)
        assert [each["refused"] for each in requests if each["refused"]] == []
        return [each["turn"] for each in requests]


@contextmanager
def started_provider():
    command = ["node", ROOT / "sdk/behaviours/typescript/provider.js"]
    with (
        Popen(command, stdin=PIPE, stdout=PIPE, text=True) as process,
        httpx.Client(timeout=WAIT, trust_env=False) as client,
    ):
        yield Provider(process.stdout.readline().strip(), client)
