package chunkstore

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2"
	"github.com/cockroachdb/pebble/v2/sstable/block"
	"github.com/cockroachdb/pebble/v2/vfs"
)

// go.mod replaces Pebble's zstd library with internal/sys/zstd. The store does not use zstd, but Pebble must still be able to.
func TestZstdReplacement(t *testing.T) {
	noise := make([]byte, 300<<10)
	_, _ = rand.NewChaCha8([32]byte{}).Read(noise)
	values := map[string][]byte{"noise": noise, "text": bytes.Repeat([]byte("dmalloc "), 1<<17)}

	o := &pebble.Options{FS: vfs.NewMem(), Logger: silentLogger{}, FormatMajorVersion: pebble.FormatValueSeparation}
	o.ApplyCompressionSettings(func() pebble.DBCompressionSettings { return pebble.UniformDBCompressionSettings(block.ZstdCompression) })
	db, err := pebble.Open("", o)
	if err != nil {
		t.Fatal(err)
	}
	defer db.Close()
	for key, value := range values {
		if err := db.Set([]byte(key), value, nil); err != nil {
			t.Fatal(err)
		}
	}
	if err := db.Flush(); err != nil {
		t.Fatal(err)
	}
	if size := db.Metrics().Total().TablesSize; size < 300<<10 || size > 310<<10 {
		t.Errorf("the tables take %d bytes; want little more than the %d incompressible ones", size, len(noise))
	}
	for key, want := range values {
		got, closer, err := db.Get([]byte(key))
		if err != nil {
			t.Fatal(err)
		}
		if !bytes.Equal(got, want) {
			t.Errorf("the value of %q changed", key)
		}
		_ = closer.Close()
	}
}
