package company

import (
	"testing"

	"dmalloc/message"
)

// reserveSpare returns the RESERVE of transaction n for a block and spare ones.
func reserveSpare(n, size, spare uint64) *message.Message {
	m := txnOp(message.RESERVE, txnNumber(n))
	message.Set(m, message.ReserveRequest{Size: size, Home: 1, Spare: spare})
	return m
}

// takeFrom returns the item that allocates size bytes at an offset in a reservation.
func takeFrom(reservation Result, offset, size uint64) message.Item {
	return message.Item{Kind: message.TakeBlock, Of: reservation.Txn, Address: reservation.Address + message.Addr(offset), Size: size}
}

// wantLatest applies m in the latest format, and checks its code and the company's invariants.
func (d *driver) wantLatest(t *testing.T, want message.Code, m *message.Message) Result {
	t.Helper()
	r := d.doIn(message.LatestFormat, m)
	if r.Code != want {
		t.Fatalf("%s returned %s (%s), want %s", m.Op, r.Code, r.Text, want)
	}
	if err := d.Verify(); err != nil {
		t.Fatal(err)
	}
	return r
}

func TestSpareBlocksAreLimited(t *testing.T) {
	for _, test := range []struct {
		name              string
		format            int
		size, spare, want uint64
	}{
		{"none", message.LatestFormat, 20, 0, 20},
		{"few", message.LatestFormat, 20, 3, 4 * 32},
		{"too many", message.LatestFormat, message.PageSize, 1 << 63, testCapacity / spareDivisor},
		{"a block that fills the company", message.LatestFormat, testCapacity - 1, 1, testCapacity - 1},
		{"previous format", message.PreviousFormat, 20, 3, 20},
	} {
		d := &driver{Company: newTest(1)}
		m := reserveSpare(1, test.size, test.spare)
		for range 2 { // a repeated request gets the same reservation
			if r := d.doIn(test.format, m); r.Code != message.Done || r.Size != test.want || r.Size > SpaceFor(m) {
				t.Errorf("%s: got %d bytes (%s), want %d, and at most the estimate of %d", test.name, r.Size, r.Code, test.want, SpaceFor(m))
			}
		}
	}
}

// RESERVATION1.
func TestCommitFreesTheRestOfAReservation(t *testing.T) {
	d := &driver{Company: newTest(1)}
	r := d.wantLatest(t, message.Done, reserveSpare(1, 100, 50))
	second := takeFrom(r, 160, 5)
	text := message.Item{Kind: message.SetBytes, Address: second.Address, Data: []byte("hello")}
	d.wantLatest(t, message.Done, changeOf(second, text, takeFrom(r, 16, 100)))

	if d.used != 105 || d.count != 2 || len(d.Pending()) != 0 {
		t.Errorf("%d allocations use %d bytes, and %v is pending; want 2, 105 and nothing", d.count, d.used, d.Pending())
	}
	if got := d.Read(read(second.Address, 5)); string(got.Data) != "hello" {
		t.Errorf("the block has %q, want hello", got.Data)
	}
	d.wantLatest(t, message.Conflict, changeOf(takeFrom(r, 320, 16)))
}

// RESERVATION1: the commit of a prepared transaction must still find its reservation.
func TestPreparedBlockLocksItsWholeReservation(t *testing.T) {
	d := &driver{Company: newTest(1)}
	r := d.wantLatest(t, message.Done, reserveSpare(1, message.PageSize, 3))
	d.wantLatest(t, message.Done, prepare(2, takeFrom(r, 0, 16), takeFrom(r, 16, 16)))

	other := takeFrom(r, 2*message.PageSize, 16)
	d.wantLatest(t, message.Conflict, changeOf(other))
	d.wantLatest(t, message.Conflict, prepare(3, other))
	d.wantLatest(t, message.Retry, txnOp(message.ABORT, r.Txn))

	// Just after an upgrade, a new leader may still record the previous format.
	if r := d.doIn(message.PreviousFormat, txnOp(message.COMMITPREPARED, txnNumber(2))); r.Code != message.Done {
		t.Fatal(r)
	}
	if err := d.Verify(); err != nil || d.used != 32 {
		t.Errorf("%d bytes are used, want 32; Verify: %v", d.used, err)
	}
}

// RESERVATION2.
func TestBlocksMustFitTheirReservation(t *testing.T) {
	const page = message.PageSize
	d := &driver{Company: newTest(1)}
	r := d.wantLatest(t, message.Done, reserveSpare(1, page, 3))

	d.wantLatest(t, message.Conflict, changeOf(takeFrom(r, 8, 8)))
	d.wantLatest(t, message.Conflict, changeOf(takeFrom(r, 16, page)))
	d.wantLatest(t, message.Conflict, changeOf(takeFrom(r, 3*page, page+1)))
	d.wantLatest(t, message.Conflict, changeOf(takeFrom(r, 4*page, 16)))

	padded, inPadding := takeFrom(r, 0, page+1), takeFrom(r, page+16, 16)
	d.wantLatest(t, message.InvalidArgument, changeOf(padded, inPadding))
	d.wantLatest(t, message.InvalidArgument, changeOf(inPadding, padded))
	d.wantLatest(t, message.InvalidArgument, changeOf(padded, padded))
	d.wantLatest(t, message.Done, changeOf(padded, takeFrom(r, 2*page, 2*page)))
}

// A client of the previous release repeats a keyed transaction that a newer one has begun.
func TestRetryWithoutSpareBlocksIsRefused(t *testing.T) {
	d := &driver{Company: newTest(1)}
	numbered := func(spare uint64) *message.Message {
		m := reserveSpare(1, 16, spare)
		m.Client = message.ClientID{9}
		m.Seq = 1
		return m
	}
	d.wantLatest(t, message.Done, numbered(2))
	d.wantLatest(t, message.Unsupported, numbered(0))
	if r := d.wantLatest(t, message.Done, numbered(2)); r.Size != 48 {
		t.Errorf("the retry got %d bytes, want 48", r.Size)
	}
}
