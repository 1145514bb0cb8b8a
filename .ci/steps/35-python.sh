# Checks the Python client, with the oldest and the newest supported Python.
build_program
DMALLOC_TEST_BINARY=$work/dmalloc client/python/check.sh --all | tee "$work/python.log"
sed -n 's/^SKIPPED /the Python client: skipped /p' "$work/python.log" >>"$work/unchecked"
