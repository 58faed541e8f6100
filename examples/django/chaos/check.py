"""The check of a chaos run: each order is paid and confirmed, and is in the report."""

from django.db.models import Count

from chaos.load import ORDERS
from orders.models import Order
from reports.models import Report


def main() -> None:
    wrong = []
    for order in Order.objects.annotate(payments=Count("payment")):
        if order.payments != 1:
            wrong.append(f"order {order.reference} has {order.payments} payments")
        if not order.confirmed:
            wrong.append(f"order {order.reference} is not confirmed")
    if (orders := Order.objects.count()) != ORDERS:
        wrong.append(f"there are {orders} orders, not {ORDERS}")
    lines = [report.line_set.count() for report in Report.objects.filter(complete=True)]
    if lines != [ORDERS]:
        wrong.append(f"the complete reports have {lines} lines, not [{ORDERS}]")
    if wrong:
        raise SystemExit("\n".join(wrong))


if __name__ == "__main__":
    main()
