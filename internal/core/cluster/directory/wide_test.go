package directory

import (
	"encoding/json"
	"strings"
	"testing"

	"dmalloc/message"
)

// Released programs refuse a type of more than 2 KiB, so every replica must do so until the cluster is upgraded.
func TestWideTablesNeedTheirFormat(t *testing.T) {
	text := json.RawMessage(`{"` + strings.Repeat("x", narrowTableText) + `":"int?"}`)
	for format, fits := range map[int]bool{6: false, 7: true} {
		d := &message.Directory{Settings: message.Settings{Version: format}}
		add := func(name string, text json.RawMessage) bool {
			return addTable(d, message.JSON(message.Table{Name: name, ID: "0123456789abcdef", Key: "text", Types: []json.RawMessage{text}})).Code == message.Done
		}
		if add("new", text) != fits || !add("grown", json.RawMessage("{}")) || add("grown", text) != fits {
			t.Errorf("format %d: want a wide type to fit: %v", format, fits)
		}
	}
}
