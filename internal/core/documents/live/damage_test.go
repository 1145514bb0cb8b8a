package live

import (
	"testing"

	"dmalloc/internal/core/integrity"
)

func damageIn(f func()) (err error) {
	defer integrity.Catch(&err)
	f()
	return nil
}

// LIVE5
func TestDamagedCleanDocumentIsEvicted(t *testing.T) {
	var s Set
	key, value := []byte("k"), []byte("1000")
	s.Load(string(key), 5, value)
	if s.Verify(key) {
		t.Fatal("an intact document was evicted")
	}

	value[0] ^= 8
	evicted := s.Verify(key)
	if _, _, known := s.Get(key); known || !evicted {
		t.Errorf("the damaged document is cached: %v; Verify has reported its eviction: %v", known, evicted)
	}
}

// LIVE5
func TestDamagedDirtyDocumentIsNotUsed(t *testing.T) {
	var s Set
	value := []byte("2000")
	s.Load("k", 5, []byte("1000"))
	s.update(s.docs["k"], 6, value)
	value[0] ^= 8

	uses := map[string]func(){
		"Verify":        func() { s.Verify([]byte("k")) },
		"Unwritten":     func() { s.Unwritten() },
		"NextWriteBack": func() { s.NextWriteBack(1 << 20) },
	}
	for name, use := range uses {
		if damageIn(use) == nil {
			t.Errorf("%s has not noticed the damage", name)
		}
	}
}
