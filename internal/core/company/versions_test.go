package company

import (
	"bytes"
	"os"
	"testing"

	"dmalloc/internal/core/company/evicted"
	"dmalloc/message"
)

// Snapshots of released versions load completely: version 2 has leases, version 3 has runs, and version 7 has tags. Version 8 has
// tombstones, the version of an ended transaction and a gap in the versions of live documents.
func TestLoadsReleasedVersions(t *testing.T) {
	for _, name := range []string{"version2", "version3", "version7", "version8"} {
		kept, err := os.ReadFile("testdata/" + name + ".snapshot")
		if err != nil {
			t.Fatal(err)
		}
		want, err := os.ReadFile("testdata/" + name + ".text")
		if err != nil {
			t.Fatal(err)
		}
		cfg := Config{ID: 1, Capacity: testCapacity}
		c, err := Load(bytes.NewReader(kept), cfg)
		if err != nil || c.String() != string(want) {
			t.Fatalf("%s: %v\n%s", name, err, c)
		}
		if got := save(t, c); !bytes.Equal(got, kept) {
			t.Errorf("%s is not written as it was read", name)
		}
	}
}

// A company does not print what version 8 added, so its replies must show that.
func TestReleasedVersion8AnswersRetries(t *testing.T) {
	kept, err := os.ReadFile("testdata/version8.snapshot")
	if err != nil {
		t.Fatal(err)
	}
	c := &reloading{t: t}
	if c.Company, err = Load(bytes.NewReader(kept), Config{ID: 1, Capacity: testCapacity}); err != nil {
		t.Fatal(err)
	}
	if got := c.apply(0, addOne(0x500000001000, 1, 1, message.Attempt{Key: 1, ID: evicted.NewID(2, 1)}))[0]; got.Code != message.TooOld {
		t.Errorf("the retry of an evicted request got %s, want too_old", got.Code)
	}
	commit := message.New(message.COMMITPREPARED)
	commit.Txn = message.Txn{Client: message.ClientID{9}, Seq: 1}
	if got := c.apply(0, commit)[0].Length; got != 7 {
		t.Errorf("a repeated COMMITPREPARED returned version %d, want 7", got)
	}
	if gaps, _ := message.ParseFeedRows(c.AppendGaps(nil)); len(gaps) != 1 || gaps[0].Before != 15 || gaps[0].Version != 109 {
		t.Errorf("the gaps are %+v, want one between 15 and 109", gaps)
	}
}
