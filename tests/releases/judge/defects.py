"""The ways in which a release is broken. Each is one edit of a site that works."""

from dataclasses import dataclass


@dataclass(frozen=True)
class Defect:
    name: str
    server: str
    file: str
    old: str
    new: str
    # Whether the version serves its first page for a while, so that visitors may meet the defect.
    answers: bool = False


def python(name, code, answers=False):
    return Defect(name, "gunicorn", "app.py", '@app.get("/up")', f'{code}\n@app.get("/up")', answers)


def before_pages(name, statement, answers=False):
    """The page of the health check is spared, as it is in most applications."""
    hook = "import flask, random, time\nSTART = time.time()\n@app.before_request\ndef check():\n    if flask.request.path != '/up':"
    return python(name, f"{hook}\n        {statement}", answers)


def node(name, code, answers=False):
    return Defect(name, "node", "server.js", "server.listen(8000);", f"server.listen(8000);\n{code}", answers)


DEFECTS = [
    python("syntax-error", "def broken(:"),
    python("dies-while-loading", "import time\ntime.sleep(10)\nimport a_missing_module"),
    python("hangs-while-loading", "import time\ntime.sleep(9999)"),
    Defect("listens-on-loopback", "gunicorn", "Dockerfile", "0.0.0.0", "127.0.0.1"),
    before_pages("missing-variable", "os.environ['SECRET_KEY']"),
    before_pages("host-not-allowed", "flask.abort(400)"),
    before_pages("one-page-raises", "assert flask.request.path != '/cart'", answers=True),
    before_pages("post-raises", "assert flask.request.method != 'POST'", answers=True),
    before_pages("fails-later", "assert time.time() < START + 20, 'the pool is exhausted'", answers=True),
    before_pages("one-page-flaky", "assert flask.request.path != '/cart' or random.random() < 0.5", answers=True),
    node("throws-at-start", "require('a-missing-package');"),
    Defect("wrong-port", "node", "server.js", "listen(8000)", "listen(3000)"),
    node("never-responds", "pages['/'] = () => new Promise(() => {});"),
    node("one-page-crashes", "pages['/cart'] = async () => undefined.items;", answers=True),
    node("crashes-later", "setTimeout(() => { throw new Error('the cache is gone'); }, 20000);", answers=True),
    node("blocks-later", "setTimeout(() => Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0), 20000);", answers=True),
    node("leaks-memory", "const kept = []; setInterval(() => kept.push(Buffer.alloc(5e6, 1)), 1000);", answers=True),
    Defect("worker-exits-later", "node", "worker.js", "setInterval", "setTimeout(() => process.exit(1), 20000);\nsetInterval"),
    Defect("missing-command", "php", "Dockerfile", '"sh"', '"start.sh"'),
    Defect("bad-nginx-config", "php", "nginx.conf", "index index.php;", "indx index.php;"),
    Defect("php-not-started", "php", "Dockerfile", "/app/fpm.conf", "/etc/fpm.conf"),
    Defect("wrong-root", "php", "nginx.conf", "/app/public", "/app/www"),
    Defect("parse-error", "php", "common.php", "function", "funtion"),
    Defect("one-page-fatal", "php", "public/cart.php", "echo version()", "echo missing()", answers=True),
]
