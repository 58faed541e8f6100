#!/usr/bin/env python3
# A Kelpie worker to copy and adapt, which needs only the HTTP API and Python's standard library. It asks a node
# for a job, sends heartbeats while handle() runs so that it keeps the job, and reports the outcome. It runs one
# job at a time, and finishes that job after SIGTERM. See docs/reference/workers.md.
#   KELPIE_API=https://a:9746,https://b:9746 KELPIE_TOKEN=klp_... python3 worker.py
import http.client, json, os, signal, socket, sys, threading, time, traceback, urllib.error, urllib.request

NODES = os.environ.get("KELPIE_API", "http://127.0.0.1:9746").split(",")
TOKEN = os.environ.get("KELPIE_TOKEN")
HEADERS = {"Content-Type": "application/json", **({"Authorization": f"Bearer {TOKEN}"} if TOKEN else {})}
NAME = f"{socket.gethostname()[:80]}:{os.getpid()}:{int.from_bytes(os.urandom(3), 'big')}"
POLL = {"queues": ["texts"], "kinds": ["words.count"], "max": 1, "wait": "5s", "lease": "30s", "worker": NAME}

def handle(job, progress):  # Your code. It returns the result, or raises to fail the attempt.
    pages, words = job["payload"]["pages"], 0
    for i, page in enumerate(pages):
        progress(100 * i / len(pages), f"page {i + 1}")  # raises if the job is cancelled or lost
        time.sleep(0.1)
        words += len(page.split())
    return {"words": words}

def call(path, body, give_up=lambda: False):  # Any node can answer, and each call is safe to repeat.
    while not give_up():
        leaving = {"Kelpie-Leaving": "true"} if stopping.is_set() else {}  # so that no job waits for this worker
        request = urllib.request.Request(NODES[0] + path, json.dumps(body).encode(), {**HEADERS, **leaving})
        try:
            with urllib.request.urlopen(request, timeout=10) as answer:
                return json.load(answer)
        except (OSError, http.client.HTTPException, ValueError, RecursionError) as error:
            if isinstance(error, urllib.error.HTTPError) and error.code < 500 and error.code != 429:
                return json.load(error) if error.code == 409 else sys.exit(error.read().decode())
            print(f"{NODES[0]}: {error}", file=sys.stderr)
        NODES[:] = NODES[1:] + NODES[:1]
        time.sleep(1)
    return []

def checked(value):  # Raises if a node would refuse the value.
    if len(json.dumps(value, allow_nan=False)) > 65536:
        raise ValueError("the value is over the limit of 64 KiB")
    return value

def run(job):
    beat, over = {"lease": job["lease"]}, threading.Event()

    def heartbeats():
        while not over.wait(2):
            if any(a["status"] != "ok" for a in call("/v1/lease/heartbeat", [beat], over.is_set)):
                over.set()

    def progress(percent, text):
        if over.is_set():
            raise RuntimeError("the job is cancelled or lost")
        beat["progress"] = checked({"percent": float(percent), "text": str(text)[:1000]})

    threading.Thread(target=heartbeats, daemon=True).start()
    on_error = "failed"
    try:
        result = handle(job, progress)
        on_error = "dead"  # The work is done. Another attempt would repeat it, and fail in the same way.
        end = {"outcome": "completed", "result": checked(result)}
    except BaseException:
        error = traceback.format_exc()
        end = {"outcome": on_error, "error": error[:50_000] + error[50_000:][-50_000:]}
    over.set()
    settle(job, end)

def settle(job, end):
    [answer] = call("/v1/lease/settle", [{"lease": job["lease"], **end}])
    print(job["id"], end["outcome"] if answer["status"] == "ok" else answer["status"], flush=True)

# A signal only sets a flag, and does not interrupt a poll. A proxy could keep an interrupted poll open, and the
# node would then lease a job to a worker that is gone.
stopping = threading.Event()
for number in signal.SIGTERM, signal.SIGINT:
    signal.signal(number, lambda *_: stopping.set())
while not stopping.is_set():
    for job in call("/v1/lease", POLL, stopping.is_set):
        if stopping.is_set():
            settle(job, {"outcome": "released"})
        else:
            run(job)
