# Runs go vet on the source and the tests.
go vet -tags long ./... ./client/python/bench/testdata/goclient
go vet -tags planted $(grep -rlE --include='*.go' '^//go:build planted\b' . | packages)
