"""A tour of the Python SDK. tour.js and tour.go take the same steps: see README.md."""

from os import environ
from pathlib import Path

from qed_client import Client, Event

# Connect. The API key is bound to a tenant, so every call is limited to that tenant.
log = Client(
    endpoints=[environ["QED_ENDPOINT"]],
    trust=Path(environ["QED_TRUST"]).read_text(),
    api_key=environ["ACME_KEY"],
)

# Record who did what. The idempotency key makes the call safe to repeat.
recorded = log.record(
    action="invoice.paid",
    actor={"id": "usr_81"},
    idempotency_key="acme/tour/paid",
)
print("recorded:", recorded.version, recorded.verdict.status)

# Append several payloads atomically, each with its labels.
added = log.add_bulk(
    [Event("invoice 7 sent", labels=["invoice:7"]), Event("invoice 8 sent", labels=["invoice:8"])],
    idempotency_key="acme/tour/sent",
)
first, last = added[0].version, added[1].version
print("added:", first, last)

# List the trail, oldest first. An erased event stays in it, without its payload.
for event in log.list(to=last):
    print("listed:", event.version, event.payload_status, len(event.payload or b""), "bytes")

# Let the node search. The matches are authentic, but others may be missing.
matches = log.quick_search("sent", from_=first, order="asc", limit=10)
for event in matches.events:
    print("matched:", event.version, (event.payload or b"").decode())
print("quick search:", matches.verdict.status)

# Find the events with a label, and prove that none was skipped.
found = log.find_by_label("invoice:7")
for event in found.events:
    print("labelled:", event.version, (event.payload or b"").decode())
print("label query:", found.count, found.verdict.status)

# Show the codes of what that query did not check.
for code in found.verdict.not_checked:
    print("not checked:", code)

# Prove that one payload is in the log, and that another is not.
for payload in ["invoice 8 sent", "invoice 9 sent"]:
    membership = log.membership(payload)
    if membership.exists:
        print("in the log:", payload, "at version", membership.version)
    else:
        print("not in the log:", payload)

# Prove that the log only grew between two versions.
grown = log.incremental(recorded.version, last)
print("only grew:", grown.start, grown.end, grown.verdict.status)
