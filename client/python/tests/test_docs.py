"""Runs the documentation's examples and the benchmark."""

import re
import sys
from concurrent.futures import ThreadPoolExecutor

from harness import PACKAGE, ROOT, run


def examples(page, cluster):
    """Return a page's Python blocks, with the addresses of the cluster."""
    text = re.sub(r"localhost:800(\d)", lambda match: cluster.addresses[int(match[1])], page.read_text("utf-8"))
    return re.findall(r"^```python\n(.*?)^```", text, re.M | re.S)


def check_output(program, **options):
    """Run a program, and compare its output with its `# prints` comments."""
    expected = re.findall(r"# prints (.*)", program)
    assert expected and run(sys.executable, "-c", program, **options).splitlines() == expected


def test_manual(cluster):
    check_output("\n".join(examples(ROOT / "docs/python.md", cluster)))


def test_shared_array_recipe(cluster, mapping_python):
    create, worker, read = examples(ROOT / "docs/recipes.md", cluster)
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


def test_files_are_short():
    files = [path for directory in ("src", "tests", "bench") for path in (PACKAGE / directory).rglob("*.py")]
    assert [path for path in files if path.read_bytes().count(b"\n") > 600] == []
