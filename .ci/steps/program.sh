# Runs the long tests of the built program: processes, signals, terminals, namespaces, paging and Chromium.
install_node_modules
names=$(long_tests cmd/dmalloc | this_part | exactly)
tested go test -tags long -timeout 45m -run "$names" ./cmd/dmalloc
