package format

import (
	"bytes"
	"testing"
)

func TestSpoolGoesToAFile(t *testing.T) {
	s := &Spool{}
	defer s.Close()
	part := bytes.Repeat([]byte("x"), 1<<20)
	for range 10 {
		if _, err := s.Write(part); err != nil {
			t.Fatal(err)
		}
	}
	var b bytes.Buffer
	if err := s.CopyTo(&b); err != nil || b.Len() != 10<<20 || s.file == nil || s.buf.Len() > 0 {
		t.Errorf("%d bytes, %v, file %v", b.Len(), err, s.file)
	}
}
