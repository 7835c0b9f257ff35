"""The server behind all three proxies. It answers as each exchange says, and records what it receives."""

import asyncio
import contextlib
import ctypes
import socket
import ssl
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field, replace

import http1
import http2
from grammar import Exchange

CLONE_NEWNET = 0x4000_0000
MAX_LINE_BYTES = 1 << 20


@dataclass
class Attempt:
    """One exchange through one proxy."""

    exchange: Exchange
    timeout: float
    requests: list = field(default_factory=list)
    auth_requests: list = field(default_factory=list)
    response: http1.Received = None
    notes: dict = field(default_factory=dict)
    has_request: asyncio.Event = field(default_factory=asyncio.Event)
    has_response: asyncio.Event = field(default_factory=asyncio.Event)
    is_served: asyncio.Event = field(default_factory=asyncio.Event)

    async def wait_for_first_chunk(self, name, has_message, message):
        """Notes whether the first chunk of a stream arrives while the rest is held back."""
        self.notes[name] = False
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(self.timeout / 3):
                await has_message.wait()
                await message().has_data.wait()
                self.notes[name] = True

    async def wait_for_client(self):
        await self.wait_for_first_chunk("download streams", self.has_response, lambda: self.response)

    async def wait_for_server(self):
        await self.wait_for_first_chunk("upload streams", self.has_request, lambda: self.requests[-1])


class Server:
    def __init__(self):
        self.attempts, self.tasks = {}, set()
        # The requests that no client has sent, and that a proxy must have made of something else.
        self.strays = []

    async def start(self, namespace):
        def listen():
            with open(namespace) as file:
                assert ctypes.CDLL(None).setns(file.fileno(), CLONE_NEWNET) == 0
            return [socket.create_server(("", port), backlog=1_000) for port in range(8001, 8005)]

        with ThreadPoolExecutor(1) as thread:
            sockets = thread.submit(listen).result()
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        context.load_cert_chain("cert.pem", "key.pem")
        handlers = [(self.answer, None), (self.answer, context), (None, None), (self.authenticate, None)]
        for listener, (answer, tls) in zip(sockets, handlers, strict=True):
            await asyncio.start_server(self.http1_handler(answer) if answer else self.serve_http2, sock=listener, ssl=tls, limit=MAX_LINE_BYTES)

    def attempt_of(self, request):
        name = request.get("x-exchange")
        if name is None:
            self.strays.append(request)
        return self.attempts.get(name) or Attempt(Exchange(0, "", ""), 1)

    def http1_handler(self, answer):
        async def handle(reader, writer):
            with contextlib.suppress(*http1.FAILURES, RuntimeError), contextlib.closing(writer):
                while await answer(reader, writer, await http1.read_head(reader)):
                    pass

        return handle

    async def authenticate(self, reader, writer, request):
        attempt = self.attempt_of(request)
        attempt.auth_requests.append(request)
        await http1.read_body(reader, request, False)
        fields = [("Remote-User", "ann"), ("Location", "https://login.test/"), ("Content-Length", "0")]
        fields += [("Set-Cookie", "session=new; Path=/")] * attempt.exchange.renews_session
        writer.write(http1.head(f"HTTP/1.1 {attempt.exchange.auth_status} Reason", fields))
        return request.get("connection") != "close"

    async def answer(self, reader, writer, request):
        """Returns whether the connection can carry another request."""
        attempt = self.attempt_of(request)
        it = attempt.exchange
        attempt.requests.append(request)
        attempt.has_request.set()
        try:
            if request.get("expect") == "100-continue" and not it.answers_early:
                writer.write(http1.head("HTTP/1.1 100 Continue", []))
            if not it.answers_early:
                await http1.read_body(reader, request, False)
            if it.response.cut == "start":
                return False
            if it.status == 101 and request.get("upgrade"):
                writer.write(http1.head("HTTP/1.1 101 Reason", [("X-Origin", "1"), ("Connection", "Upgrade"), ("Upgrade", it.upgrade)]) + b"hello")
                while data := await reader.read(1 << 16):
                    writer.write(data)
                return False
            await self.respond(writer, attempt, request)
            if it.answers_early:
                await http1.read_body(reader, request, False)
            is_usual = it.response.framing != "close" and it.status_line == Exchange.status_line and "text response fields" not in it.features
            return is_usual and request.get("connection") != "close"
        finally:
            attempt.is_served.set()

    async def respond(self, writer, attempt, request):
        it, status, has_body, response = planned_response(attempt, request)
        for code in it.interim:
            writer.write(http1.head(f"HTTP/1.1 {code} Reason", [("Link", "</a>")]))
        # A proxy must not reuse a connection that this server is going to close.
        closes = [("Connection", "close")] * (it.status_line != Exchange.status_line or "text response fields" in it.features)
        await http1.write_head(writer, it.status_line.format(status), [("X-Origin", "1"), *closes], response)
        if has_body:
            await http1.write_body(writer, response, attempt.wait_for_client)

    async def serve_http2(self, reader, writer):
        def on_request(*arguments):
            task = asyncio.create_task(self.answer_http2(*arguments))
            self.tasks.add(task)
            task.add_done_callback(self.tasks.discard)

        await http2.Connection(reader, writer, on_request).run()

    async def answer_http2(self, connection, number, request):
        attempt = self.attempt_of(request)
        it, status, has_body, response = planned_response(attempt, request)
        attempt.requests.append(request)
        attempt.has_request.set()
        with contextlib.suppress(*http2.FAILURES):
            if request.get("expect") == "100-continue" and not it.answers_early:
                connection.send_fields(number, [(":status", "100")])
            if not it.answers_early:
                await request.has_ended.wait()
            for code in it.interim:
                connection.send_fields(number, [(":status", str(code))])
            await connection.send(number, [(":status", str(status)), ("X-Origin", "1")], response, has_body, attempt.wait_for_client)
        attempt.is_served.set()


def planned_response(attempt, request):
    it = attempt.exchange
    status = 200 if it.status == 101 else it.status
    response = replace(it.response, framing="none") if status == 204 else it.response
    return it, status, request.start[0] != "HEAD" and status not in (204, 304), response
