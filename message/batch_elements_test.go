package message

import (
	"bytes"
	"testing"
)

// Any input that decodes as elements or results re-encodes to the same bytes, so replicas cannot read one request in two ways.
func FuzzElements(f *testing.F) {
	key := append(bytes.Repeat([]byte{7}, TableID), TableKeys, 'k')
	for _, kind := range []Op{MALLOC, FREE, WRITE, CHANGE, READ, GET} {
		x := Element{Address: HeapBase, Size: 16, Key: key, Data: []byte("value"), Route: 2, Type: 1, TTL: 500, Conditional: true, Version: 9}
		f.Add(uint8(kind), AppendElement(AppendElement(nil, kind, &x), kind, &x))
	}
	f.Add(uint8(GET), AppendGathered(nil, &Gathered{Served: true, Version: 3, Data: []byte("v")}))
	f.Fuzz(func(t *testing.T, kind uint8, data []byte) {
		if g, rest, err := NextGathered(data); err == nil && !bytes.Equal(append(AppendGathered(nil, &g), rest...), data) {
			t.Fatalf("%x decodes to the result %+v", data, g)
		}
		if !Batchable(BATCH, uint64(kind)) && !Batchable(GATHER, uint64(kind)) {
			return
		}
		var x Element
		var again []byte
		all := (&Message{Value: uint64(kind), Data: data}).Elements()
		for all.Next(&x) {
			before := len(again)
			if again = AppendElement(again, Op(kind), &x); len(again)-before > len(x.Key)+len(x.Data)+ElementOverhead {
				t.Fatalf("%+v takes %d bytes", x, len(again)-before)
			}
		}
		if !bytes.HasPrefix(data, again) || (all.Err() == nil) != (len(again) == len(data)) {
			t.Fatalf("%x encodes again as %x, with the error %v", data, again, all.Err())
		}
	})
}
