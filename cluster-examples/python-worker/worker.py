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

stopping = threading.Event()


class Refused(Exception):
    """The request had no effect, and repeating it would not help."""

    def __init__(self, problem):
        super().__init__(problem["detail"])
        self.code = problem["code"]


def post(path, body, gives_up=lambda: False):
    """Repeats a request on the next node until one answers. Returns None if it gives up first."""
    headers = {"Content-Type": "application/json"}
    if API_KEY:
        headers["Authorization"] = f"Bearer {API_KEY}"
    reported = set()
    while not gives_up():
        url = URLS[0]
        request = urllib.request.Request(url + path, json.dumps(body).encode(), headers)
        try:
            with urllib.request.urlopen(request, timeout=5) as response:
                return json.load(response)
        except urllib.error.HTTPError as error:
            if error.code < 500 and error.code != 429:
                raise Refused(json.load(error)) from None
            failure = f"{url} failed: {error}"
        except (OSError, http.client.HTTPException) as error:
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
        if not answer({"extend": [delivery_id]}, done.is_set):
            lost.set()
            return


def count_words(event, lost):
    """Replace this with your own work, and stop early if `lost` is set."""
    document = json.loads(event["data"])
    lost.wait(document.get("seconds", 0))
    return {"words": len(document["text"].split())}


def handle(delivery):
    event, delivery_id = delivery["event"], delivery["deliveryId"]
    done, lost = threading.Event(), threading.Event()
    threading.Thread(target=keep_lease, args=(delivery_id, done, lost), daemon=True).start()
    print("started", event["namespace"], flush=True)
    try:
        result = {"namespace": event["namespace"] + "/counted", "data": count_words(event, lost)}
        # With the key, a repeated request returns the first one's receipt.
        body = {"acknowledge": [delivery_id], "events": [result], "idempotencyKey": f"{event['id']}/{delivery_id}"}
    except Exception as error:
        print(f"failed {event['namespace']}: {error!r}", flush=True)
        body = {"retry": [{"deliveryId": delivery_id, "error": repr(error)}]}
    done.set()
    deadline = time.monotonic() + ACK_TIMEOUT_MS / 1000
    stored = not lost.is_set() and answer(body, lambda: time.monotonic() > deadline)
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
