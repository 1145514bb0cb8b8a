"""Installs the package as users do. No test contacts a package index."""

import shutil
import sys

import pytest

from harness import PACKAGE, run

PIP = [sys.executable, "-m", "pip", "--isolated", "--disable-pip-version-check", "--no-cache-dir"]
OFFLINE = ["--no-index", "--no-build-isolation"]
PROGRAM = """
import importlib.metadata, pathlib, sys
sys.path.insert(0, sys.argv[1])
import dmalloc

assert pathlib.Path(sys.argv[1], "dmalloc", "py.typed").exists()
assert importlib.metadata.version("dmalloc") == dmalloc.__version__
assert all("extra ==" in requirement for requirement in importlib.metadata.requires("dmalloc"))
with dmalloc.connect(sys.argv[2], timeout=120) as heap:
    block = heap.malloc(8)
    heap.atomically(lambda tx: tx.block(block).add(0, 5))
    assert block.load() == 5
    heap.arrays()
    try:
        heap.put_array("m", [1])
    except ImportError as error:
        print(error)
"""


@pytest.fixture
def source(tmp_path):
    """A copy of the package, because a build writes into its source directory."""
    ignore = shutil.ignore_patterns(".*", "__pycache__", "build", "dist", "*.egg-info")
    return shutil.copytree(PACKAGE, tmp_path / "repository/client/python", ignore=ignore)


def install_and_use(requirement, tmp_path, cluster):
    run(*PIP, "install", *OFFLINE, "--target", tmp_path / "site", requirement, cwd=tmp_path, env={"PYTHONPATH": ""})
    # -I and -S hide the checkout and all other packages, including NumPy.
    output = run(sys.executable, "-I", "-S", "-c", PROGRAM, tmp_path / "site", cluster.addresses[0], cwd=tmp_path)
    assert "pip install numpy" in output


def test_wheel_works_without_numpy(source, tmp_path, cluster):
    run(*PIP, "wheel", *OFFLINE, source, cwd=tmp_path, env={"PYTHONPATH": ""})
    install_and_use(*tmp_path.glob("dmalloc-*-py3-none-any.whl"), tmp_path, cluster)


def test_git_url(source, tmp_path, cluster):
    repository = source.parents[1]
    git = ["git", "-c", "user.name=test", "-c", "user.email=test@example.invalid", "-c", "commit.gpgsign=false"]
    for arguments in (["init"], ["add", "client"], ["commit", "-m", "test"]):
        run(*git, *arguments, cwd=repository)
    install_and_use(f"git+{repository.as_uri()}#subdirectory=client/python", tmp_path, cluster)
