# Runs the README's test command, including the slow tests that it skips by default.
tested ./test.sh -tags thorough
