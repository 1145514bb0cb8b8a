package integration_test

import (
	"bytes"
	"context"
	"encoding/json"
	"math"
	"os"
	"strconv"
	"strings"
	"sync"
	"testing"
	"unicode/utf8"

	"pgregory.net/rapid"

	"dmalloc/client"
	"dmalloc/internal/testing/slow"
	"dmalloc/message"
	"dmalloc/repl"
)

// shellModule returns a WebAssembly module whose function run has the given instructions.
func shellModule(instructions string) string {
	n := byte(len(instructions))
	return "\x00asm\x01\x00\x00\x00" + "\x01\x04\x01\x60\x00\x00" + "\x03\x02\x01\x00" + "\x05\x03\x01\x00\x01" + "\x07\x07\x01\x03run\x00\x00" +
		string([]byte{0x0a, n + 4, 1, n + 2, 0}) + instructions + "\x0b"
}

// shellFillRegisters writes empty registers, many at a time.
func shellFillRegisters(t *testing.T, h *client.Heap, n int, address func(i uint64) uint64) {
	var writers sync.WaitGroup
	for first := range 100 {
		writers.Go(func() {
			for i := first; i < n; i += 100 {
				if _, err := h.WriteRegister(t.Context(), address(uint64(i)), nil); err != nil {
					t.Error(err)
				}
			}
		})
	}
	writers.Wait()
}

// shellStuck lists the same registers wherever it should begin.
type shellStuck struct{ *client.Heap }

func (h shellStuck) ListRegisters(ctx context.Context, node message.NodeID, _ uint64, most int) ([]client.RegisterEntry, error) {
	return h.Heap.ListRegisters(ctx, node, 0, most)
}

// REPL6: registers are listed page by page, each once, up to the largest number.
func TestShellLongListOfRegisters(t *testing.T) {
	slow.Skip(t)
	shellTest(t, func(t *testing.T, l *shellLauncher) {
		list := func(output string, n, pages int) {
			t.Helper()
			p := &shellProbe{Heap: l.conn.Heap}
			status, out, said := l.run(repl.Options{Heap: p, Output: output}, "reg ls")
			if status != repl.ExitOK || p.pages != pages {
				t.Errorf("%s: status %d, %d pages, %s", output, status, p.pages, said)
			}
			if output == "json" {
				var v struct{ Registers []struct{ Addr uint64 } }
				if err := json.Unmarshal([]byte(out), &v); err != nil || len(v.Registers) != n || v.Registers[n-1].Addr != math.MaxUint64 {
					t.Errorf("%d registers, %v", len(v.Registers), err)
				}
			} else if lines := strings.Count(out, "\n"); lines != n+1 {
				t.Errorf("%s: %d lines", output, lines)
			}
		}
		shellFillRegisters(t, l.conn.Heap, shellPage, func(i uint64) uint64 { return math.MaxUint64 - i })
		list("table", shellPage, 1) // a full page that ends with the largest number is the last
		shellFillRegisters(t, l.conn.Heap, 1500, func(i uint64) uint64 { return i })
		for _, output := range shellOutputs {
			list(output, 2500, 3)
		}
		if status, _, said := l.run(repl.Options{Heap: shellStuck{l.conn.Heap}}, "reg ls"); status != repl.ExitFailed || !strings.Contains(said, "out of order: 0 after 1000") {
			t.Errorf("a node that repeats its first page: status %d, %s", status, said)
		}
	})
}

// shellCheck is rapid.Check inside a bubble, where a test may not ask for its deadline.
func shellCheck(t *testing.T, property func(*rapid.T)) { rapid.Check(struct{ rapid.TB }{t}, property) }

// Whatever a register holds comes back: as JSON, into a file, and as text if it is text.
func TestShellRegisterRoundTrip(t *testing.T) {
	shellTestAlone(t, func(t *testing.T, l *shellLauncher) {
		shellCheck(t, func(r *rapid.T) {
			value := rapid.OneOf(rapid.SliceOf(rapid.Byte()), rapid.Map(rapid.String(), func(s string) []byte { return []byte(s) })).Draw(r, "value")
			number := rapid.Uint64().Draw(r, "number")
			shellWriteFile(t, "in", string(value))
			word := strconv.FormatUint(number, 10)
			status, out, said := l.run(repl.Options{Output: "json"}, "reg load "+word+" in", "reg r "+word+" out", "reg r "+word)
			lines := strings.Split(strings.TrimSpace(out), "\n")
			if status != repl.ExitOK || len(lines) != 3 || repl.Escape(lines[2]) != lines[2] {
				r.Fatalf("status %d: %q %q", status, out, said)
			}
			var v struct {
				Addr  uint64
				Value *string
				Data  []byte
			}
			if err := json.Unmarshal([]byte(lines[2]), &v); err != nil || v.Addr != number || (v.Value != nil) != utf8.Valid(value) {
				r.Fatalf("%s: %v", lines[2], err)
			}
			if v.Value != nil {
				v.Data = []byte(*v.Value)
			}
			if file, err := os.ReadFile("out"); err != nil || !bytes.Equal(file, value) || !bytes.Equal(v.Data, value) {
				r.Fatalf("%q came back as %q, and in the file as %q, %v", value, v.Data, file, err)
			}
			for _, output := range []string{"table", "csv"} { // REPL4
				_, out, _ := l.run(repl.Options{Output: output}, "reg r "+word)
				if text := strings.NewReplacer("\n", "", "\t", "").Replace(out); repl.Escape(text) != text {
					r.Fatalf("%s: %q", output, out)
				}
			}
		})
	})
}
