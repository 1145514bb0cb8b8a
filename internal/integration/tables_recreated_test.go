package integration_test

import (
	"net/http"
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
)

// A request that reaches a dropped table must not advise dropping its name, which may belong to a new table.
func TestRefusalsOfARecreatedTable(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		c := startBasisCluster(t, 3)
		basis := c.basis()
		c.recreate()

		for _, text := range []string{incrementA, "PUT /v1/tables/t/a 1"} {
			w := c.keyed(basis, text).send(1)
			body := w.Body.String()
			explains := strings.Contains(body, "Idempotency-Basis is outdated") && strings.Contains(body, "new Idempotency-Key")
			if w.Code != http.StatusNotFound || !explains || strings.Contains(body, "kv drop") {
				t.Errorf("%s returned %d %s, want 404 with the advice to use a new key, and none to drop the table", text, w.Code, body)
			}
		}
	})
}
