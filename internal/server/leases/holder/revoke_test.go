package holder

import (
	"bytes"
	"testing"

	"dmalloc/internal/core/leases/cache"
	"dmalloc/internal/server/service"
	"dmalloc/message"
)

// nodeZero is a host that only knows its ID.
type nodeZero struct{ service.Host }

func (nodeZero) ID() message.NodeID { return 0 }

// A write that the cache has acknowledged must reach the log, also if the node is too busy to run the REVOKE of its lease.
func TestRevokeOnBusyNodeKeepsDirtyBytes(t *testing.T) {
	const company = message.CompanyID(1)
	h := New(nodeZero{}, Config{Session: 1, WriteBack: true})
	lease := message.Lease{
		Company:   company,
		Address:   company.Base(),
		Size:      message.PageSize,
		Mode:      "w",
		WriteBack: true,
		Token:     7,
		Session:   1,
		LengthMS:  message.MaxLease,
	}
	now := h.clock.Now()
	h.cache.Granted(lease, now, now)
	fill, _ := h.cache.BeginFill(lease.Address, lease.Size)
	h.cache.EndFill(fill, lease.Address, make([]byte, lease.Size), []cache.Extent{{Address: lease.Address, Size: lease.Size}})

	written := []byte("acknowledged")
	if got := h.cache.Buffer(lease.Address, message.Txn{}, written, h.clock.Now); got != cache.Buffered {
		t.Fatalf("Buffer = %v, want Buffered", got)
	}

	for range maxInflight {
		h.slots <- struct{}{}
	}
	revoke := message.New(message.REVOKE)
	revoke.Company = company
	revoke.Final = 0
	revoke.Value = lease.Session
	revoke.Token = lease.Token
	revoke.Address = lease.Address
	revoke.Size = lease.Size
	var status message.Code
	h.handleRevoke(revoke, func(a *message.Message) { status = a.Status })
	if status != message.Busy {
		t.Fatalf("REVOKE = %v, want Busy", status)
	}

	pieces := h.cache.NextFlush(now)
	if len(pieces) != 1 || !bytes.Equal(pieces[0].Data, written) {
		t.Errorf("the next flush has %v, want one piece with %q", pieces, written)
	}
}
