"""Counts the words of documents. It uses Flotilla's HTTP API and only the standard library."""

import http.client
import json
import os
import signal
import threading
import time
import urllib.error
import urllib.request

URLS = os.environ.get("FLOTILLA_URLS", "http://localhost:4000").split(",")
API_KEY = os.environ.get("FLOTILLA_API_KEY")
GROUPS = "/v1/streams/default/groups"
GROUP = "word-count"
ACK_TIMEOUT_MS = int(os.environ.get("ACK_TIMEOUT_MS", "30000"))
# A response that is cut off, or a proxy's page, is not valid JSON and raises ValueError.
NETWORK_ERRORS = (OSError, http.client.HTTPException, ValueError)

stopping = threading.Event()


class Refused(Exception):
    """A node has rejected the request, and repeating it would not help."""

    def __init__(self, problem):
        super().__init__(f"{problem['detail']} ({problem['code']})")
        self.code = problem["code"]


def refusal_in(error):
    """Returns None for a failure that can pass, and for an error page that comes from a proxy instead of a node."""
    if error.code >= 500 or error.code in (408, 429, 499):
        return None
    try:
        return Refused(json.load(error))
    except (*NETWORK_ERRORS, KeyError, TypeError):
        return None


def post(path, body, gives_up=lambda: False):
    """Repeats a request on the next node until one answers. Returns None if it gives up first."""
    headers = {"Content-Type": "application/json"}
    if API_KEY:
        headers["Authorization"] = f"Bearer {API_KEY}"
    reported = set()
    while not gives_up():
        url = URLS[0]
        request = urllib.request.Request(url + path, json.dumps(body, allow_nan=False).encode(), headers)
        try:
            with urllib.request.urlopen(request, timeout=5) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            refusal = refusal_in(error)
            if refusal:
                raise refusal from None
            failure = f"{url} failed: {error}"
        except NETWORK_ERRORS as error:
            failure = f"{url} failed: {error}"
        if failure not in reported:
            reported.add(failure)
            print(failure, flush=True)
        if URLS[0] == url:
            URLS.append(URLS.pop(0))
        time.sleep(0.2)
    return None


def answer(body, gives_up):
    """Returns whether the answer was stored. A lease ends after a timeout, a cancellation or a leader change."""
    try:
        return post(f"{GROUPS}/{GROUP}/ack", body, gives_up) is not None
    except Refused as error:
        if error.code != "DELIVERY_EXPIRED":
            raise
        return False


def keep_lease(delivery_id, done, lost):
    while not done.wait(ACK_TIMEOUT_MS / 3000):
        try:
            if not answer({"extend": [delivery_id]}, done.is_set):
                lost.set()
                return
        except Refused as error:
            print(f"could not extend the lease: {error}", flush=True)


def count_words(event, lost):
    """Replace this with your own work, and stop early if `lost` is set."""
    document = json.loads(event["data"])
    lost.wait(document.get("seconds", 0))
    return {"words": len(document["text"].split())}


def process(event, delivery_id, lost):
    """Runs a job and stores its result. Raises if the job fails, or if the node refuses the result."""
    result = {"namespace": event["namespace"] + "/counted", "data": count_words(event, lost)}
    # With the key, a repeated request returns the first one's receipt.
    body = {"acknowledge": [delivery_id], "events": [result], "idempotencyKey": f"{event['id']}/{delivery_id}"}
    return not lost.is_set() and answer(body, after_ack_timeout())


def fail(delivery_id, error):
    """The reason becomes the job's lastError. Without this answer, the job is retried when its lease ends."""
    try:
        return answer({"retry": [{"deliveryId": delivery_id, "error": repr(error)[:1000]}]}, after_ack_timeout())
    except Refused as refusal:
        print(f"could not report the failure: {refusal}", flush=True)
        return False


def after_ack_timeout():
    deadline = time.monotonic() + ACK_TIMEOUT_MS / 1000
    return lambda: time.monotonic() > deadline


def handle(delivery):
    event, delivery_id = delivery["event"], delivery["deliveryId"]
    done, lost = threading.Event(), threading.Event()
    threading.Thread(target=keep_lease, args=(delivery_id, done, lost), daemon=True).start()
    print("started", event["namespace"], flush=True)
    try:
        stored = process(event, delivery_id, lost)
    except Exception as error:
        print(f"failed {event['namespace']}: {error!r}", flush=True)
        stored = not lost.is_set() and fail(delivery_id, error)
    done.set()
    print("answered" if stored else "abandoned", event["namespace"], flush=True)


def main():
    for number in (signal.SIGINT, signal.SIGTERM):
        signal.signal(number, lambda *_: stopping.set())
    settings = {"filter": {"globs": ["/documents/*"]}, "ackTimeoutMs": ACK_TIMEOUT_MS}
    post(GROUPS, {"name": GROUP, "settings": settings}, stopping.is_set)
    while not stopping.is_set():
        pulled = post(f"{GROUPS}/{GROUP}/pull", {"limit": 1, "waitMs": 1000}, stopping.is_set)
        for delivery in pulled["deliveries"] if pulled else []:
            handle(delivery)


if __name__ == "__main__":
    main()
