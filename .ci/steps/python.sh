# Checks the style and the types of the Python client, and lints the other Python programs.
client/python/check.sh --lint
pyflakes3 .ci docs dotgen/testdata internal/e2e/testdata/{programs,scenarios} cmd/dmalloc-bench/internal/keep
