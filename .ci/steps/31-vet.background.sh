# Runs go vet on the source and the tests.
lower_priority 19
go vet -tags long ./... ./client/python/bench/testdata/goclient
go vet -tags planted $(grep -rlE --include='*.go' '^//go:build planted\b' . | packages)
