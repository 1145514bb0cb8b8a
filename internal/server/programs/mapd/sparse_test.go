//go:build linux

package mapd

import (
	"strings"
	"testing"

	"dmalloc/internal/core/programs/coherence"
	"dmalloc/internal/sys/memfile"
	"dmalloc/message"
)

// A machine that is short of memory ends a job that has much of it, wherever in the sparse heap those pages are.
func TestShortageEndsOnlyALargeJob(t *testing.T) {
	pages, err := memfile.New("pages", message.SparseSize)
	if err != nil {
		t.Fatal(err)
	}
	defer pages.Close()
	spares, err := memfile.New("spares", sparesFileSize)
	if err != nil {
		t.Fatal(err)
	}
	defer spares.Close()

	m := &memory{memoryRecord: memoryRecord{Size: message.SparseSize, Sparse: true}, w: &worker{}, pages: pages, spares: spares}
	if err := m.mapTable(m.count()); err != nil {
		t.Fatal(err)
	}

	for page := range smallShare - 1 {
		m.table[page] = coherence.Entry(coherence.Exclusive)
	}
	m.shed()
	if m.shortage != "" {
		t.Errorf("a job with less than 64 MiB ends because %s, want it to continue", m.shortage)
	}

	m.table[len(m.table)-1] = coherence.Entry(coherence.Shared)
	m.shed()
	if want := "it uses 64 MiB on the machine of node 0"; !strings.HasPrefix(m.shortage, want) {
		t.Errorf("the reason to end the job is %q, want %q", m.shortage, want)
	}
}
