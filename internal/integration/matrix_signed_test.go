//go:build long && !race

package integration_test

import (
	"testing"

	"dmalloc/internal/testing/matrix"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// Two of five nodes are lost, which leaves too few for signed registers until one is added.
func TestRecoverSignedRegistersWithANewNode(t *testing.T) {
	op := matrixOperationNamed(t, "recover registers")
	signed := func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, 4 }
	*testcluster.Field[[]testcluster.Option](&op, "options") = []testcluster.Option{signed}
	r := matrix.Run(t, matrix.Config{Operation: op, Seed: 1, Only: []string{"registers"}})
	for name, findings := range r.Findings {
		if len(findings) > 0 {
			t.Errorf("%s: %v\n%s", name, findings, r.Story)
		}
	}
}
