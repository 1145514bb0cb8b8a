//go:build long

package job

import (
	"encoding/json"
	"strings"
	"testing"

	"dmalloc/internal/testing/slow"
	"dmalloc/message"
)

// A Go program can read and write its data, and return a result on standard output.
func TestGoProgram(t *testing.T) {
	slow.Sequential(t)
	module := goModule(t, "lines")
	if err := Check(module); err != nil {
		t.Fatal(err)
	}
	big := strings.Repeat("12345\n", 50_000)
	s := newStore(map[message.JobAddress]string{reg(1): "a\nbb\ncc", heap(4096): big, reg(3): ""})
	r := newRunner(t, Config{Time: MaxTime})
	result, read, err := r.Run(t.Context(), request("lines", `{"least":2,"store":true}`, reg(1), heap(4096), reg(3)), moduleOf(module), s)
	var lengths map[string]int
	if err != nil || json.Unmarshal(result, &lengths) != nil || len(lengths) != 2 || lengths["2"] != 2 || lengths["5"] != 50_000 {
		t.Fatalf("%s, %v", result, err)
	}
	if got := string(s.cells[reg(3)]); got != string(result) {
		t.Errorf("it wrote %q", got)
	}
	if read[0] != 7 || read[1] != uint64(len(big)) || read[2] != 0 {
		t.Errorf("it read %v", read)
	}
	if result, _, err = r.Run(t.Context(), request("lines", "", reg(1)), moduleOf(module), s); err != nil || string(result)[0] != '{' {
		t.Errorf("without arguments: %s, %v", result, err)
	}
	_, _, err = r.Run(t.Context(), request("lines", `[]`, reg(1)), moduleOf(module), s)
	wantError(t, err, message.JobFailed, "exited with status 2", "standard error: arguments: json")
}
