"""Writes HTTP/1 messages exactly as they are described, and reads them as leniently as possible."""

import asyncio
from dataclasses import dataclass, field

PAUSE = 0.02
# What a closed or silent connection, or a malformed message, raises.
FAILURES = (OSError, EOFError, ValueError, asyncio.LimitOverrunError)


@dataclass
class Received:
    """A message as one end saw it."""

    start: list = field(default_factory=list)
    fields: list = field(default_factory=list)
    body: bytearray = field(default_factory=bytearray)
    trailers: list = field(default_factory=list)
    is_complete: bool = False
    has_data: asyncio.Event = field(default_factory=asyncio.Event)

    def get(self, name):
        return next((value for key, value in self.fields if key.lower() == name), None)

    def add(self, data):
        self.body += data
        self.has_data.set()


def head(start, fields, line_end="\r\n"):
    return line_end.join([start, *(f"{name}: {value}" for name, value in fields), "", ""]).encode("latin-1")


def framing_fields(message):
    length = [("Content-Length", str(sum(map(len, message.chunks))))]
    return {"length": length, "chunked": [("Transfer-Encoding", "chunked")]}.get(message.framing, [])


async def write_head(writer, start, fields, message):
    text = head(start, fields + message.fields + framing_fields(message), message.line_end)
    if message.is_split or message.cut == "head":
        writer.write(text[: len(start) // 2 + 4])
        await asyncio.sleep(PAUSE)
        text = text[len(start) // 2 + 4 :]
    if message.cut == "head":
        raise ConnectionAbortedError
    writer.write(text)


async def paced(message, wait_for_receiver):
    """Yields the chunks of a body at the right times."""
    for index, chunk in enumerate(message.chunks):
        if message.pauses or (index == 1 and message.cut):
            await asyncio.sleep(PAUSE)
        if index == 1 and message.cut == "body":
            raise ConnectionAbortedError
        if index == 1 and message.is_stream:
            await wait_for_receiver()
        if chunk:
            yield chunk


async def write_body(writer, message, wait_for_receiver):
    is_chunked = message.framing == "chunked"
    async for chunk in paced(message, wait_for_receiver):
        writer.write(f"{len(chunk):x}{message.chunk_extension}\r\n".encode() + chunk + b"\r\n" if is_chunked else chunk)
        await writer.drain()
    if is_chunked:
        writer.write(head("0", message.trailers))
    await writer.drain()


async def read_line(reader):
    return (await reader.readuntil(b"\n")).decode("latin-1").rstrip("\r\n")


async def read_fields(reader):
    fields = []
    while line := await read_line(reader):
        name, _, value = line.partition(":")
        fields.append((name, value.strip(" \t")))
    return fields


async def read_head(reader):
    return Received((await read_line(reader)).split(" ", 2), await read_fields(reader))


async def read_data(reader, message, count):
    while count > 0:
        data = await reader.read(min(count, 1 << 16))
        if not data:
            raise EOFError
        message.add(data)
        count -= len(data)


async def read_body(reader, message, may_end_with_connection):
    if message.get("transfer-encoding"):
        while size := int((await read_line(reader)).partition(";")[0], 16):
            await read_data(reader, message, size)
            await read_line(reader)
        message.trailers = await read_fields(reader)
    elif message.get("content-length") or not may_end_with_connection:
        await read_data(reader, message, int(message.get("content-length") or 0))
    else:
        while data := await reader.read(1 << 16):
            message.add(data)
    message.is_complete = True
