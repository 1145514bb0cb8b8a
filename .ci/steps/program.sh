# Runs the long tests of the built program: processes, signals, terminals, namespaces, paging and Chromium. The step scenarios
# has TestClientScenarios.
install_node_modules
files=$(tagged long ./cmd/dmalloc && tagged long ./internal/e2e)
names=$(test_names <<<"$files" | grep -vx TestClientScenarios | this_part)
selected=$(xargs grep -lwF "$names" <<<"$files" | packages)
tested go test -tags long -timeout 45m -run "$(exactly <<<"$names")" $selected
