# Runs the Go client, the Python package and /client.js through the table of failure scenarios.
names=$(sed -nE 's/^\t\tname: +"(.*)",$/\1/p' internal/e2e/scenarios_test.go | this_part | exactly)
# go test does not know that the result depends on the Python source.
tested go test -tags long -count=1 -timeout 20m -run "^TestClientScenarios\$/$names" ./internal/e2e
