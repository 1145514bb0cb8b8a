# Checks the style and the types of the Python client, and lints the other Python programs.
client/python/check.sh --lint
pyflakes3 cmd/dmalloc/testdata/programs internal/lab/bench/keep
