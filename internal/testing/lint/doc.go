// Package lint is a test that holds the house together: which package may import which, what the pure core keeps
// away from, and how every package introduces itself. It reads the source with go/parser, files behind build tags
// too, and needs neither the go command nor a package that compiles.
//
//	cmd/dmalloc ─▶ repl ─▶ internal/lab ─▶ internal/server ─▶ client ─▶ internal/transport, certs
//	           └─▶ internal/cluster ──────────────────────────▶ │                  │
//	           └─▶ node ─▶ internal/server                      ▼                  ▼
//	                                     pure: internal/core, block, election, dotgen ─▶ message
//
//	LINT1  arrows   A package imports only packages of its own group and of groups further in (rules_test.go has them).
//	LINT2  aliases  client, certs and message have a name for each internal type that their API mentions.
//	LINT3  pure     The core starts no goroutine and imports nothing that could wait, roll dice or touch the world. Only
//	                cache has a lock.
//	LINT4  heavy    Each heavy dependency is imported by one package.
//	LINT5  comment  Every package has its comment in doc.go; a command has it in main.go.
//	LINT6  labels   Promises in a doc.go begin with the package's name, and no two have the same name.
//	LINT7  name     No package is called util.
//	LINT8  length   No file has over 600 lines, tests aside.
//
// Test files may import whatever they like. Each complaint says what to do about it.
//
// It does not see whether code depends on the order of a map; tests of the pure packages do.
package lint
