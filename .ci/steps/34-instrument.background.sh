# Builds what the next stage needs: fuzzers, tests for the race detector, and packages.
lower_priority 19
build_fuzzers
go list -export -test -tags long -race $(raced_packages) >/dev/null
build_packages
