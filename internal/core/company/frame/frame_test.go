package frame

import (
	"bytes"
	"errors"
	"testing"
)

func encode(t testing.TB, data []byte) []byte {
	var b bytes.Buffer
	w := NewWriter(&b)
	_, err := w.Write(data)
	if n, errEnd := w.End(); errors.Join(err, errEnd) != nil || n != int64(b.Len()) {
		t.Fatal(n, err, errEnd)
	}
	return b.Bytes()
}

func decode(stream []byte, n int) ([]byte, error) {
	r, data := NewReader(bytes.NewReader(stream)), make([]byte, n)
	if err := r.Fill(data); err != nil {
		return nil, err
	}
	return data, r.End()
}

func TestRoundTrip(t *testing.T) {
	for _, n := range []int{0, 1, Max - 1, Max, 2*Max + 1} {
		data := bytes.Repeat([]byte("abc"), n)[:n]
		stream := encode(t, data)
		if got, err := decode(stream, n); err != nil || !bytes.Equal(got, data) {
			t.Errorf("%d bytes: %v", n, err)
		}
		if _, err := decode(stream, n+1); err == nil {
			t.Errorf("%d bytes: read past the end", n)
		}
		if _, err := decode(stream, max(n-1, 0)); err == nil && n > 0 {
			t.Errorf("%d bytes: the last one went unnoticed", n)
		}
	}
}

func FuzzDamage(f *testing.F) {
	f.Add([]byte("hello"), uint(3), byte(1))
	f.Fuzz(func(t *testing.T, data []byte, at uint, flip byte) {
		stream := encode(t, data)
		at %= uint(len(stream))
		if _, err := decode(stream[:at], len(data)); err == nil {
			t.Error("a truncated stream was accepted")
		}
		stream[at] ^= flip
		if _, err := decode(stream, len(data)); (err == nil) != (flip == 0) {
			t.Errorf("flipping %#x at %d: %v", flip, at, err)
		}
	})
}
