// Command crossvet runs the analyzers of go vet for the system that GOOS and GOARCH name.
//
// go vet itself first compiles every dependency for that system, which takes several minutes. This driver type-checks the
// source instead. Build it for this machine, and set GOOS when you run it:
//
//	go build -o bin/crossvet ./internal/testing/crossvet
//	GOOS=darwin GOARCH=arm64 CGO_ENABLED=0 bin/crossvet ./...
package main

import (
	"golang.org/x/tools/go/analysis/multichecker"
	"golang.org/x/tools/go/analysis/suite/vet"
)

func main() { multichecker.Main(vet.Suite...) }
