"""Sends an exchange to a proxy, and records the response."""

import asyncio
import contextlib
import ssl

import http1
import http2
from server import MAX_LINE_BYTES

# The ports for the clients "h1", "h1-tls" and "h2".
PORTS = {"cluster": (80, 443, 443), "traefik": (8180, 8543, 8543), "nginx": (8080, 8443, 8444)}
CLIENTS = ["h1", "h1-tls", "h2"]
TUNNEL_DATA = b'GET /"\xff HTTP/1.1\r\n\0'


def tls_context(protocol):
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    context.set_alpn_protocols([protocol])
    return context


CONTEXTS = {"h1-tls": tls_context("http/1.1"), "h2": tls_context("h2")}


def abort(writer):
    if not writer.is_closing():
        writer.transport.abort()


async def send(proxy, name, attempt):
    it, host = attempt.exchange, f"{attempt.exchange.server}.proxy.test"
    tls = {"ssl": CONTEXTS[it.client], "server_hostname": host} if it.client in CONTEXTS else {}
    reader, writer = await asyncio.open_connection("127.0.0.1", PORTS[proxy][CLIENTS.index(it.client)], limit=MAX_LINE_BYTES, **tls)
    fields = [("X-Exchange", name)] + [("Expect", "100-continue")] * it.expects_continue
    try:
        async with asyncio.timeout(attempt.timeout):
            await (send_http2 if it.client == "h2" else send_http1)(reader, writer, attempt, host, fields)
    except TimeoutError:
        attempt.notes["hangs"] = True
    except http2.FAILURES:
        pass
    abort(writer)
    if it.request.cut and attempt.requests:
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(attempt.is_served.wait(), attempt.timeout)
        attempt.notes["server learns of the cut"] = attempt.is_served.is_set()


async def send_predecessor(reader, writer, it, host):
    fields = [("Host", host), ("X-Exchange", "predecessor")]
    chunked = http1.head("POST / HTTP/1.1", [*fields, ("Transfer-Encoding", "chunked")]) + b'3\r\n"\r\n\r\n0\r\n\r\n'
    writer.write(chunked if it.predecessor == "chunked" else http1.head("GET / HTTP/1.1", fields))
    if it.predecessor != "pipelined":
        await http1.read_body(reader, await http1.read_head(reader), True)


async def send_http1(reader, writer, attempt, host, fields):
    it, may_continue = attempt.exchange, asyncio.Event()
    if it.predecessor:
        await send_predecessor(reader, writer, it, host)
    target = f"http://{host}{it.target}" if it.is_absolute and it.target != "*" else it.target
    await http1.write_head(writer, f"{it.method} {target} {it.version}", [("Host", it.host.format(host))] * bool(it.host) + fields, it.request)

    async def write_body():
        with contextlib.suppress(TimeoutError):
            await asyncio.wait_for(may_continue.wait(), attempt.timeout / 3 * it.expects_continue)
        attempt.notes |= {"continues": may_continue.is_set()} if it.expects_continue and not it.answers_early else {}
        try:
            await http1.write_body(writer, it.request, attempt.wait_for_server)
        except ConnectionAbortedError:
            abort(writer)
        except http1.FAILURES:
            pass

    upload = asyncio.create_task(write_body())
    try:
        if it.predecessor == "pipelined":
            await http1.read_body(reader, await http1.read_head(reader), True)
        while (response := await http1.read_head(reader)).start[1] in ("100", "102", "103"):
            may_continue.set()
        attempt.response = response
        attempt.has_response.set()
        await read_response_body(reader, writer, it, response)
    finally:
        upload.cancel()


async def read_response_body(reader, writer, it, response):
    if response.start[1] == "101":
        writer.write(TUNNEL_DATA)
        await http1.read_data(reader, response, len(b"hello" + TUNNEL_DATA))
    elif it.method != "HEAD" and response.start[1] not in ("204", "304"):
        await http1.read_body(reader, response, True)
    response.is_complete = True


async def send_http2(reader, writer, attempt, host, fields):
    it, connection = attempt.exchange, http2.Connection(reader, writer)

    def start(method, authority, target):
        number = connection.state.get_next_available_stream_id()
        connection.streams[number] = http2.Stream()
        return number, [(":method", method), (":scheme", "https"), (":authority", authority), (":path", target)]

    async def upload():
        with contextlib.suppress(*http2.FAILURES):
            await connection.send(number, pseudo + fields, it.request, it.request.framing != "none", attempt.wait_for_server)
        if it.request.cut:
            connection.streams[number].end(False)

    tasks = [asyncio.create_task(connection.run())]
    try:
        if it.predecessor:
            number, pseudo = start("GET", host, "/")
            connection.send_fields(number, [*pseudo, ("X-Exchange", "predecessor")], is_last=True)
        number, pseudo = start(it.method, it.host.format(host), it.target)
        tasks.append(asyncio.create_task(upload()))
        response = connection.streams[number]
        await response.has_head.wait()
        if response.start:
            attempt.response = response
            attempt.has_response.set()
            await response.has_ended.wait()
    finally:
        for task in tasks:
            task.cancel()
