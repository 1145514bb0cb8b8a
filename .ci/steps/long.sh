# Runs the long tests of the other packages: the launcher's processes, the C library and exhaustive searches. The step program has
# those of the program, and the matrix has the steps sequences and cells.
install_node_modules
names=$(long_tests . | grep -vx -e TestMatrixSequences -e TestFullMatrix | exactly)
selected=$(long_packages | grep -vx -e ./cmd/dmalloc -e ./internal/e2e | this_part)
# One package at a time, because a search that uses every processor would starve the tests that run on the real clock.
tested go test -tags long -p 1 -timeout 45m -run "$names" $selected
