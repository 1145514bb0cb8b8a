# Runs the long tests: processes, signals, terminals, namespaces, paging, Chromium and exhaustive searches.
install_node_modules
names=$(tagged long | test_names)
# One package at a time, because a search that uses every processor would starve the tests that run on the real clock.
tested go test -tags long -p 1 -timeout 45m -run "^($names)\$" $(long_packages)
