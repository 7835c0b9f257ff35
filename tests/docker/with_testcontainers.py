"""What a project's tests do with Testcontainers for Python. `clients` runs it."""
import pathlib, urllib.request

from testcontainers.community.redis import RedisContainer
from testcontainers.core.container import DockerContainer
from testcontainers.core.image import DockerImage
from testcontainers.core.network import Network
from testcontainers.core.wait_strategies import HttpWaitStrategy, LogMessageWaitStrategy

with Network() as network, RedisContainer("kind/redis").with_network(network).with_network_aliases("db") as redis:
    redis.get_client().set("word", "kept")
    asker = DockerContainer("debian").with_network(network).with_command("redis-cli -h db get word")
    with asker.waiting_for(LogMessageWaitStrategy("kept")):
        assert asker.wait() == 0
    assert redis.exec("sh -c 'exit 3'").exit_code == 3

folder = pathlib.Path("context")
folder.mkdir()
(folder / "Dockerfile").write_text("FROM kind/nginx\nRUN echo built >/var/www/html/built\n")
with DockerImage(path=str(folder), tag="made") as image:
    site = DockerContainer(str(image)).with_exposed_ports(80).with_copy_into_container(b"copied\n", "/var/www/html/copied")
    with site.waiting_for(HttpWaitStrategy(80, "/built")):
        for word in "built", "copied":
            assert urllib.request.urlopen(f"http://{site.get_container_host_ip()}:{site.get_exposed_port(80)}/{word}").read().split() == [word.encode()]
