"""Runs the documentation's examples and the benchmark."""

import re
import sys

from harness import PACKAGE, ROOT, run


def check_examples(page, cluster, python):
    """Run a page's Python blocks as one program, and compare its output with the `# prints` comments."""
    program = "\n".join(re.findall(r"^```python\n(.*?)^```", page.read_text("utf-8"), re.M | re.S))
    program = re.sub(r"localhost:800(\d)", lambda match: cluster.addresses[int(match[1])], program)
    expected = re.findall(r"# prints (.*)", program)
    assert expected and run(*python, "-c", program).splitlines() == expected


def test_manual(cluster, mapping_python):
    check_examples(ROOT / "docs/python.md", cluster, mapping_python(0))


def test_batches_page(cluster):
    check_examples(ROOT / "docs/batches.md", cluster, [sys.executable])


def test_readme(cluster):
    check_examples(PACKAGE / "README.md", cluster, [sys.executable])


def test_benchmark(binary):
    command = [sys.executable, PACKAGE / "bench/arrays.py", "--mib", "1", "--rounds", "1", "--pause", "0"]
    assert "| Python / Go |" in run(*command, env={"DMALLOC_TEST_BINARY": binary})


def test_files_are_short():
    files = [path for directory in ("src", "tests", "bench") for path in (PACKAGE / directory).rglob("*.py")]
    assert [path for path in files if path.read_bytes().count(b"\n") > 600] == []
