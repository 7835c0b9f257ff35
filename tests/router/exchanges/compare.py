"""Turns what both ends saw into facts, and decides where the router differs from its peers."""

import hashlib
import re

# These describe one connection, which each proxy manages in its own way.
CONNECTION_FIELDS = {"connection", "keep-alive", "transfer-encoding", "x-exchange"}
AUTH_FIELDS = {"authorization", "cookie", "x-forwarded-host", "x-forwarded-method", "x-forwarded-uri"}


def message_facts(side, message, has_case):
    facts = {f"{side} is complete": message.is_complete}
    if message.is_complete:
        facts |= {f"{side} body": hashlib.sha1(message.body).hexdigest()[:8]}
        facts |= {f"{side} trailers": [(name.lower(), value) for name, value in message.trailers]}
    for name, value in message.fields:
        key = re.sub(r"-many-\d+", "-many", name.lower().strip())
        if key not in CONNECTION_FIELDS:
            # Only the server's own date is known in advance.
            facts.setdefault(f"{side} field {key}", []).append("now" if key == "date" and "2015" not in value else value)
            facts |= {f"{side} spelling {key}": name} if has_case else {}
    return facts


def facts_of(attempt):
    it, response = attempt.exchange, attempt.response
    is_forwarded = bool(response and response.get("x-origin"))
    facts = {"outcome": (bool(attempt.requests), is_forwarded, response.start[1] if response else None)}
    if it.request.cut:
        # The client is gone, and the start of its request may or may not have been forwarded.
        return {"outcome": "cut", "request is complete": any(request.is_complete for request in attempt.requests)} | attempt.notes
    if it.response.cut == "body" and it.client == "h2" and attempt.requests:
        # The reset of a stream may overtake the head of its response.
        return {"outcome": "reset", "response is complete": is_forwarded and response.is_complete} | attempt.notes
    if attempt.requests:
        request = attempt.requests[-1]
        facts |= {"method": request.start[0], "target": request.start[1], "is repeated": it.method == "POST" and len(attempt.requests) > 1}
        facts |= message_facts("request", request, it.server != "h2")
    if it.answers_early:
        facts = {key: value for key, value in facts.items() if not re.match("request (is complete|body|trailers)", key)}
    for request in attempt.auth_requests[:1]:
        facts |= {f"auth field {name}": request.get(name) for name in AUTH_FIELDS}
    if is_forwarded:
        facts |= message_facts("response", response, it.client != "h2")
    return facts | attempt.notes


def differences(own, first, second):
    """Returns the facts on which only the router differs. Peers with different outcomes have nothing in common."""
    if first["outcome"] != second["outcome"]:
        return []
    if own["outcome"] != first["outcome"]:
        return ["outcome"]
    # A header that the router lacks has no spelling either.
    keys = [key for key in own | first if "spelling" not in key or (key in own and key in first)]
    return [key for key in keys if first.get(key) == second.get(key) != own.get(key)]


def is_added(it, key, own):
    is_upgrade_date = key == "response field date" and own["outcome"][2] == "101"
    return key in own and (key in ("request field x-request-id", "request field x-cluster-rounds") or is_upgrade_date)


def is_withheld(it, key, own):
    named = [name.strip().lower() for field, value in it.response.fields if field == "Connection" for name in value.split(",")]
    is_forgeable = re.fullmatch("request field (x[-_]forwarded[-_].*|forwarded|proxy)", key)
    offers_http2 = "h2c" in next((value for field, value in it.request.fields if field == "Upgrade"), "")
    if key == "outcome":
        return offers_http2 and it.upgrade and own["outcome"] == (True, True, "200")
    is_http2_upgrade = key == "request field upgrade" and offers_http2
    return key not in own and (is_forgeable or is_http2_upgrade or key in [f"response field {name}" for name in named])


def is_ambiguous(it, key, own):
    has_odd_path = it.server == "auth" and re.search(r"\.\.|%|//|/\.(/|$)", it.target.partition("?")[0])
    has_two_hosts = it.is_absolute and it.host == "other.test"
    if key == "outcome":
        has_no_length = ("Transfer-Encoding", "identity") in it.request.fields
        may_climb = re.match(r"/%5C/(\.\.|%2e%2e)", it.target)
        return own["outcome"] == (False, False, "400") and (has_odd_path or has_no_length or has_two_hosts or may_climb)
    if key == "server learns of the cut":
        return has_two_hosts and key not in own
    return key in ("target", "auth field x-forwarded-uri") and (has_odd_path or "#" in it.target)


def is_about_trailers(it, key, own):
    is_declared = ("Trailer", "X-Checksum") in it.response.fields and ("Te", "trailers") in it.request.fields
    if key == "response field trailer":
        return key not in own and (it.version == "HTTP/1.0" or it.method == "HEAD")
    return (key == "request trailers" and own.get(key)) or (key == "response trailers" and it.client != "h2" and not is_declared)


def is_limit_of_library(it, key, own):
    if key in ("outcome", "request field upgrade") and it.upgrade and it.version == "HTTP/1.0":
        return own["outcome"] == (True, True, "200") if key == "outcome" else key not in own
    if key == "continues":
        return it.request.framing == "length" and not any(it.request.chunks)
    return key in ("outcome", "target") and "h2" in (it.client, it.server) and re.search('["<>`\x80-\xff]', it.target)


ALLOWED = {
    "Added fields: X-Request-Id ties a request to its log line, X-Cluster-Rounds ends a loop between routes, "
    "and a 101 response has a Date like any other.": is_added,
    "Withheld fields: applications trust the forwarding headers and Proxy, which a client could forge. An upgrade to h2c "
    "would bypass the routes. The fields that Connection names are not meant for the next hop.": is_withheld,
    "Ambiguous requests: two programs must not read a request differently. A fragment is dropped. A Host that contradicts the "
    "target is refused, and so is a path that may climb above the root. With forward authentication, the path is normalized "
    "or refused. A body without a length is refused with 400, as RFC 9112 requires, and not with 501.": is_ambiguous,
    "Trailers: those of a request are forwarded, which earlier releases have promised. An HTTP/1 client gets those of a "
    "response only if it accepts them and the server has declared them, because some clients merge them into the head.": is_about_trailers,
    "Limits of the HTTP library, which have no security reason: in HTTP/2, a quote, an angle bracket or Latin-1 in a target is "
    "refused from clients and encoded for servers. An upgrade in HTTP/1.0 is ignored, as RFC 9110 requires. "
    "An empty body gets no 100 response, which RFC 9110 allows.": is_limit_of_library,
}


def reason(it, key, own):
    return next((text for text, applies in ALLOWED.items() if applies(it, key, own)), None)
