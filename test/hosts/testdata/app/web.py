"""POST /ID places an order. DELETE /ID places one for later, and cancels it."""

from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

from jobs import order


class Handler(BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        order.enqueue(self.path[1:])
        self.send_response(204)
        self.end_headers()

    def do_DELETE(self) -> None:
        order.options(delay=3600).enqueue(self.path[1:]).cancel()
        self.send_response(204)
        self.end_headers()


ThreadingHTTPServer(("", 8001), Handler).serve_forever()
