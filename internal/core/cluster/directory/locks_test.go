package directory

import (
	"encoding/hex"
	"encoding/json"
	"testing"

	"dmalloc/message"
)

func TestLockTableIDIsReserved(t *testing.T) {
	d := &message.Directory{Settings: message.Settings{Version: message.LatestFormat}}
	table := message.Table{Name: "t", ID: hex.EncodeToString([]byte(message.LockTable)), Key: "text", Types: []json.RawMessage{[]byte(`"int"`)}}
	if r := addTable(d, message.JSON(table)); r.Code != message.InvalidArgument || len(d.Tables) != 0 {
		t.Errorf("a table with the ID of the locks: %v %s", r.Code, r.Text)
	}
}
