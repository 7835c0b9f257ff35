"""Servers and clients of gRPC, WebSockets and server-sent events: `streams.py serve|http|https`.

Each stream waits for the other side before it goes on, so it would hang behind a proxy that buffers.
"""

import asyncio
import os
import ssl
import subprocess
import sys
from pathlib import Path

import grpc
import websockets

LARGE = os.urandom(3_000_000)
KEY, CERTIFICATE = Path("key.pem").read_bytes(), Path("cert.pem").read_bytes()


async def unary(request, context):
    context.set_trailing_metadata([("detail-bin", b"\xff")])
    if request == b"fail":
        await context.abort(grpc.StatusCode.NOT_FOUND, "é is missing")
    return request


async def download(request, _):
    for byte in request:
        yield bytes([byte])


async def upload(requests, _):
    return b"".join([request async for request in requests])


async def echo(requests, _):
    async for request in requests:
        yield request


async def serve():
    handlers = {
        "Unary": grpc.unary_unary_rpc_method_handler(unary),
        "Download": grpc.unary_stream_rpc_method_handler(download),
        "Upload": grpc.stream_unary_rpc_method_handler(upload),
        "Echo": grpc.stream_stream_rpc_method_handler(echo),
    }
    server = grpc.aio.server(handlers=[grpc.method_handlers_generic_handler("Test", handlers)])
    server.add_insecure_port("0.0.0.0:8001")
    server.add_secure_port("0.0.0.0:8002", grpc.ssl_server_credentials([(KEY, CERTIFICATE)]))
    await server.start()

    async def echo_socket(socket):
        async for message in socket:
            await socket.send(message)

    async def events(reader, writer):
        await reader.readuntil(b"\r\n\r\n")
        writer.write(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\n\r\ndata: first\n\n")
        await reader.read()

    await websockets.serve(echo_socket, "0.0.0.0", 8003, max_size=None, subprotocols=["chat"])
    await asyncio.start_server(events, "0.0.0.0", 8004)
    await server.wait_for_termination()


async def check_grpc(channel):
    call = channel.unary_unary("/Test/Unary")(LARGE)
    assert await call == LARGE and (await call.trailing_metadata())["detail-bin"] == b"\xff"
    failed = channel.unary_unary("/Test/Unary")(b"fail")
    assert (await failed.code(), await failed.details()) == (grpc.StatusCode.NOT_FOUND, "é is missing")
    assert [part async for part in channel.unary_stream("/Test/Download")(b"abc")] == [b"a", b"b", b"c"]
    assert await channel.stream_unary("/Test/Upload")(iter([b"a", LARGE])) == b"a" + LARGE
    both = channel.stream_stream("/Test/Echo")()
    for message in (b"a", LARGE, b"b"):
        await both.write(message)
        assert await both.read() == message
    await both.done_writing()
    assert await both.code() == grpc.StatusCode.OK


async def check(scheme):
    for name in ("grpc", "grpcs"):
        if scheme == "https":
            channel = grpc.aio.secure_channel(f"{name}.proxy.test:443", grpc.ssl_channel_credentials(CERTIFICATE), [("grpc.enable_http_proxy", 0)])
        else:
            channel = grpc.aio.insecure_channel(f"{name}.proxy.test:80", [("grpc.enable_http_proxy", 0)])
        async with channel:
            await check_grpc(channel)
    tls = ssl.create_default_context(cafile="cert.pem") if scheme == "https" else None
    async with websockets.connect(f"{scheme.replace('http', 'ws')}://sockets.proxy.test", ssl=tls, max_size=None, subprotocols=["chat"]) as socket:
        for message in ("é", LARGE, b""):
            await socket.send(message)
            assert await socket.recv() == message
        await (await socket.ping())
    assert (socket.subprotocol, socket.close_code) == ("chat", 1000)
    curl = await asyncio.create_subprocess_exec("curl", "--silent", "--cacert", "cert.pem", "--no-buffer", f"{scheme}://events.proxy.test", stdout=subprocess.PIPE)
    assert await curl.stdout.readline() == b"data: first\n"
    curl.terminate()
    await curl.wait()
    print(f"ok: gRPC in four modes to plain and TLS servers, WebSockets and server-sent events over {scheme}")


asyncio.run(serve() if sys.argv[1] == "serve" else asyncio.wait_for(check(sys.argv[1]), 120))
