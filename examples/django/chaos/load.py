"""The load of a chaos run. It takes some time, so that the faults find running jobs."""

import time
from contextlib import suppress

from orders.checkout import SoldOut, place_order
from orders.models import Order, Product
from reports.tasks import build

ORDERS = 60


def main() -> None:
    if Order.objects.exists():
        raise SystemExit("DATABASE_URL: a chaos run needs a database without orders")
    product = Product.objects.create(name="chaos", cents=100, stock=ORDERS)
    for n in range(ORDERS):
        place_order(f"chaos-{n}", "ada@example.org", product, 1)
        with suppress(SoldOut):
            place_order(f"too-many-{n}", "ada@example.org", product, ORDERS)
        time.sleep(0.4)
    build.enqueue()


if __name__ == "__main__":
    main()
