# Runs the matrix's fixed cells, divided by operation.
matrix() { go test -tags long -timeout 80m ./internal/integration "$@"; }

# The subtests of an operation are its seeds. A pattern that matches none of them lists the operations without running them.
operations=$(matrix -v -run '^TestFullMatrix$/./^$' | sed -n 's#^=== RUN  *TestFullMatrix/##p' | this_part | exactly)
tested matrix -run "^TestFullMatrix\$/$operations"
