package web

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
