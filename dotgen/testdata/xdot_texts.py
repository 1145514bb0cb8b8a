"""Reads a graph from standard input as xdot does, and prints its texts and tooltips as JSON. It needs no display.

The exit status is 3 if xdot is not installed.
"""
import importlib.util
import json
import os
import re
import subprocess
import sys
import types

installed = importlib.util.find_spec("xdot")
if installed is None:
    sys.exit(3)

# Importing these two packages would create windows, so they are replaced with empty ones that have the same modules.
root = os.path.dirname(installed.origin)
for name, path in ("xdot", root), ("xdot.ui", os.path.join(root, "ui")):
    sys.modules[name] = types.ModuleType(name)
    sys.modules[name].__path__ = [path]
elements = importlib.import_module("xdot.ui.elements")
importlib.import_module("xdot.dot.parser")
parser = importlib.import_module("xdot.ui._xdotparser" if os.path.exists(root + "/ui/_xdotparser.py") else "xdot.dot.parser")

drawn = subprocess.run(["dot", "-Txdot"], stdout=subprocess.PIPE, check=True).stdout
banner = subprocess.run(["dot", "-V"], stderr=subprocess.PIPE, text=True, check=True).stderr
options = {}
if "graphviz_version" in parser.XDotParser.__init__.__code__.co_varnames:  # since xdot 1.2
    options["graphviz_version"] = re.search(r"version (\S+)", banner)[1]
graph = parser.XDotParser(drawn, **options).parse()

items = [graph, *graph.nodes, *graph.edges]
texts = [shape.t for item in items for shape in item.shapes if isinstance(shape, elements.TextShape)]
markups = [item.tooltip for item in items if getattr(item, "tooltip", None)]
markups = [m.decode() if isinstance(m, bytes) else m for m in markups]
tooltips = [elements.Pango.parse_markup(markup, -1, "\0").text for markup in markups]
json.dump({"texts": texts, "tooltips": tooltips}, sys.stdout)
