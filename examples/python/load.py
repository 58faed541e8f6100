"""The load of a chaos run. It takes some time, so that the faults find running jobs."""

import time

from jobs import book_payment, issue_ticket

ORDERS = range(1, 61)

if __name__ == "__main__":
    for order in ORDERS:
        book_payment.options(id=f"payment-{order}").enqueue(order, 1500)
        issue_ticket.options(id=f"ticket-{order}").enqueue(order)
        time.sleep(0.4)
