# Tests the Python client, with the oldest and the newest supported Python.
build_program
files=$(cd client/python && printf '%s\n' tests/test_*.py | this_part)
DMALLOC_TEST_BINARY=$work/dmalloc client/python/check.sh --all $files | tee "$work/pytest.log"
sed -n 's/^SKIPPED /the Python client: skipped /p' "$work/pytest.log" >>"$work/unchecked"
