from duetdb._transcript import Stream, Transcript
from duetdb._writes import Writes


def test_a_new_attempt_waits_for_a_stream_that_is_running():
    transcript = Transcript("lease")
    slow, broken, good, last = (Stream(Writes()) for _ in range(4))
    transcript.add(slow)
    transcript.add(broken)
    broken.has_failed = True
    assert transcript.add(good).attempt == "lease"
    slow.text, good.text = "slow ", "good"
    start = transcript.add(last)
    assert (start.attempt, start.repeated) == ("lease.000001", "slow good")
