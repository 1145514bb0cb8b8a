# Runs tests with the race detector. The steps race-integration and race-long have those of package integration.
selected=$(raced_packages | grep -vx ./internal/integration | this_part)
tested race_test $selected
