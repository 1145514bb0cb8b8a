"""Runs the documentation's examples and the benchmark."""

import contextlib
import json
import re
import sqlite3
import subprocess
import sys
import types
from concurrent.futures import ThreadPoolExecutor

import pytest

import dmalloc
from harness import PACKAGE, PATIENCE, ROOT, run


def examples(page, cluster, heading=None):
    """Return the Python blocks of a page or of one of its sections, with the addresses of the cluster."""
    text = re.sub(r"localhost:800(\d)", lambda match: cluster.addresses[int(match[1])], page.read_text("utf-8"))
    if heading:
        text = text.split(f"\n## {heading}\n")[1].partition("\n## ")[0]
    return re.findall(r"^```python\n(.*?)^```", text, re.M | re.S)


def check_output(program, **options):
    """Run a program, and compare its output with its `# prints` comments."""
    expected = re.findall(r"# prints (.*)", program)
    assert expected and run(sys.executable, "-c", program, **options).splitlines() == expected


def test_manual(cluster, tmp_path):
    for _ in range(2):  # a program must survive its second start
        check_output("\n".join(examples(ROOT / "docs/python.md", cluster)), cwd=tmp_path)


# The instance saves a put, and is killed before it answers. Another program then changes the database.
CRASH = """
import os, sys
def crashing(namespace, write, **options):
    def save_and_die(call):
        write(call)
        with contextlib.closing(sqlite3.connect(sys.argv[3])) as db, db:
            db.execute("UPDATE documents SET body = replace(body, 'soup', 'stew')")
        os.kill(os.getpid(), 9)
    return serve(namespace, write=save_and_die, **options)
heap = dmalloc.connect(sys.argv[1])
serve, heap.pager = heap.pager, crashing
with sqlite_pager(heap, *sys.argv[2:]):
    print(flush=True)
    sys.stdin.read()
"""


@pytest.fixture
def sqlite_example(cluster):
    """The part of the manual's pager example that defines sqlite_pager, and that function."""
    (block,) = (block for block in examples(ROOT / "docs/python.md", cluster) if "sqlite3" in block)
    source, names = "import dmalloc\n" + block.partition("\nmenus =")[0], {}
    exec(source, names)
    return source, names["sqlite_pager"]


def test_sqlite_pager_through_a_takeover(cluster, direct, name, sqlite_example, tmp_path):
    (source, sqlite_pager), path = sqlite_example, tmp_path / "db"
    space = direct.create_namespace(name, "custom")
    command = [sys.executable, "-c", source + CRASH, cluster.addresses[0], name, path]
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with subprocess.Popen(command, cwd=PACKAGE / "src", **pipes) as first, contextlib.ExitStack() as stack:
        assert first.stdout.readline()
        stack.enter_context(sqlite_pager(direct, name, path))
        db = stack.enter_context(contextlib.closing(sqlite3.connect(path, isolation_level=None)))

        def dishes():
            saved = json.loads(db.execute("SELECT body FROM documents").fetchone()[0])["entries"]
            return [[entry["dish"] for entry in entries] for entries in (saved, space.read("a").entries)]

        space.put("a", [{"dish": "soup"}])
        assert first.wait(PATIENCE) == -9
        assert dishes() == [["stew"]] * 2  # the repeated call did not overwrite the newer version
        db.execute("UPDATE documents SET body = replace(body, 'stew', 'curry')")
        space.edit("a", dmalloc.Edit().add({"dish": "rice"}))
        assert dishes() == [["curry", "rice"]] * 2  # nor did an edit of the stale cache


def test_sqlite_pager_saves_nothing_without_the_lock(sqlite_example, tmp_path):
    heap = types.SimpleNamespace(pager=lambda _, **options: types.SimpleNamespace(active=False, **options))
    pager = sqlite_example[1](heap, "n", tmp_path / "db")
    call = dmalloc.PagerCall("id", "put", "a", {}, 0, proposed=dmalloc.Document())
    with pytest.raises(RuntimeError, match="taken over"):
        pager.write(call)
    with pytest.raises(dmalloc.NoDocument):
        pager.load(call)


@pytest.mark.parametrize("heading", ["Work queue", "Leader election", "Watched configuration"])
def test_recipe(cluster, heading):
    (program,) = examples(ROOT / "docs/recipes.md", cluster, heading)
    check_output(program, env={"DMALLOC_HTTP": ",".join(cluster.addresses)})


def test_shared_array_recipe(cluster, mapping_python):
    create, worker, read = examples(ROOT / "docs/recipes.md", cluster, "Shared array")
    env = {"DMALLOC_HTTP": ",".join(cluster.addresses)}
    run(sys.executable, "-c", create, env=env)
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda node: run(*mapping_python(node), "-c", worker, str(node), env=env), range(2)))
    check_output(read, env=env)


def test_readme(cluster):
    check_output("\n".join(examples(PACKAGE / "README.md", cluster)))


def test_benchmark(binary):
    command = [sys.executable, PACKAGE / "bench/arrays.py", "--mib", "1", "--rounds", "1", "--pause", "0"]
    assert "| Python / Go |" in run(*command, env={"DMALLOC_TEST_BINARY": binary})
