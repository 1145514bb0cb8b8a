package web

import (
	"context"

	"dmalloc/client"
	"dmalloc/message"
)

// Feature is what a package contributes to the server: its routes, and what the OpenAPI description (GET /openapi.json) needs to
// describe them. That description has a named JSON schema for each type in a request or response. The names become type names in
// generated clients, so they must not change. TestSchemasAreNamed says which ones a new route has to add.
type Feature struct {
	Routes     []Route
	PathParams map[string]PathParam // by placeholder; {addr}, {id} and {name} have defaults

	// The server merges each of these maps over all features. If several features return a type, only one of them lists it.
	TypeNames  map[string]string // maps a Go type in a response, as %T prints it, to the name of its schema
	Schemas    map[string]object // by name, the schemas that cannot be derived, because the type has a custom encoder or parser
	Properties map[string]object // by SCHEMA.PROPERTY, replacements for derived schemas; a property that holds raw JSON needs one

	NeverDropped []string                  // path prefixes that are exempt from the fault `drop replies`
	Gauges       map[string]func() float64 // by metric name
	Close        func()                    // stops the feature's goroutines and waits for them; it may be nil, and may be called twice
}

// Heap is what the server itself needs of the node's client. Each feature declares its own interface, which Config.Heap and the
// results of Idempotent must implement too; features.Heap combines them. Errors carry a message.Code, which determines the status.
// Every method returns soon after its context ends.
type Heap interface {
	// InDoubt returns the sequence number of the last allocation, add or compare-and-swap with an unknown outcome, or 0. If it
	// changes during a failed request, the server warns the caller that a retry could apply the request twice.
	InDoubt() uint64
	Named(ctx context.Context, name string) (message.Addr, error) // NotAllocated if no allocation has the name
	// Directory returns the cluster's metadata. The server takes the nodes' HTTP addresses from it.
	Directory(ctx context.Context) (*message.Directory, error)
	// Decided is Directory with a linearizable read.
	Decided(ctx context.Context) (*message.Directory, error)
	// Idempotent returns a view of the heap that sends its next request as the first request of the client id. The cluster applies that
	// request only once, however often it is retried.
	Idempotent(id message.ClientID, a client.Attempt) Heap
	// Pin returns the result of lookUp. On a heap from Idempotent, the cluster stores the first result, and every retry gets that
	// one. label tells the lookups of one request apart.
	Pin(ctx context.Context, label string, lookUp func() ([]byte, error)) ([]byte, error)
}

// PathParam describes a placeholder in a path.
type PathParam struct {
	Schema object
	About  string
}

var registered []func() Feature

// Register adds features, in the order of the index. Call it only during initialization. Every Server calls the functions
// again, so a feature can keep state for one server.
func Register(features ...func() Feature) { registered = append(registered, features...) }

// newFeatures instantiates the registered features, followed by the server's own routes.
func newFeatures() (all []Feature) {
	for _, f := range registered {
		all = append(all, f())
	}
	return append(all, serverFeature())
}
