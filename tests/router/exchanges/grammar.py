"""Generates an exchange from a seed. All texts stand for their Latin-1 bytes."""

import random
from dataclasses import dataclass, field

METHODS = "GET GET HEAD POST POST PUT PATCH DELETE OPTIONS PROPFIND MKCOL REPORT PURGE M-SEARCH TRACE QUERY get".split()
SEGMENTS = [
    "a", "Index.html", "", ".", "..", "...", "%2e%2e", "%2F", "%2f", "a%20b", "%41", "%7E", "%25", "%00", "%zz", "%", "%C3%A9", "%E9", "\xc3\xa9", "\xe9",
    "a;b=c", "a:b@c", "a+b", "a,b", "(a)", "[a]", "{a}", "a|b", "a^b", "a\\b", "%5C", '"a"', "<a>", "`a`", "'a'", "*", "~a", "$a", "a=b&c", "x" * 3_000,
]  # fmt: skip
QUERIES = [
    "", "a=1", "a=1&a=2", "a", "=", "&&", "a=1;b=2", "a=b+c%20d", "a=%", "a=%zz", "a=%00", "a=/../b", "a=http://b//c", "a[]=1", "a=?b", "a=|^\\",
    'a={"b":7}', "a=<b>", "a=`b`", "a='b'", "a=\xe9", "a=\xc3\xa9", "a=1#b", "a=" + "x" * 20_000,
]  # fmt: skip
FIELDS = [
    [("X-Custom-Name", "a")], [("x-lower", "a")], [("X-UPPER", "a")], [("X_Under_Score", "a")], [("X.Dot", "a")], [("X-1a-2B", "a")],
    [("X-Twice", "a"), ("X-Other", "b"), ("X-Twice", "c")], [("X-Empty", "")], [("X-Latin", "\xe9")], [("X-Utf8", "\xc3\xa9")], [("X-Tab", "a\tb")],
    [("X-List", 'a, "b, c";  d')], [("X-Large", "x" * 30_000)], [(f"X-Many-{number}", "a") for number in range(300)], [("Via", "1.1 other")],
    [("Cache-Control", "no-cache"), ("Pragma", "no-cache")], [("Content-Type", "application/json")], [("Content-Encoding", "br")],
]  # fmt: skip
REQUEST_FIELDS = FIELDS + [
    [("Cookie", "a=1; b=2")], [("Cookie", "a=1"), ("Cookie", "b=2")], [("Cookie", 'a="\xe9 b"')], [("Cookie", "a=" + "x" * 12_000)],
    [("Authorization", "Bearer a")], [("Proxy-Authorization", "Basic YTpi")], [("Range", "bytes=0-1")], [("If-None-Match", '"a"')],
    [("Accept", "text/event-stream")], [("Accept-Encoding", "br, gzip")], [("User-Agent", "a/1")], [("Te", "trailers")], [("Origin", "null")],
    [("Destination", "http://a/b"), ("Depth", "1")], [("X-Request-Id", "own")], [("Remote-User", "mallory")], [("Max-Forwards", "0")],
    [("X-Forwarded-For", "192.0.2.1")], [("X-Forwarded-Proto", "https")], [("X-Forwarded-Host", "other")], [("X-Real-Ip", "192.0.2.1")],
    [("Forwarded", "for=192.0.2.1")], [("X-Forwarded-User", "ann")], [("X-Forwarded-Prefix", "/a")], [("X_Forwarded_For", "192.0.2.1")],
    [("X-Forwarded-Access-Token", "a")], [("Proxy", "http://other")], [("Sec-WebSocket-Protocol", "chat")], [("Expect", "other")],
]  # fmt: skip
RESPONSE_FIELDS = FIELDS + [
    [("Set-Cookie", "a=1; Path=/"), ("Set-Cookie", "b=2; Expires=Wed, 21 Oct 2099 07:28:00 GMT")], [("Set-Cookie", "a=" + "x" * 12_000)],
    [("Location", "http://elsewhere:8001/a b")], [("Www-Authenticate", "Basic"), ("Www-Authenticate", "Bearer")], [("Etag", 'W/"a"')],
    [("Server", "own")], [("Date", "Wed, 21 Oct 2015 07:28:00 GMT")], [("Vary", "Accept"), ("Vary", "Cookie")], [("Content-Range", "bytes 0-1/9")],
    [("Content-Type", "text/event-stream")], [("Content-Disposition", 'attachment; filename="\xc3\xa9"')], [("Alt-Svc", 'h3=":443"')],
]  # fmt: skip
# These exist only in HTTP/1. A name may have a trailing space, and a value may have another line.
TEXT_FIELDS = [
    [("Connection", "close")], [("Connection", "keep-alive"), ("Keep-Alive", "timeout=5")], [("Connection", "X-Hop"), ("X-Hop", "a")],
    [("Proxy-Connection", "keep-alive")], [("X-Padded", "  a  ")], [("X-Folded", "a\r\n b")], [("X-Space ", "a")], [("X-Control", "a\x01b")],
    [("X-Nul", "a\x00b")], [("X(Odd)", "a")], [("Content-Length", "3"), ("Content-Length", "4")], [("Content-Length", "+0")],
    [("Transfer-Encoding", "identity")], [("Upgrade", "h2,h2c")],
    [("Connection", "Upgrade, HTTP2-Settings"), ("Upgrade", "h2c"), ("Http2-Settings", "AAMAAABk")],
]  # fmt: skip
STATUSES = [201, 204, 206, 207, 226, 299, 301, 304, 308, 400, 401, 404, 413, 418, 429, 499, 500, 502, 503, 599, 999]
SIZES = [0, 1, 2, 100, 4_096, 16_384, 65_537, 300_000]


@dataclass
class Message:
    fields: list = field(default_factory=list)
    chunks: list = field(default_factory=list)
    # "none", "length", "chunked", or for a response "close".
    framing: str = "none"
    trailers: list = field(default_factory=list)
    chunk_extension: str = ""
    line_end: str = "\r\n"
    pauses: bool = False
    # The head arrives in two parts.
    is_split: bool = False
    # The sender closes the connection in the "head", in the "body", or at the "start".
    cut: str = ""
    # The rest of the body is sent only when the other end has received the first chunk.
    is_stream: bool = False


@dataclass
class Exchange:
    seed: int
    # "h1", "h1-tls" or "h2".
    client: str
    # The first label of the host name: "h1", "tls", "h2" or "auth".
    server: str
    features: list = field(default_factory=list)
    method: str = "GET"
    target: str = "/"
    version: str = "HTTP/1.1"
    host: str = "{}"
    is_absolute: bool = False
    # Another request comes first on the connection: "answered", "pipelined" or "chunked".
    predecessor: str = ""
    expects_continue: bool = False
    upgrade: str = ""
    request: Message = field(default_factory=Message)
    auth_status: int = 200
    renews_session: bool = False
    interim: list = field(default_factory=list)
    status: int = 200
    status_line: str = "HTTP/1.1 {} Reason"
    answers_early: bool = False
    response: Message = field(default_factory=lambda: Message(chunks=[b"ok"], framing="length"))


def body(message, chance, framings):
    message.chunks = [chance.randbytes(chance.choice(SIZES)) for _ in range(chance.randint(1, 3))]
    message.framing, message.pauses = chance.choice(framings), chance.random() < 0.2


def upload(it, chance):
    it.method = chance.choice(["POST", "PUT", "PATCH", it.method])
    body(it.request, chance, ["length", "chunked"])


def stream(message, chance, **settings):
    message.chunks, message.framing = [b"first", chance.randbytes(chance.choice(SIZES) + 1)], "chunked"
    vars(message).update(settings)


def with_trailers(message, chance):
    stream(message, chance, trailers=[("X-Checksum", "a")])
    message.fields += chance.choice([[], [("Trailer", "X-Checksum")]])


def upgrade(it, chance):
    it.upgrade, it.status = chance.choice(["websocket", "WebSocket", "tcp", "SPDY/3.1"]), chance.choice([101, 101, 101, 403])
    it.request.fields += [("Connection", chance.choice(["Upgrade", "keep-alive, Upgrade"])), ("Upgrade", it.upgrade), ("Sec-WebSocket-Key", "a")]


def grpc(it, chance):
    it.method, it.request.chunks, it.request.framing = "POST", [b"\0\0\0\0\0"], "chunked"
    it.request.fields += [("Content-Type", "application/grpc"), ("Te", "trailers")]
    it.response.fields += [("Content-Type", "application/grpc")]
    stream(it.response, chance, trailers=[("Grpc-Status", chance.choice("05"))])


def choose(name, options):
    """Returns a feature that gives an attribute, such as `request.cut`, one of the options."""

    def feature(it, chance):
        owner, _, attribute = name.rpartition(".")
        owner, value = getattr(it, owner) if owner else it, chance.choice(options)
        setattr(owner, attribute, owner.fields + value if attribute == "fields" else value)

    return feature


def both(*features):
    return lambda it, chance: [feature(it, chance) for feature in features]


def path(it, chance):
    it.target = "/" + "/".join(chance.choices(SEGMENTS, k=chance.randint(1, 2))) + it.target[1:] * it.target.startswith("/?")


def query(it, chance):
    it.target = it.target.partition("?")[0] + "?" + chance.choice(QUERIES)


def post(it, _):
    it.method = "POST"


# Each feature has a weight and a function.
COMMON = {
    "method": (3, choose("method", METHODS)),
    "path": (5, path),
    "query": (4, query),
    "host": (1, choose("host", ["{}:80", "{}:8443", "{}.", "{}:", "{!s:.0}other.test"])),
    "request fields": (8, choose("request.fields", REQUEST_FIELDS)),
    "upload": (4, upload),
    "upload stream": (1, both(post, lambda it, chance: stream(it.request, chance, is_stream=True))),
    "upload trailers": (1, both(post, lambda it, chance: with_trailers(it.request, chance))),
    "cut upload": (1, both(post, lambda it, chance: stream(it.request, chance, cut="body", framing=chance.choice(["length", "chunked"])))),
    "expect": (1, both(upload, choose("expects_continue", [True]))),
    "predecessor": (2, choose("predecessor", ["answered", "pipelined", "chunked"])),
    "status": (3, choose("status", STATUSES)),
    "interim": (1, choose("interim", [[100], [102], [103], [103, 103]])),
    "response fields": (6, choose("response.fields", RESPONSE_FIELDS)),
    "download": (4, lambda it, chance: body(it.response, chance, ["length", "chunked", "close"])),
    "download stream": (1, lambda it, chance: stream(it.response, chance, is_stream=True)),
    "download trailers": (1, lambda it, chance: with_trailers(it.response, chance)),
    "cut download": (1, lambda it, chance: stream(it.response, chance, cut="body", framing=chance.choice(["length", "chunked"]))),
    "no response": (1, choose("response.cut", ["start", "head"])),
    "early answer": (1, both(upload, choose("answers_early", [True]), choose("status", [200, 413]))),
}
TEXT_CLIENT = {
    "version": (1, choose("version", ["HTTP/1.0", "HTTP/1.0", "HTTP/1.2"])),
    "absolute target": (1, both(choose("is_absolute", [True]), choose("host", ["{}", "{}:80", "other.test"]))),
    "odd host": (1, choose("host", ["", "{}\r\nHost: other.test", "a b"])),
    "asterisk": (0.2, both(choose("method", ["OPTIONS"]), choose("target", ["*"]))),
    "text request fields": (3, choose("request.fields", TEXT_FIELDS)),
    "request line feeds": (0.5, choose("request.line_end", ["\n"])),
    "split request": (1, choose("request.is_split", [True])),
    "request chunk extension": (0.5, both(upload, choose("request.chunk_extension", [";a=b", " ", ';a="b"']))),
    "upgrade": (2, upgrade),
}
TEXT_SERVER = {
    "status line": (2, choose("status_line", ["HTTP/1.1 {}", "HTTP/1.1 {} ", "HTTP/1.0 {} Old", "HTTP/1.1 {} \xe9", "HTTP/1.1  {} Two", "ICY {} OK"])),
    "text response fields": (3, choose("response.fields", TEXT_FIELDS)),
    "response line feeds": (0.5, choose("response.line_end", ["\n"])),
    "split response": (1, choose("response.is_split", [True])),
    "response chunk extension": (0.5, lambda it, chance: stream(it.response, chance, chunk_extension=chance.choice([";a=b", " "]))),
}
AUTH = {"denied": (4, choose("auth_status", [204, 302, 401, 403, 500])), "renewed": (6, choose("renews_session", [True]))}


def generate(seed):
    chance = random.Random(seed)
    it = Exchange(seed, chance.choice(["h1", "h1", "h1-tls", "h2"]), chance.choice(["h1", "h1", "h1", "tls", "h2", "auth"]))
    features = COMMON | (TEXT_CLIENT if it.client != "h2" else {}) | (TEXT_SERVER if it.server != "h2" else {})
    features |= (AUTH if it.server == "auth" else {}) | ({"grpc": (10, grpc)} if it.client == it.server == "h2" else {})
    if it.server == "h2":
        features.pop("upgrade", None)
    it.features = list(dict.fromkeys(chance.choices(list(features), [weight for weight, _ in features.values()], k=chance.randint(1, 3))))
    for name in it.features:
        features[name][1](it, chance)
    if it.status == 101 and (it.request.framing != "none" or it.response.cut):
        it.status = 200
    return it
