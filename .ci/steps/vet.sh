# Runs go vet on the source and the tests.
in_each_module go vet -tags long ./...
go vet ./client/python/bench/testdata/goclient
go vet -tags planted $(grep -rlE --include='*.go' '^//go:build planted\b' . | packages)
