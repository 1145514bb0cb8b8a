import os
import random
import subprocess
import sys
import time

import pytest

import dmalloc
from harness import PATIENCE, Cluster, find_binary, unique
from proxy import Proxy

# The developer's own settings must not direct a test to a real cluster.
for variable in ("DMALLOC_HTTP", "DMALLOC_CONNECT", "DMALLOC_TOKEN", "DMALLOC_CERTS", "DMALLOC_SOCKET"):
    os.environ.pop(variable, None)


@pytest.fixture(scope="session")
def binary(tmp_path_factory):
    return find_binary(tmp_path_factory.mktemp("bin"))


@pytest.fixture(scope="session")
def cluster(binary):
    """A cluster that all tests share, so they must use unique names and inject no faults. Its tables span companies."""
    with Cluster(binary, "--companies", "3") as cluster:
        yield cluster


@pytest.fixture
def own_cluster(binary):
    """A cluster that the test may break."""
    with Cluster(binary) as cluster:
        yield cluster


@pytest.fixture
def direct(cluster):
    with cluster.connect() as heap:
        yield heap


@pytest.fixture
def proxy(cluster):
    with Proxy(cluster.addresses) as proxy:
        yield proxy


@pytest.fixture
def proxied(proxy):
    with dmalloc.connect(proxy.address, timeout=PATIENCE, attempt_timeout=30) as heap:
        yield heap


@pytest.fixture(params=["direct", "lossy"])
def heap(request):
    """Runs a test twice. The second time, each change loses its first reply and is repeated at another node."""
    if request.param == "direct":
        return request.getfixturevalue("direct")
    request.getfixturevalue("proxy").lose_first_replies()
    return request.getfixturevalue("proxied")


class Clock:
    """A replacement of time.monotonic that a test can advance."""

    def __init__(self):
        self.real = time.monotonic
        self.skipped = 0

    def __call__(self):
        return self.real() + self.skipped

    def advance(self, seconds):
        self.skipped += seconds


@pytest.fixture
def clock(monkeypatch):
    monkeypatch.setattr(time, "monotonic", Clock())
    return time.monotonic


@pytest.fixture
def name():
    return unique()


@pytest.fixture
def rng():
    return random.Random(int(os.environ.get("DMALLOC_TEST_SEED", 1)))


@pytest.fixture(scope="session")
def mapping_python(binary, cluster):
    """Returns the command that starts Python on a node's mapped memory."""
    launch = [binary, "run", "--connect", cluster.nodes[0]["address"]]
    probe = subprocess.run([*launch, "--shm", "--", "true"], capture_output=True, text=True)
    if probe.returncode:
        (pytest.fail if os.environ.get("DMALLOC_MUST_MAP") else pytest.skip)(probe.stderr)
    return lambda node: [*launch, "--node", str(node), "--", sys.executable]
