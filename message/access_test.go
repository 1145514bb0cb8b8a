package message

import "testing"

func TestNeeds(t *testing.T) {
	check := AppendItem(nil, &Item{Kind: CheckKey, Key: []byte("k"), Value: 1})
	write := AppendItem(check[:len(check):len(check)], &Item{Kind: SetKey, Key: []byte("k"), Value: 1, Data: []byte("v")})
	for why, x := range map[string]struct {
		m    Message
		want Access
	}{
		"a lock":                    {Message{Op: PREPARE, Data: check}, ReadOnly},
		"checks":                    {Message{Op: CHANGE, Data: check}, ReadOnly},
		"a write after a check":     {Message{Op: CHANGE, Data: write}, ReadWrite},
		"a prepared write":          {Message{Op: PREPARE, Data: write}, ReadWrite},
		"damaged items":             {Message{Op: CHANGE, Data: write[:len(write)-1]}, ReadWrite},
		"a receipt":                 {Message{Op: CHANGE, Data: check, Flags: Receipt}, ReadWrite},
		"the end of a transaction":  {Message{Op: FINISH}, ReadOnly},
		"the end of a free":         {Message{Op: FINISH, Address: HeapBase}, ReadWrite},
		"showing the monkey":        {Message{Op: MONKEY, Data: JSON(MonkeyRequest{})}, ReadOnly},
		"starting the monkey":       {Message{Op: MONKEY, Data: []byte(`{"do":"","DO":"start"}`)}, Admin},
		"reading a sparse heap":     {Message{Op: SPARSE, Value: SparseRead}, ReadOnly},
		"writing a sparse heap":     {Message{Op: SPARSE, Value: SparseWrite}, ReadWrite},
		"starting mapd":             {Message{Op: MAPD, Value: 1}, ReadWrite},
		"a step of mapd":            {Message{Op: MAP, Value: MapSave}, Admin},
		"listing a writer":          {Message{Op: REGKEY, Value: KeyRegister}, ReadWrite},
		"admitting a writer":        {Message{Op: REGKEY, Value: KeyUnban}, Admin},
		"forgiving a liar":          {Message{Op: REGLIARS, Value: LiarsForgive}, Admin},
		"a table":                   {Message{Op: TABLEADD, Data: JSON(Table{})}, ReadWrite},
		"a mirror of other cluster": {Message{Op: TABLEADD, Data: JSON(Table{Pager: &Pager{Kind: "remote"}})}, Admin},
		"an unknown operation":      {Message{Op: opEnd}, Admin},
	} {
		if got := x.m.Needs(); got != x.want {
			t.Errorf("%s needs %s, want %s", why, got, x.want)
		}
	}
}
