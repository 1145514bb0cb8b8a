# Runs the long integration tests with the race detector.
install_node_modules
tested race_test -run "$(long_tests internal/integration | exactly)" ./internal/integration
