# Checks the Python client.
build_program
DMALLOC_TEST_BINARY=$work/dmalloc client/python/check.sh | tee "$work/python.log"
sed -n 's/^SKIPPED /the Python client: skipped /p' "$work/python.log" >>"$work/unchecked"
