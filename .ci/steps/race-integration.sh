# Runs the quick integration tests with the race detector. They use virtual time, so they tolerate the lowest priority.
names=$(test_files . internal/integration | test_names | grep -vxFf <(long_tests internal/integration) | this_part | exactly)
tested race_test -run "$names" ./internal/integration
