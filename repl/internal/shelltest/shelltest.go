package shelltest

import (
	"bytes"
	"context"
	"strings"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/client/api"
	"dmalloc/repl"
	_ "dmalloc/repl/features" // registers the commands
	"dmalloc/repl/internal/stub"
)

// Cluster is a stub.Cluster, or a type that embeds one.
type Cluster interface {
	api.Heap
	client.Launcher
}

// Run runs a shell on c, and returns its exit status, standard output and standard error.
func Run(t *testing.T, c Cluster, o repl.Options) (status int, out, err string) {
	t.Helper()
	var stdout, stderr bytes.Buffer
	o.Heap = c
	o.Control = c
	o.Ungrouped = true // the stub has no batches
	o.Out = &stdout
	o.Err = &stderr
	if o.In == nil {
		o.In = strings.NewReader("")
	}

	status = repl.Run(t.Context(), o)
	return status, stdout.String(), stderr.String()
}

// Transcript runs a script, and returns its standard output followed by its standard error.
func Transcript(t *testing.T, c *stub.Cluster, output, script string) string {
	t.Helper()
	begin := func(context.Context) (repl.Transaction, error) { return c.Transaction(), nil }
	_, out, err := Run(t, c, repl.Options{In: strings.NewReader(script), Output: output, Begin: begin})
	return out + err
}
