# Runs the matrix's sequences of operations.
tested go test -tags long -timeout 30m -run '^TestMatrixSequences$' ./internal/integration
