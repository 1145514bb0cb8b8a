package node_test

import (
	"testing"

	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// A new cluster spreads its registers over the hosts by itself, and keeps what was written meanwhile.
func TestRegistersSpreadWithoutACommand(t *testing.T) {
	for name, kind := range map[string]testcluster.Option{
		"signed":   func(s *message.Settings) { s.Signed, s.RegisterReplicas = true, 4 },
		"acks all": func(s *message.Settings) { s.Acks = "all" },
	} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			const registers = 12
			c := testcluster.Start(t, testcluster.Config{
				Nodes:   5,
				Options: []testcluster.Option{testcluster.Companies(1), kind},
				Node:    func(cfg *node.Config) { cfg.Hosts = []string{"a", "a", "b", "c", "d"} },
			})
			heap, ctx := c.Heap(), t.Context()
			for i := range uint64(registers) {
				testcluster.Must[message.Tag](t)(heap.WriteRegister(ctx, i, []byte("early")))
			}

			c.WaitDirectory("the registers follow the hosts", func(d *message.Directory) bool {
				return len(d.Registers.Sites) > 0 && len(d.Registers.Next) == 0
			})
			for i := range uint64(registers) {
				if got, err := heap.ReadRegister(ctx, i); err != nil || string(got.Value) != "early" {
					t.Errorf("register %d is %q, %v; want %q", i, got.Value, err, "early")
				}
			}
		})
	}
}
