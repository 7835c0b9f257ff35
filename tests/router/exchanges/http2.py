"""One end of an HTTP/2 connection that validates nothing."""

import asyncio

import h2.config
import h2.connection
import h2.events
import h2.exceptions

import http1

FAILURES = (*http1.FAILURES, h2.exceptions.H2Error)
INTERNAL_ERROR = 2


class Stream(http1.Received):
    """A received message, with the events of its head and of its end."""

    def __init__(self):
        super().__init__()
        self.interim, self.has_head, self.has_ended = [], asyncio.Event(), asyncio.Event()

    def end(self, is_complete):
        self.is_complete |= is_complete
        self.has_head.set()
        self.has_ended.set()


def decoded(headers):
    return [(name.decode("latin-1"), value.decode("latin-1")) for name, value in headers]


class Connection:
    def __init__(self, reader, writer, on_request=None):
        unchecked = dict.fromkeys(["validate_outbound_headers", "normalize_outbound_headers", "validate_inbound_headers", "normalize_inbound_headers"], False)
        self.state = h2.connection.H2Connection(h2.config.H2Configuration(client_side=not on_request, **unchecked))
        self.state.decoder.max_header_list_size = 1 << 20
        self.reader, self.writer, self.on_request = reader, writer, on_request
        self.streams, self.has_window = {}, asyncio.Event()
        self.state.initiate_connection()
        self.flush()

    def flush(self):
        if not self.writer.is_closing():
            self.writer.write(self.state.data_to_send())

    async def run(self):
        try:
            while data := await self.reader.read(1 << 16):
                for event in self.state.receive_data(data):
                    self.handle(event)
                self.has_window.set()
                self.flush()
        except FAILURES:
            pass
        finally:
            self.writer.close()
            self.has_window.set()
            for stream in self.streams.values():
                stream.end(False)

    def handle(self, event):
        if not getattr(event, "stream_id", 0):
            return
        stream = self.streams.setdefault(event.stream_id, Stream())
        match event:
            case h2.events.RequestReceived() | h2.events.ResponseReceived():
                pseudo = dict(decoded(event.headers))
                stream.fields = [(name, value) for name, value in decoded(event.headers) if not name.startswith(":")]
                stream.fields += [("host", pseudo[":authority"])] if ":authority" in pseudo else []
                stream.start = ["HTTP/2", pseudo[":status"]] if ":status" in pseudo else [pseudo[":method"], pseudo[":path"]]
                stream.has_head.set()
                if self.on_request:
                    self.on_request(self, event.stream_id, stream)
            case h2.events.InformationalResponseReceived():
                stream.interim.append(dict(decoded(event.headers))[":status"])
            case h2.events.DataReceived():
                self.state.acknowledge_received_data(event.flow_controlled_length, event.stream_id)
                if event.data:
                    stream.add(event.data)
            case h2.events.TrailersReceived():
                stream.trailers = decoded(event.headers)
            case h2.events.StreamEnded() | h2.events.StreamReset():
                stream.end(isinstance(event, h2.events.StreamEnded))

    def send_fields(self, number, fields, is_last=False):
        self.state.send_headers(number, [(name.lower().encode("latin-1"), value.encode("latin-1")) for name, value in fields], end_stream=is_last)
        self.flush()

    async def send_data(self, number, data):
        while data:
            count = min(self.state.local_flow_control_window(number), self.state.max_outbound_frame_size, len(data))
            if self.writer.is_closing():
                raise ConnectionResetError
            if count > 0:
                self.state.send_data(number, data[:count])
                data = data[count:]
                self.flush()
            else:
                self.has_window.clear()
                await self.has_window.wait()

    async def send(self, number, fields, message, has_body, wait_for_receiver):
        """Sends a whole message, or resets the stream where the message is cut."""
        try:
            if message.cut in ("start", "head"):
                raise ConnectionAbortedError
            length = http1.framing_fields(message) if message.framing == "length" else []
            self.send_fields(number, fields + message.fields + length, is_last=not has_body)
            if has_body:
                async for chunk in http1.paced(message, wait_for_receiver):
                    await self.send_data(number, chunk)
                self.send_fields(number, message.trailers, is_last=True) if message.trailers else self.state.end_stream(number)
        except ConnectionAbortedError:
            self.state.reset_stream(number, INTERNAL_ERROR)
        self.flush()
