"""The check of a chaos run: each order has one payment, and its customer has the stored code."""

import sys

from jobs import app, query
from load import ORDERS

wrong = []
for order in ORDERS:
    payments = query("SELECT cents FROM payments WHERE order_id = ?", order)
    if len(payments) != 1:
        wrong.append(f"order {order} has {len(payments)} payments")
    code = app.job("tickets", f"ticket-{order}").result(timeout=10)
    if query("SELECT code FROM tickets WHERE order_id = ?", order) != [(code,)]:
        wrong.append(f"order {order} has another code than its customer")
if wrong:
    sys.exit("\n".join(wrong))
