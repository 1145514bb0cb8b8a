package web

// feature is what a package contributes to the server. Schema names become type names in generated clients, so they must not
// change. TestSchemasAreNamed says which ones a new route has to add.
type feature struct {
	routes     []route
	pathParams map[string]pathParam // by placeholder; {addr}, {id} and {name} have defaults

	// These three are merged over all features, so one feature names a type that several return.
	typeNames  map[string]string // the schema names of the Go types in responses, as %T prints them
	schemas    map[string]object // by name: those that cannot be derived, because of a custom encoder or parser
	properties map[string]object // overrides by SCHEMA.PROPERTY; every property that holds raw JSON needs one

	neverDropped []string                  // path prefixes that are exempt from the fault `drop replies`
	gauges       map[string]func() float64 // by metric name
	close        func()                    // stops the feature's goroutines and waits for them; it may be nil, and may be called twice
}

// pathParam describes a placeholder in a path.
type pathParam struct {
	schema object
	about  string
}

var registered []func() feature

// Register adds features, in the order of the index. Call it only during initialization. Every Server calls the functions
// again, so a feature can keep state for one server.
func Register(features ...func() feature) { registered = append(registered, features...) }

// newFeatures instantiates the registered features, followed by the server's own routes.
func newFeatures() (all []feature) {
	for _, f := range registered {
		all = append(all, f())
	}
	return append(all, serverFeature())
}
