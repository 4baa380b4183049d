from contextlib import closing

import httpx

from harness import ASK, URLS, WAIT, until

MARK = 'duet_http_request_duration_seconds_count{operation="auth_status"'


def keys_read(http, url):
    def metrics():
        lines = http.get(f"{url}/metrics").text.splitlines()
        return [
            sum(float(line.split()[-1]) for line in lines if line.startswith(name))
            for name in [MARK, "duet_sql_keys_read_total"]
        ]

    # The metrics are cached, so wait for some that have counted a later request.
    marks, _ = metrics()
    http.get(f"{url}/v1/api/auth/status")
    return until(lambda: (now := metrics())[0] > marks and now)[1]


def test_reads_do_not_grow_with_the_data(root, ns):
    def answer(job):
        job.stream(["a"], "tokens")
        if job.attempt == 1:
            # The worker looks up the options of its group.
            raise ValueError

    def use(http):
        root.sql(ASK, ["question"])
        before = sum(keys_read(http, url) for url in URLS)
        worker = root.worker("questions", "agent", answer, concurrency=1)
        worker.run_until_idle()
        for query in [{"last": 5}, {"last": 5, "where": {"chat_id": "long"}}]:
            with closing(root.live("messages", **query)) as live:
                assert len(next(live)) == 5
        return sum(keys_read(http, url) for url in URLS) - before

    def grow(groups):
        rows = "INSERT INTO messages (chat_id, author, body) SELECT 'long', 'agent', ''"
        root.sql(f"{rows} FROM generate_series(1, {len(groups) * 10})")
        create = f"CREATE CONSUMER GROUP 'a{{}}' ON {ns}.questions"
        root.sql(";".join(map(create.format, groups)))

    # A failed question does not return during the test.
    root.sql(f"ALTER CONSUMER GROUP 'agent' ON {ns}.questions WITH (max_deliveries = 1)")
    with httpx.Client(timeout=WAIT) as http:
        grow(range(5))
        use(http)
        small = use(http)
        grow(range(5, 50))
        large = use(http)
    assert 0 < large <= small + 10
