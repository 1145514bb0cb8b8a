package disk

import "testing"

// Registers that are overwritten take little disk space with the default segment size.
func TestDiskUseFollowsLiveBytes(t *testing.T) {
	s, err := Open(t.TempDir(), testID, Options{})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close()
	value := make([]byte, 256<<10)
	for i := range uint64(160) { // 40 MiB are written, and 1 MiB is live
		if err := put(t, s, reg(i%4), tag(i+1), value); err != nil {
			t.Fatal(err)
		}
		waitIdle(t, s)
		if st := s.Stats(); st.DiskBytes > 2*minSegmentSize {
			t.Fatalf("%d live bytes take %d bytes on disk", st.LiveBytes, st.DiskBytes)
		}
	}
}
