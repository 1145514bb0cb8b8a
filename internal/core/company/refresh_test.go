package company

import (
	"pgregory.net/rapid"

	"dmalloc/message"
)

// checkRefresh sends REFRESH for all keys and an absent one, with a mix of current and outdated versions, and checks the rows.
func checkRefresh(t *rapid.T, d *driver, keys []string, is func(key string) (value string, version uint64), prepared bool) {
	list := []message.Item{{Kind: message.CheckKey, Key: []byte("nowhere")}}
	for i, key := range keys {
		_, version := is(key)
		list = append(list, message.Item{Kind: message.CheckKey, Key: []byte(key), Value: []uint64{version, 0, message.AnyOther}[i%3]})
	}
	for _, spare := range []uint64{0, 1, 500, message.MaxData} {
		for rest := list; len(rest) > 0; {
			r := d.Read(msg(message.REFRESH, func(m *message.Message) { m.Data, m.Size = items(rest...), spare }))
			rows, err := message.ParseRefreshRows(r.Data, r.Value)
			if r.Status != message.Done || err != nil || r.Value == 0 || r.Length != d.tables.newest || spare > 0 && r.Value > 1 && uint64(len(r.Data)) > spare {
				t.Fatalf("%s %s: %d of %d items in %d bytes: %v", r.Status, r.Text, r.Value, len(rest), len(r.Data), err)
			}
			for i, x := range rest[:r.Value] {
				value, version := is(string(x.Key))
				switch {
				case len(rows) > 0 && rows[0].Item == uint64(i) && rows[0].Alone:
					if !prepared {
						t.Fatalf("%s waits for a transaction, and there is none", x.Key)
					}
					rows = rows[1:]
				case x.Value == version:
				case len(rows) == 0 || rows[0].Item != uint64(i) || rows[0].Version != version || spare > 0 && string(rows[0].Value) != value:
					t.Fatalf("%s is %q at version %d, but the rows are %+v", x.Key, value, version, rows)
				default:
					rows = rows[1:]
				}
			}
			if len(rows) > 0 {
				t.Fatalf("%d rows are too many", len(rows))
			}
			rest = rest[r.Value:]
		}
	}
	if r := d.Read(msg(message.REFRESH, func(m *message.Message) {
		m.Data = items(message.Item{Kind: message.DropKey, Key: []byte("k")})
	})); r.Status != message.InvalidArgument {
		t.Fatalf("REFRESH that changes something: %s", r.Status)
	}
}
