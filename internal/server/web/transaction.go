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

// maxSteps is how many checks, and how many changes, a transaction takes here.
const maxSteps = message.MaxItems

var (
	addressField = field{name: "address", kind: Address, required: true, about: "a heap address, an allocation name, or the \"as\" label of an earlier malloc; append +N for an offset of N bytes"}
	bytesFields  = []field{{name: "value", kind: Text, example: `"text"`, about: "the bytes as UTF-8 text"},
		{name: "data", kind: Base64, about: "the bytes as base64; use this instead of value for binary data"}}
	keyFields = []field{{name: "table", kind: Text, required: true, example: `"accounts"`, about: "the name of a table"},
		{name: "key", kind: Text, required: true, example: `"alice"`, about: "the key in text form"}}
	wordField    = field{name: "word", kind: Word, about: "a 64-bit little-endian integer; use this instead of value"}
	versionField = field{name: "version", kind: Revision, about: "the expected version of the key, or 0 if the key must not exist"}
)

var conditionObject = &fieldSet{name: "TransactionCondition", fields: []field{{name: "address", kind: Address, example: sampleAddress, about: "the location of the bytes to compare: a heap address or an allocation name; append +N for an offset of N bytes"}, bytesFields[0], bytesFields[1], wordField,
	{name: "table", kind: Text, about: "the table of the key to check; use this with key and version instead of address"},
	{name: "key", kind: Text, about: "the key in text form"}, versionField, lockCondition[0], lockCondition[1]}}

var changeObject = &fieldSet{name: "TransactionChange", fields: []field{
	{name: "write", kind: Nested, about: "write bytes",
		of: &fieldSet{name: "TransactionWrite", fields: []field{addressField, bytesFields[0], bytesFields[1]}}},
	{name: "add", kind: Nested, about: "add to a 64-bit little-endian integer. The address must be a multiple of 8",
		of: &fieldSet{name: "TransactionAdd", fields: []field{addressField, {name: "delta", kind: Delta, required: true, about: "the number to add; it may be negative"}}}},
	{name: "malloc", kind: Nested, example: `{"size": 100}`, about: "allocate zero-filled memory within one company",
		of: &fieldSet{name: "TransactionMalloc", fields: []field{{name: "size", kind: Count, required: true, about: "the number of bytes, at least 1"},
			{name: "as", kind: Text, about: "a label that later changes can use in place of the address"}}}},
	{name: "free", kind: Nested, about: "free the allocation that starts at an address",
		of: &fieldSet{name: "TransactionFree", fields: []field{addressField}}},
	{name: "put", kind: Nested, about: "set a key in a table",
		of: &fieldSet{name: "TransactionPut", fields: []field{keyFields[0], keyFields[1], {name: "value", kind: Any, required: true, example: `{"balance": 100}`, about: "the new value"},
			{name: "ttl", kind: Text, about: ttlAbout}}}},
	{name: "remove", kind: Nested, about: "delete a key from a table",
		of: &fieldSet{name: "TransactionRemove", fields: keyFields}},
}}

// transactionResult is the answer to a transaction.
type transactionResult struct {
	Changes   int                 `json:"changes"`
	Companies []message.CompanyID `json:"companies"`
	Done      []client.TxResult   `json:"done"` // one for each change
}

func transactionRoutes() []route {
	return []route{
		{method: "POST", path: "/v1/transactions", name: "transact", scope: scopeFull, role: message.ReadWrite, receipts: true, about: "apply several changes atomically, across companies, if all conditions hold. The limits are 4096 pieces and 1 MiB per company", keyed: true, maxBody: maxEscapedBody,
			body: []field{{name: "if", kind: Steps, about: "the conditions; each compares bytes or the version of a key, or requires a lock", of: conditionObject},
				{name: "do", kind: Steps, example: `[{"malloc": {"size": 100}}]`, about: "the changes, in order; each is an object with exactly one field", of: changeObject}},
			requestName: "TransactionRequest", status: http.StatusOK, codes: append([]message.Code{message.Conflict, message.Missing, message.OutOfMemory, message.AlreadyFree, message.InUse}, memoryCodes...), handler: handle(decodeTransaction, transact)},
	}
}

func decodeTransaction(d *decoder) client.Transaction {
	d.bindKey(sha256.Sum256(d.fields()["if"]), sha256.Sum256(d.fields()["do"]))
	l := &transactionParser{c: d.call, labels: map[string]int{}}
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

func transact(ctx context.Context, _ *call, h Heap, t client.Transaction) (transactionResult, error) {
	done, results, err := h.Transact(ctx, t)
	return transactionResult{done.Changes, nonNil(done.Companies), nonNil(results)}, err
}

// transactionParser is a transaction that is being read.
type transactionParser struct {
	client.Transaction
	c      *call
	labels map[string]int // changes that allocate, from 1, by their "as"
}

// check reads an element of "if".
func (l *transactionParser) check(got members) (err error) {
	var x client.TxCheck
	switch {
	case got["table"] != nil && got["key"] != nil && got["version"] != nil && len(got) == 3:
		if x.Table, x.Key, err = l.entry(got); err == nil {
			x.Version, err = versionField.uint(got)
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
			n, err = wordField.uint(got)
			x.Data = binary.LittleEndian.AppendUint64(nil, n)
		} else {
			x.Data, err = bytesIn(got)
		}
	}
	l.If = append(l.If, x)
	return err
}

// change reads an element of "do".
func (l *transactionParser) change(got members) error {
	if len(got) != 1 {
		return message.Errorf(message.InvalidArgument, "a change must have exactly one field, not %d: write, add, malloc, free, put or remove", len(got))
	}
	for i := range changeObject.fields {
		f := &changeObject.fields[i]
		v := got[f.name]
		if v == nil {
			continue
		}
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
func (l *transactionParser) read(f *field, got members) (x client.TxChange, err error) {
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
		x.Delta, err = f.of.fields[1].uint(got)
	case "free":
		x.Kind = client.TxFree
	case "malloc":
		x.Kind = client.TxMalloc
		if x.Size, err = f.of.fields[0].uint(got); err == nil && got["as"] != nil {
			err = l.label(f.of.fields[1], got)
		}
	case "put":
		x.Kind, x.Data = client.TxPut, got["value"]
		if x.Table, x.Key, err = l.entry(got); err == nil && got["ttl"] != nil {
			var ttl []byte
			if ttl, err = f.of.fields[3].text(got); err == nil {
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
func (l *transactionParser) label(f field, got members) error {
	word, err := f.text(got)
	if err == nil {
		err = message.CheckName(string(word))
	}
	if err == nil && l.labels[string(word)] != 0 {
		err = message.Errorf(message.InvalidArgument, "label %s is already used by an earlier malloc", message.Quote(string(word)))
	}
	l.labels[string(word)] = len(l.Do) + 1
	return err
}

func (l *transactionParser) entry(got members) (table, key string, err error) {
	t, err := keyFields[0].text(got)
	if err != nil {
		return "", "", err
	}
	k, err := keyFields[1].text(got)
	return string(t), string(k), err
}

// bytesIn returns the bytes in "value" or "data".
func bytesIn(got members) ([]byte, error) {
	switch {
	case (got["value"] == nil) == (got["data"] == nil):
		return nil, message.Errorf(message.InvalidArgument, `exactly one of "value" (a string) and "data" (base64) is required`)
	case got["value"] != nil:
		return bytesFields[0].text(got)
	}
	return bytesFields[1].bytes(got)
}

// address reads where a check or a change is. of is the change that allocates there, 0 for an address of the heap.
func (l *transactionParser) address(got members, change bool) (a message.Addr, of int, err error) {
	word, err := addressField.address(got)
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
	if a, err = l.c.resolveAddress(base); err == nil {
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
