package message

import (
	"bytes"
	"reflect"
	"testing"
)

var someItems = []Item{
	{Kind: CheckBytes, Address: 0x500000001000, Size: 3, Data: []byte("abc")},
	{Kind: CheckBytes, Address: 0x500000001000, Size: 4096, Data: make([]byte, 32), Of: Txn{Client: ClientID{7}, Seq: 300}},
	{Kind: SetBytes, Address: 0x500000001000, Data: []byte("hello")},
	{Kind: AddWord, Address: 0x500000001008, Value: ^uint64(0)},
	{Kind: CheckKey, Key: []byte("k"), Value: 812},
	{Kind: CheckKeys, Key: []byte("a"), Last: []byte("b"), Size: 100, Data: make([]byte, 32)},
	{Kind: SetKey, Key: []byte("k"), Value: 2, Data: []byte{}},
	{Kind: DropKey, Key: []byte("k")},
	{Kind: TakeBlock, Address: 0x500000001000, Size: 100, Of: Txn{Client: ClientID{7}, Seq: 300}},
	{Kind: FreeBlock, Address: 0x500000001000, Size: 1 << 30},
	{Kind: EditKey, Key: []byte("k"), Value: 1, Data: []byte("edit")},
	{Kind: SetKey, Key: []byte("k"), Data: []byte("v"), TTL: 30_000},
	{Kind: SetKey, Key: []byte("k"), Data: []byte("v"), Deadline: LastDeadline},
	{Kind: SetKey, Key: []byte("k"), Data: []byte("v"), Version: 812},
	{Kind: DropKey, Key: []byte("k"), Version: 812, Deadline: 1e12},
	{Kind: ExtendKey, Key: []byte("k"), TTL: 1},
	{Kind: CheckKey, Key: []byte("k"), Value: 3, Route: 1},
	{Kind: MoveKeys, Key: []byte("a"), Last: []byte("b"), Value: 1},
	{Kind: ExtendKey, Key: []byte("k"), Route: 2},
	{Kind: SetKey, Key: []byte("k"), Data: []byte("v"), KeepDeadline: true},
	{Kind: SetKey, Key: []byte("k"), Data: make([]byte, 8), Counter: CounterBytes, TTL: 5, Route: 1},
	{Kind: DropKeys, Key: []byte("tabletab\x01"), Last: []byte("tabletab\xff"), Value: DropQuietly, Route: 3},
}

func encodeItems(all []Item) (b []byte) {
	for i := range all {
		b = AppendItem(b, &all[i])
	}
	return b
}

func TestItems(t *testing.T) {
	b := encodeItems(someItems)
	got, err := ParseItems(b)
	if err != nil || !reflect.DeepEqual(got, someItems) {
		t.Fatalf("%v\n%+v\n%+v", err, got, someItems)
	}
	for n := range len(b) {
		if all, err := ParseItems(b[:n]); err == nil && len(all) == len(someItems) {
			t.Errorf("%d of %d bytes are %d items", n, len(b), len(all))
		}
	}
	for what, x := range map[string]Item{
		"no bytes to check":     {Kind: CheckBytes, Address: 8},
		"a short digest":        {Kind: CheckBytes, Address: 8, Size: 100, Data: []byte("x")},
		"nothing to write":      {Kind: SetBytes, Address: 8},
		"an odd word":           {Kind: AddWord, Address: 9},
		"no key":                {Kind: DropKey},
		"a key that is large":   {Kind: DropKey, Key: make([]byte, MaxKey+1)},
		"a short increment":     {Kind: SetKey, Key: []byte("k"), Counter: CounterInt, Data: []byte{1}},
		"an unknown counter":    {Kind: SetKey, Key: []byte("k"), Counter: CounterBytes + 1, Data: make([]byte, 8)},
		"an updating removal":   {Kind: DropKey, Key: []byte("k"), KeepDeadline: true},
		"an updating move":      {Kind: SetKey, Key: []byte("k"), KeepDeadline: true, Version: 1},
		"a TTL on a removal":    {Kind: DropKey, Key: []byte("k"), TTL: 1},
		"a TTL and a deadline":  {Kind: SetKey, Key: []byte("k"), TTL: 1, Deadline: 1},
		"an absurd TTL":         {Kind: SetKey, Key: []byte("k"), TTL: 1 << 60},
		"an absurd deadline":    {Kind: SetKey, Key: []byte("k"), Deadline: LastDeadline + 1},
		"a range of two tables": {Kind: DropKeys, Key: []byte("tabletab\x01"), Last: []byte("tabletac\x01")},
		"a range with a marker": {Kind: DropKeys, Key: []byte("tabletab\x00"), Last: []byte("tabletab\x02")},
		"a range of no table":   {Kind: DropKeys, Key: []byte("a"), Last: []byte("b")},
		"an unknown kind":       {Kind: itemEnd},
	} {
		if _, err := ParseItems(AppendItem(nil, &x)); CodeOf(err) != InvalidArgument {
			t.Errorf("%s: %v", what, err)
		}
	}
	if _, err := ParseItems(bytes.Repeat(AppendItem(nil, &someItems[7]), MaxPartItems+1)); CodeOf(err) != InvalidArgument {
		t.Error("too many items are taken")
	}
}

// An item must have exactly one encoding, because owners compare logs and receipts refer to items.
func FuzzItems(f *testing.F) {
	for i := range someItems {
		f.Add(encodeItems(someItems[:i+1]))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		all, err := ParseItems(b)
		if err == nil && !bytes.Equal(encodeItems(all), b) {
			t.Errorf("%x is written as %x", b, encodeItems(all))
		}
	})
}
