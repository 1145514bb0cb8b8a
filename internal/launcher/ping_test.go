package launcher

import (
	"io"
	"os"
	"testing"
	"time"
)

func TestPingedReaderEndsWithSilence(t *testing.T) {
	r, w, err := os.Pipe()
	if err != nil {
		t.Fatal(err)
	}
	defer r.Close()
	defer w.Close()
	if _, err := w.WriteString("ping"); err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(pingedReader{pipe: r, interval: 5 * time.Millisecond}); string(got) != "ping" || err != errSilent {
		t.Errorf("%q, %v", got, err)
	}
}
