"""A loopback proxy that records requests, and loses or replaces replies."""

import contextlib
import http.client
import http.server
import socket
import threading
from collections import namedtuple

from harness import PATIENCE

Request = namedtuple("Request", "method target key body age token basis")


class Proxy(http.server.ThreadingHTTPServer):
    """Forwards each request to the next node, so a retry never reaches the node that handled the first attempt.

    `intercept(request)` may return the raw bytes to send instead of forwarding. If `lose(request)` is true, the node
    handles the request, but the connection is closed without the reply. If `repeat(request)` is true after a node has
    handled the request, the proxy discards the reply and forwards the same request again, as nginx may.
    """

    request_queue_size = 64
    daemon_threads = False

    def __init__(self, nodes):
        super().__init__(("127.0.0.1", 0), Handler)
        self.address = f"127.0.0.1:{self.server_port}"
        self.nodes = nodes
        self.requests = []
        self.lost = []
        self.intercept = self.lose = self.repeat = lambda request: None
        self.sockets = set()
        self.thread = threading.Thread(target=self.serve_forever, args=(0.01,))
        self.thread.start()

    def lose_first_replies(self):
        """Lose the first reply to each change that has an idempotency key."""
        seen = set()
        self.lose = lambda request: request.key and request.key not in seen and not seen.add(request.key)

    def process_request(self, request, address):
        self.sockets.add(request)
        super().process_request(request, address)

    def cut(self):
        """Break all open connections."""
        for sock in self.sockets.copy():
            self.sockets.discard(sock)
            with contextlib.suppress(OSError):
                sock.shutdown(socket.SHUT_RDWR)

    def __exit__(self, *exception):
        self.shutdown()
        self.thread.join()
        self.cut()
        self.server_close()


class Handler(http.server.BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def handle(self):
        with contextlib.suppress(OSError, http.client.HTTPException):
            super().handle()

    def forward(self):
        proxy, length = self.server, int(self.headers.get("Content-Length", 0))
        body = self.rfile.read(length)
        self.close_connection = True
        if len(body) < length:
            return
        key, age = self.headers["Idempotency-Key"], self.headers["Idempotency-Age"]
        token, basis = self.headers["Authorization"], self.headers["Idempotency-Basis"]
        request = Request(self.command, self.path, key, body[:4096], age, token, basis)
        proxy.requests.append(request)
        if (reply := proxy.intercept(request)) is not None:
            self.wfile.write(reply)
            return
        while self.ask(request, body):
            proxy.requests.append(request)

    def ask(self, request, body):
        """Forward a request to the next node, and report whether to repeat it."""
        proxy = self.server
        node = http.client.HTTPConnection(proxy.nodes[len(proxy.requests) % len(proxy.nodes)], timeout=PATIENCE)
        with contextlib.closing(node):
            node.request(self.command, self.path, body or None, dict(self.headers))
            with node.sock.dup() as upstream, node.getresponse() as response:
                proxy.sockets.add(upstream)
                if proxy.repeat(request):
                    return True
                if proxy.lose(request):
                    proxy.lost.append(request)
                else:
                    self.relay(response)
        return False

    def relay(self, response):
        self.send_response_only(response.status)
        for name, value in response.getheaders():
            if name != "Transfer-Encoding":
                self.send_header(name, value)
        self.end_headers()
        while data := response.read1(1 << 20):
            self.wfile.write(data)
        self.close_connection = response.length != 0

    do_GET = do_PUT = do_POST = do_PATCH = do_DELETE = forward


def reply(status, body):
    return f"HTTP/1.1 {status} X\r\nConnection: close\r\nContent-Length: {len(body)}\r\n\r\n{body}".encode()


def refusal(status, code):
    return reply(status, f'{{"error": {{"code": "{code}", "message": "injected"}}}}')
