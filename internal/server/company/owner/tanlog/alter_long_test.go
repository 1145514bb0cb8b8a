//go:build long

package tanlog

import (
	"errors"
	"os"
	"slices"
	"testing"
)

// These images have no torn tail, so an altered byte anywhere must be refused.
func TestEveryAlteredByteIsRefused(t *testing.T) {
	_, ended, killed := makeImages(t)
	tried, found := map[string]int{}, map[string]int{}
	for _, dir := range []string{ended, killed} {
		for i, path := range filesOf(t, dir) {
			for _, a := range sampleAlterations(t, path, uint64(i), 60) {
				a.apply(t)
				r, err := Check(dir)
				a.apply(t)
				tried[fileKind(path)]++
				var d *DamageError
				switch {
				case errors.As(err, &d):
					found[fileKind(path)]++
				default:
					t.Errorf("accepted: %s offset %d mask %#x: %v, %v", path, a.offset, a.mask, r, err)
				}
			}
		}
		mustCheck(t, dir) // all alterations have been undone
	}
	for _, k := range []string{".log", ".index", ".gbsnap", "CURRENT", "MANIFEST", "BOOTSTRAP", "NODEHOST.ID", "dragonboat.ds", "snapshot.metadata"} {
		if tried[k] == 0 {
			t.Errorf("no %s was altered", k)
		}
		t.Logf("%-18s refused %d of %d altered bytes", k, found[k], tried[k])
	}
}

// A torn tail does not mask damage to the complete records before it, including damage to a record's length.
func TestAlteredBytesBeforeTornEnd(t *testing.T) {
	_, _, killed := makeImages(t)
	path := lastMatch(t, killed, "*.log")
	records, err := recordEnds(path)
	if err != nil {
		t.Fatal(err)
	}
	cut := records[len(records)-1] - 4
	if err := os.Truncate(path, cut); err != nil {
		t.Fatal(err)
	}
	end := mustCheck(t, killed).Torn[0].End
	last := records[len(records)-3]
	rnd := newRand(9)
	for i := range 1000 {
		offset := last + rnd.Int64N(headerSize)
		if i%4 == 0 {
			offset = rnd.Int64N(end)
		}
		a := alteration{path, offset, byte(1 + rnd.IntN(255))}
		a.apply(t)
		if r, err := Check(killed); err == nil {
			t.Errorf("accepted: offset %d of %d mask %#x: %v", offset, end, a.mask, r)
		}
		a.apply(t)
	}
}

// A crash can truncate the last log file anywhere. Dragonboat must start from every file that Check accepts, with all complete
// entries.
func TestTruncatedLastLogPasses(t *testing.T) {
	live, _, killed := makeImages(t)
	path := lastMatch(t, killed, "*.log")
	full, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	records, err := recordEnds(path)
	if err != nil {
		t.Fatal(err)
	}
	rnd := newRand(4)
	for i := range 150 {
		cut := rnd.Int64N(int64(len(full)) + 1)
		if i%3 == 0 { // at and around where a record ends
			cut = min(int64(len(full)), max(0, records[rnd.IntN(len(records))]+rnd.Int64N(17)-8))
		}
		if err := os.WriteFile(path, full[:cut], 0o600); err != nil {
			t.Fatal(err)
		}
		if i%5 == 0 { // the file was extended, but its last bytes did not reach the disk
			if err := os.Truncate(path, cut+rnd.Int64N(100<<10)); err != nil {
				t.Fatal(err)
			}
		}
		n, whole := slices.BinarySearch(records, cut)
		end := int64(0)
		if whole {
			end = cut
		} else if n > 0 {
			end = records[n-1]
		}
		r, err := Check(killed)
		var d *DamageError
		if i%5 == 0 && cut != end && errors.As(err, &d) {
			continue // the zeros complete a record, and tan does not start from that either
		}
		if err != nil {
			t.Fatalf("cut at %d: %v", cut, err)
		}
		if i%5 != 0 && (len(r.Torn) > 0 && r.Torn[0].End != end || len(r.Torn) == 0 && cut-end > slackSize) {
			t.Fatalf("cut at %d, behind a record that ends at %d: %v", cut, end, r)
		}
		if len(r.Torn) > 0 && r.Torn[0].End < end {
			t.Fatalf("cut at %d, %v loses what ends at %d", cut, r, end)
		}
		if i%12 == 1 || i%15 == 10 {
			expectEntriesAfterStart(t, live, killed, entriesIn(t, killed))
		}
	}
}
