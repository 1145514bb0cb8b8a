package message

import "testing"

func FuzzHandleText(f *testing.F) {
	plain := Handle{Address: CompanyID(1).Base() + PageSize, Size: 100, Serial: 7}
	spanning := plain
	spanning.Txn = Txn{Client: ClientID{1, 2}, Seq: 3}
	for _, h := range []Handle{plain, spanning} {
		var parsed Handle
		if err := parsed.UnmarshalText([]byte(h.String())); err != nil || parsed != h || !IsHandle(h.String()) {
			f.Fatalf("%s was parsed as %s: %v", h, parsed, err)
		}
		f.Add(h.String())
	}
	f.Add("0x500000001000.100.0")
	f.Add("0x500000001000.100.7.")

	f.Fuzz(func(t *testing.T, text string) {
		var h Handle
		if h.UnmarshalText([]byte(text)) != nil {
			return
		}
		if h.String() != text || h.Serial == 0 {
			t.Fatalf("%q was accepted as %s", text, h)
		}

		m := New(READ)
		m.NameChecks = []NameCheck{h.Reference().NameCheck}
		encoded, err := m.Append(nil)
		if err != nil {
			t.Fatal(err)
		}
		if decoded, err := Decode(encoded); err != nil || !decoded.Equal(m) {
			t.Fatalf("the check of %s was decoded as %v: %v", h, decoded, err)
		}
	})
}
