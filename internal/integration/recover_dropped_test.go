package integration_test

import (
	"bytes"
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/client"
	"dmalloc/internal/server/company/owner"
	"dmalloc/internal/server/service"
	"dmalloc/internal/server/tables/fence"
	"dmalloc/internal/testing/slow"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
)

// A replica that has missed a drop brings the keys back. The nodes free them, and nothing else (FENCE7).
func TestRecoveryFreesTheKeysOfADroppedTable(t *testing.T) {
	slow.Thorough(t)
	t.Parallel()
	for _, name := range []string{"recover", "salvage"} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			const keys = 600 // more than one log entry deletes
			c, ctx := testcluster.New(t, 5, testcluster.Companies(1)), t.Context()
			d := testcluster.Must[*message.Directory](t)(c.Dial(0).Decided(ctx))
			owners := d.Company(1).Owners
			h := c.Dial(owners[0].Node)
			fill := func(table string) {
				file := []byte("key,value\n")
				for i := range keys {
					file = fmt.Appendf(file, "k%d,1\n", i)
				}
				testcluster.Must[client.Imported](t)(h.ImportTable(ctx, table, bytes.NewReader(file), client.ImportOptions{Create: true}))
			}
			drop := func(table string) {
				if n, err := h.TableCount(ctx, table, ""); n != keys {
					t.Fatalf("%s has %d keys: %v", table, n, err)
				}
				if err := h.DropTable(ctx, table); err != nil {
					t.Fatal(err)
				}
			}
			fill("kept")
			fill("dropped")
			time.Sleep(time.Second)
			c.Kill(owners[0].Node)
			drop("dropped")
			if name == "salvage" {
				time.Sleep(time.Second)
				others := slices.DeleteFunc(d.Company(0).OwnerNodes(), func(n message.NodeID) bool { return slices.Contains(d.Company(1).OwnerNodes(), n) })
				c.Kill(others[0])
				file, _, err := c.Salvage(others[0], owners[0].Node) // a current directory, and a stale company
				if err != nil {
					t.Fatal(err)
				}
				h = testcluster.New(t, 3, testcluster.Companies(1)).Dial(0)
				saved, err := h.LoadSnapshot(ctx, bytes.NewReader(file), nil)
				if err == nil {
					_, err = h.Restore(ctx, saved.ID)
				}
				if err != nil {
					t.Fatal(err)
				}
			} else {
				c.Kill(owners[1].Node, owners[2].Node)
				c.Restart(owners[0].Node)
				time.Sleep(3 * time.Second)
				testcluster.Must[client.Recovery](t)(h.Recover(ctx, 1, true))
			}
			fill("dropped") // another table, with the same name
			time.Sleep(5 * time.Second)
			drop("kept")
			drop("dropped")
			if x := testcluster.Must[[]client.Company](t)(h.Companies(ctx))[1]; x.InTables > 0 {
				t.Errorf("no table is left, but company %s stores %d bytes of keys", x.ID, x.InTables)
			}
		})
	}
}

// laggingHost is a node with one replica, and a directory that the test chooses.
type laggingHost struct {
	service.Host
	ctx       context.Context //nolint:containedctx // the lifetime of the node
	directory *message.Directory
	replica   *owner.Replica
}

func (h *laggingHost) Context() context.Context      { return h.ctx }
func (h *laggingHost) Directory() *message.Directory { return h.directory }
func (h *laggingHost) Replicas() []*owner.Replica    { return []*owner.Replica{h.replica} }

// Keys stay if their table is newer than the node's directory, or if a restore brings it back just before the deletion (FENCE7).
func TestKeysOfAListedTableAreNotFreed(t *testing.T) {
	t.Parallel()
	for _, name := range []string{"created", "restored"} {
		testcluster.Subtest(t, name, func(t *testing.T) {
			c, ctx := testcluster.New(t, 1, testcluster.Companies(1)), t.Context()
			h := c.Dial(0)
			testcluster.Must[client.Imported](t)(h.ImportTable(ctx, "t", strings.NewReader("key,value\na,1\n"), client.ImportOptions{Create: true}))
			saved := testcluster.Must[client.CreatedSnapshot](t)(h.Snap(ctx, ""))
			restore := func() {
				if _, err := h.Restore(ctx, saved.ID); err != nil {
					t.Fatal(err)
				}
			}
			restore() // only later generations are searched
			d := testcluster.Must[*message.Directory](t)(h.Decided(ctx))
			running, stop := context.WithTimeout(ctx, 10*time.Second)
			defer stop()
			host := &laggingHost{ctx: running, directory: d.Clone(), replica: testcluster.Private[*owner.Host](c.Nodes[0]).Replica(1)}
			host.directory.Tables = nil
			reads := 0
			fence.New(host, nil, func(context.Context) (*message.Directory, error) {
				if reads++; name == "created" {
					host.directory = d
				} else if reads == 1 {
					restore()
				}
				return host.directory, nil
			}).Service().Run()
			if n, err := h.TableCount(ctx, "t", ""); n != 1 || reads == 0 {
				t.Errorf("%d keys after %d reads of the directory: %v", n, reads, err)
			}
		})
	}
}
