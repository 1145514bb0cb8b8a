package integration_test

import (
	"context"
	"encoding/json"
	"testing"

	"dmalloc/client"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// testCluster is one node in this process that owns several companies.
type testCluster struct {
	*testcluster.Cluster
	t   *testing.T
	ctx context.Context //nolint:containedctx // it lives for one test
}

func startCluster(t *testing.T, companies int, memory uint64) *testCluster {
	t.Helper()
	c := testcluster.New(t, 1, testcluster.Companies(companies), func(s *message.Settings) { s.Memory = memory })
	return &testCluster{c, t, testContext(t)}
}

func (c *testCluster) dial() *client.Conn { return c.Dial(0) }

// makeTable makes a table whose values have a type such as "int".
func (c *testCluster) makeTable(h *client.Conn, name, key, value string) {
	c.t.Helper()
	ok(h.MakeTable(c.ctx, message.Table{Name: name, Key: key, Types: []json.RawMessage{json.RawMessage(`"` + value + `"`)}}))(c.t)
}

// ok returns the result of a call, and ends the test if the call failed.
func ok[T any](v T, err error) func(*testing.T) T {
	return func(t *testing.T) T {
		t.Helper()
		check(t, err)
		return v
	}
}
