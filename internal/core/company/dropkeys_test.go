package company

import (
	"fmt"
	"strings"
	"testing"

	"dmalloc/internal/core/tables/slots"
	"dmalloc/message"
)

const doomed, spared = "table-01", "table-02"

func dropKeysOf(table string, option uint64) message.Item {
	return message.Item{Kind: message.DropKeys, Key: []byte(table + "\x01"), Last: []byte(table + "\xff"), Value: option}
}

func totalOf(table string, conflict uint64) *message.Message {
	return message.NewScan(message.ScanTotal, []byte(table+"\x01"), []byte(table+"\x02"), 1, conflict)
}

// fillTable sets n keys in scattered order, so that their values are not adjacent.
func (d *driver) fillTable(t *testing.T, table, prefix string, n, size int) {
	t.Helper()
	for i := range n {
		d.mustAt(t, 0, changeOf(setValue(fmt.Sprint(table, "\x01", prefix, i*7919%n), size)), message.Done)
	}
}

func TestDropKeysWorksInBoundedSteps(t *testing.T) {
	for name, x := range map[string]struct {
		prefix         string
		n, size, steps int
	}{
		"scattered values": {"", message.MaxItems + 500, 20, 2},
		"long keys":        {strings.Repeat("k", 1000), 1100, 0, 3},
		"large values":     {"", 20, message.MaxValue, 2},
	} {
		t.Run(name, func(t *testing.T) {
			d := &driver{Company: New(Config{ID: 1, Capacity: 64 << 20})}
			d.fillTable(t, spared, "", 10, 20)
			before := d.Status().Used
			d.fillTable(t, doomed, x.prefix, x.n, x.size)
			frozen, left, steps := d.Snapshot(), uint64(x.n), 0
			for ; left > 0; steps++ {
				a := d.applyAt(0, changeOf(dropKeysOf(doomed, 0)))
				got, feed := a.Results[0].View().DropKeysReply(), []byte(nil)
				for _, k := range a.Keys {
					if k.Version != 0 || k.Before == 0 || !strings.HasPrefix(k.Key, doomed) {
						t.Fatalf("the key change is %+v", k)
					}
					feed = message.AppendFeedRow(feed, &message.FeedRow{Key: []byte(k.Key), Index: a.Index, Before: k.Before})
				}
				if got.Deleted == 0 || got.Deleted+got.Left != left || len(a.Keys) != int(got.Deleted) || len(feed) > message.MaxData {
					t.Fatalf("of %d keys: %+v, with %d changes in %d bytes", left, got, len(a.Keys), len(feed))
				}
				left = got.Left
				d.reload(t)
			}
			if others := d.Read(totalOf(spared, 0)).ScanPage().Count; steps != x.steps || d.Status().Used != before || others != 10 || frozen.keys.Len() != x.n+10 {
				t.Errorf("%d steps left %d bytes in use (want %d), %d other keys, and %d keys in the snapshot", steps, d.Status().Used, before, others, frozen.keys.Len())
			}
		})
	}
}

func TestDropKeysIsQuietOnlyAfterTheMarker(t *testing.T) {
	d := &driver{Company: newTest(1)}
	for _, want := range []int{3, 0} {
		d.fillTable(t, doomed, "", 3, 20)
		if a := d.applyAt(0, changeOf(dropKeysOf(doomed, message.DropQuietly))); len(a.Keys) != want || a.Results[0].View().DropKeysReply().Deleted != 3 {
			t.Errorf("%d key changes, want %d: %+v", len(a.Keys), want, a.Results[0])
		}
		d.mustAt(t, 0, changeOf(message.Item{Kind: message.SetKey, Key: slots.MarkerKey(doomed), Value: slots.MarkerDropped}), message.Done)
	}
}

func TestDropKeysInFullCompany(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.fillTable(t, doomed, "", 100, 1000)
	d.fillUp()
	d.mustAt(t, 0, changeOf(dropKeysOf(doomed, 0)), message.Done)
	d.mustAt(t, 0, changeOf(setValue("new", 1000)), message.Done)
	d.reload(t)
}

func TestDropKeysRefusals(t *testing.T) {
	d, drop, key := &driver{Company: newTest(1)}, dropKeysOf(doomed, 0), doomed+"\x011"
	d.fillTable(t, doomed, "", 3, 20)
	for _, m := range []*message.Message{prepareOf(1, drop), changeOf(drop, drop), changeOf(setValue(key, 1), drop), changeOf(drop, versionCheck(key, 1))} {
		d.mustAt(t, 0, m, message.InvalidArgument)
	}
	d.mustAt(t, 0, changeOf(versionCheck(key, 0), drop), message.Conflict)
	prepared := prepareOf(2, setValue(key, 10))
	d.mustAt(t, 0, prepared, message.Done)
	d.mustAt(t, 0, changeOf(drop), message.Conflict)
	if doubt, conflict := d.Read(totalOf(doomed, 0)), d.Read(totalOf(doomed, 1)); doubt.Status != message.Retry || doubt.ScanPage().Count != 3 || conflict.Status != message.Conflict {
		t.Errorf("counts that meet a prepared change: %s and %s", doubt, conflict)
	}
	d.mustAt(t, 0, txnOp(message.COMMITPREPARED, prepared.Txn), message.Done)
	results := d.applyFormat(7, changeOf(drop), changeOf(drop), changeOf(drop), changeOf(drop), changeOf(drop))
	if results[0].View().DropKeysReply().Deleted != 3 || results[3].Code != message.Done || results[4].Code != message.Busy { // BUDGET1
		t.Errorf("five steps in one entry: %+v", results)
	}
}

// A count must notice that one key has replaced another, and must not include an overdue key (EXPIRY2).
func TestTotal(t *testing.T) {
	d := &driver{Company: newTest(1)}
	d.fillTable(t, doomed, "", 300, 20)
	first := d.Read(totalOf(doomed, 0))
	d.mustAt(t, 0, changeOf(dropKeysOf(doomed, 0)), message.Done)
	d.fillTable(t, doomed, "other", 300, 20)
	if second := d.Read(totalOf(doomed, 0)); first.ScanPage().Count != 300 || second.ScanPage().Count != 300 || string(first.Data) == string(second.Data) {
		t.Errorf("%s and %s", first, second)
	}
	d.mustAt(t, 1000, changeOf(expiring(doomed+"\x01z", 10)), message.Done)
	if d.ReadAt(totalOf(doomed, 0), 1009) == nil || d.ReadAt(totalOf(doomed, 0), 1010) != nil || d.ReadAt(totalOf(spared, 0), 1010) == nil {
		t.Error("a count must wait exactly if its range has an overdue key")
	}
}
