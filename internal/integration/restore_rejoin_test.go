package integration_test

import (
	"strings"
	"testing"

	"dmalloc/internal/testing/testcluster"
)

// The restored companies start without a node that is down. They tolerate no failure until it has rejoined them.
func TestReviveWaitsForRestoredCompanies(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		l := newShellLauncher(t, 3, testcluster.Companies(2))
		l.do("snap", "kill 2", "snap restore last --yes")
		if out := l.do("revive 2"); !strings.Contains(out, "caught up") {
			t.Fatalf("revive: %s", out)
		}
		for _, c := range ok(l.conn.Status(t.Context()))(t).Companies {
			if len(c.Owners) != 3 {
				t.Errorf("company %s has the owners %v, although node 2 has caught up", c.ID, c.Owners)
			}
		}
	})
}
