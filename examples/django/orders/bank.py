"""Replace this module with the client of your payment provider."""

import time

LIMIT = 500_000


class Declined(Exception):
    pass


def charge(cents: int, idempotency_key: str) -> str:
    """Return the receipt. A second call with the same key charges nothing."""
    time.sleep(0.3)
    if cents > LIMIT:
        raise Declined(f"{cents} cents are over the limit of the card")
    return f"receipt-{idempotency_key}"
