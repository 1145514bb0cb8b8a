// Package lint is an architecture test. It enforces the layers and the feature boundaries that
// docs/design/architecture.md describes. It reads the source with go/parser, including files behind build tags, and needs
// neither the go command nor code that compiles.
//
//	LINT1   imports  A package imports only from its own layer and the layers below (see groups in rules_test.go).
//	LINT2   aliases  client, certs and message declare an alias for each internal type that their API mentions.
//	LINT3   pure     The core starts no goroutine and uses no I/O, clock or randomness. Only cache and pagestore have locks.
//	LINT4   heavy    Each large dependency is imported by one package.
//	LINT5   comment  Every package has its comment in doc.go; a command has it in main.go.
//	LINT6   labels   The label of an invariant in a doc.go begins with the package's name, and is unique.
//	LINT7   name     No package is called util.
//	LINT10  node     No type but the adapter for service.Host holds a *Node.
//	LINT11  tests    Only five test binaries contain a node: cmd/dmalloc, node, and internal/daemon, e2e and integration.
//	LINT12  shell    Below repl, only package features imports a package that contributes commands.
//	LINT13  routes   Below internal/server/web, only package features imports a package that contributes routes.
//
// Otherwise test files may import anything. No rule limits the size of a file or a type. Each complaint says how to fix it.
//
// The test cannot see whether code depends on the iteration order of a map; the tests of the pure packages check that.
package lint
