package web

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"net/http"
	"strings"

	"dmalloc/client"
	"dmalloc/message"
)

// mostSteps is how many checks, and how many changes, a transaction takes here.
const mostSteps = message.MaxItems

var (
	place   = field{"address", spot, must, "a heap address, an allocation name, or the \"as\" label of an earlier malloc; append +N for an offset of N bytes"}
	bytesOf = []field{{"value", text, may, "the bytes as UTF-8 text"}, {"data", coded, may, "the bytes as base64; use this instead of value for binary data"}}
	entry   = []field{{"table", text, must, "the name of a table"}, {"key", text, must, "the key in text form"}}
	number  = field{"word", word, may, "a 64-bit little-endian integer; use this instead of value"}
	version = field{"version", revision, may, "the expected version of the key, or 0 if the key must not exist"}
)

// parts are the fields of the objects in a transaction or a batch, by the name of the field that holds them.
var parts = map[string][]field{
	"if": {{"address", spot, may, "the location of the bytes to compare: a heap address or an allocation name; append +N for an offset of N bytes"}, bytesOf[0], bytesOf[1], number,
		{"table", text, may, "the table of the key to check; use this with key and version instead of address"}, {"key", text, may, "the key in text form"}, version, lockCondition[0], lockCondition[1]},
	"do": {
		{"write", inner, may, "write bytes"},
		{"add", inner, may, "add to a 64-bit little-endian integer. The address must be a multiple of 8"},
		{"malloc", inner, may, "allocate zero-filled memory within one company"},
		{"free", inner, may, "free the allocation that starts at an address"},
		{"put", inner, may, "set a key in a table"},
		{"remove", inner, may, "delete a key from a table"},
	},
	"write":  {place, bytesOf[0], bytesOf[1]},
	"add":    {place, {"delta", delta, must, "the number to add; it may be negative"}},
	"malloc": {{"size", count, must, "the number of bytes, at least 1"}, {"as", text, may, "a label that later changes can use in place of the address"}},
	"free":   {place},
	"put":    {entry[0], entry[1], {"value", anything, must, "the new value"}, {"ttl", text, may, ttlAbout}},
	"remove": entry,

	"mallocs": {batchSize},
	"frees":   {batchAddress},
	"writes":  {batchAddress, bytesOf[0], bytesOf[1]},
	"reads":   {batchAddress, batchSize},
	"puts":    {batchKey, batchValue, batchTTL, version},
	"gets":    {entry[1]},
}

// transacted is the answer to a transaction.
type transacted struct {
	Changes   int                 `json:"changes"`
	Companies []message.CompanyID `json:"companies"`
	Done      []client.TxResult   `json:"done"` // one for each change
}

func transactionRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/transactions", name: "transact", scope: full, provable: true, about: "apply several changes atomically, across companies, if all conditions hold. The limits are 4096 pieces and 1 MiB per company", keyed: true, most: maxWrite,
			body:   []field{{"if", several, may, "the conditions; each compares bytes or the version of a key, or requires a lock"}, {"do", several, may, "the changes, in order; each is an object with exactly one field"}},
			status: http.StatusOK, codes: append([]message.Code{message.Conflict, message.Missing, message.OutOfMemory, message.AlreadyFree, message.InUse}, memoryCodes...), handle: handle(decodeTransaction, transact)},
	}
}

func decodeTransaction(d *decoder) client.Transaction {
	d.bindKey(sha256.Sum256(d.fields()["if"]), sha256.Sum256(d.fields()["do"]))
	l := &txList{c: d.call, labels: map[string]int{}}
	each := func(name string, parse func(members) error) {
		for i, x := range decodeField(d, name, (*field).objects) {
			if err := parse(x); err != nil {
				d.check(fmt.Errorf("%s[%d]: %w", name, i, err))
				return
			}
		}
	}
	each("if", l.check)
	each("do", l.change)
	return l.Transaction
}

func transact(ctx context.Context, _ *call, h Heap, t client.Transaction) (transacted, error) {
	done, results, err := h.Transact(ctx, t)
	return transacted{done.Changes, list(done.Companies), list(results)}, err
}

// txList is a transaction that is being read.
type txList struct {
	client.Transaction
	c      *call
	labels map[string]int // changes that allocate, from 1, by their "as"
}

// check reads an element of "if".
func (l *txList) check(got members) (err error) {
	var x client.TxCheck
	switch {
	case got["table"] != nil && got["key"] != nil && got["version"] != nil && len(got) == 3:
		if x.Table, x.Key, err = l.entry(got); err == nil {
			x.Version, err = version.bits(got)
		}
	case got["lock"] != nil && got["token"] != nil && len(got) == 2:
		x, err = lockCheck(got)
	case got["address"] == nil || len(got) != 2:
		return message.Errorf(message.InvalidArgument, `a condition requires either "address" with one of "value", "data" and "word", or "table" with "key" and "version", or "lock" with "token"`)
	default:
		if x.Address, _, err = l.address(got, false); err != nil {
			return err
		}
		if got["word"] != nil {
			var n uint64
			n, err = number.bits(got)
			x.Data = binary.LittleEndian.AppendUint64(nil, n)
		} else {
			x.Data, err = bytesIn(got)
		}
	}
	l.If = append(l.If, x)
	return err
}

// change reads an element of "do".
func (l *txList) change(got members) error {
	if len(got) != 1 {
		return message.Errorf(message.InvalidArgument, "a change must have exactly one field, not %d: write, add, malloc, free, put or remove", len(got))
	}
	for name, v := range got {
		f := &field{name: name, kind: inner}
		of, err := f.object(v)
		if err != nil {
			return err
		}
		x, err := l.read(f, of)
		l.Do = append(l.Do, x)
		return err
	}
	return nil
}

// read reads one change, of which the fields are known.
func (l *txList) read(f *field, got members) (x client.TxChange, err error) {
	if got["address"] != nil {
		if x.Address, x.Of, err = l.address(got, true); err != nil {
			return x, err
		}
	}
	switch f.name {
	case "write":
		x.Kind = client.TxWrite
		x.Data, err = bytesIn(got)
	case "add":
		x.Kind = client.TxAdd
		x.Delta, err = f.of()[1].bits(got)
	case "free":
		x.Kind = client.TxFree
	case "malloc":
		x.Kind = client.TxMalloc
		if x.Size, err = f.of()[0].bits(got); err == nil && got["as"] != nil {
			err = l.label(f.of()[1], got)
		}
	case "put":
		x.Kind, x.Data = client.TxPut, got["value"]
		if x.Table, x.Key, err = l.entry(got); err == nil && got["ttl"] != nil {
			var ttl []byte
			if ttl, err = f.of()[3].string(got); err == nil {
				x.TTL, err = message.ParseTTL(string(ttl))
			}
		}
	case "remove":
		x.Kind = client.TxRemove
		x.Table, x.Key, err = l.entry(got)
	}
	return x, err
}

// label notes the word of a change that allocates, which is the next one.
func (l *txList) label(f field, got members) error {
	word, err := f.string(got)
	if err == nil {
		err = message.CheckName(string(word))
	}
	if err == nil && l.labels[string(word)] != 0 {
		err = message.Errorf(message.InvalidArgument, "label %s is already used by an earlier malloc", message.Quote(string(word)))
	}
	l.labels[string(word)] = len(l.Do) + 1
	return err
}

func (l *txList) entry(got members) (table, key string, err error) {
	t, err := entry[0].string(got)
	if err != nil {
		return "", "", err
	}
	k, err := entry[1].string(got)
	return string(t), string(k), err
}

// bytesIn returns the bytes in "value" or "data".
func bytesIn(got members) ([]byte, error) {
	switch {
	case (got["value"] == nil) == (got["data"] == nil):
		return nil, message.Errorf(message.InvalidArgument, `exactly one of "value" (a string) and "data" (base64) is required`)
	case got["value"] != nil:
		return bytesOf[0].string(got)
	}
	return bytesOf[1].bytes(got)
}

// address reads where a check or a change is. of is the change that allocates there, 0 for an address of the heap.
func (l *txList) address(got members, change bool) (a message.Addr, of int, err error) {
	word, err := place.spot(got)
	if err != nil {
		return 0, 0, err
	}
	base, offset, err := cutOffset(word)
	if err != nil {
		return 0, 0, err
	}
	if of = l.labels[base]; of != 0 && change {
		return message.Addr(offset), of, nil
	}
	if a, err = l.c.named(base); err == nil {
		a, err = addOffset(a, offset)
	}
	return a, 0, err
}

// cutOffset splits BASE+N. The offset is optional.
func cutOffset(word string) (base string, offset uint64, err error) {
	base, n, plus := strings.Cut(word, "+")
	if plus {
		offset, err = message.ParseSize(n)
	}
	return base, offset, err
}

func addOffset(a message.Addr, offset uint64) (message.Addr, error) {
	if uint64(a)+offset < offset {
		return 0, message.Errorf(message.InvalidArgument, "%s+%d is beyond the end of the address space", a, offset)
	}
	return a + message.Addr(offset), nil
}
