package company

import (
	"bytes"
	"os"
	"testing"
)

// Snapshots of released versions load completely: version 2 has leases, version 3 has runs, and version 7 has tags.
func TestLoadsReleasedVersions(t *testing.T) {
	for _, name := range []string{"version2", "version3", "version7"} {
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
