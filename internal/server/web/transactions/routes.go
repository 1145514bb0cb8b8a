package transactions

import (
	"context"
	"encoding/binary"
	"fmt"
	"maps"
	"net/http"
	"slices"

	"dmalloc/client"
	"dmalloc/internal/server/web"
	"dmalloc/internal/server/web/internal/input"
	"dmalloc/internal/server/web/internal/jsonschema"
	"dmalloc/message"
)

// Feature returns the package's routes and their schemas.
func Feature() web.Feature {
	return web.Feature{
		Routes: transactionRoutes(),
		TypeNames: map[string]string{
			"transactions.transactionResult": "TransactionResult",
			"client.TxResult":                "TransactionChangeResult",
		},
		Properties: map[string]jsonschema.Schema{
			"TransactionPut.value": jsonschema.Ref("JSONValue"),
		},
	}
}

var (
	addressField = input.Field{
		Name:     "address",
		Kind:     input.Address,
		Required: true,
		About:    "a heap address, an allocation name, a handle, or the \"as\" label of an earlier malloc; append +N for an offset of N bytes",
	}
	// lockField and tokenField make up a condition that requires a lock.
	lockField = input.Field{
		Name:  "lock",
		Kind:  input.Text,
		About: "the name of a lock that must be held; use this with token instead of address",
	}
	tokenField = input.Field{Name: "token", Kind: input.Word, About: "the token that must hold the lock"}
	wordField  = input.Field{Name: "word", Kind: input.Word, About: "a 64-bit little-endian integer; use this instead of value"}
)

var conditionObject = &input.Object{
	Name: "TransactionCondition",
	Fields: []input.Field{
		{
			Name:    "address",
			Kind:    input.Address,
			Example: input.SampleAddress,
			About:   "the location of the bytes to compare: a heap address, an allocation name or a handle; append +N for an offset of N bytes",
		},
		input.TextValueField,
		input.Base64DataField,
		wordField,
		{Name: "table", Kind: input.Text, About: "the table of the key to check; use this with key and version instead of address"},
		{Name: "key", Kind: input.Text, About: "the key in text form"},
		input.VersionField,
		lockField,
		tokenField,
	},
}

var changeObject = &input.Object{
	Name: "TransactionChange",
	Fields: []input.Field{
		{
			Name:  "write",
			Kind:  input.Nested,
			About: "write bytes",
			Of: &input.Object{
				Name:   "TransactionWrite",
				Fields: []input.Field{addressField, input.TextValueField, input.Base64DataField},
			},
		},
		{
			Name:  "add",
			Kind:  input.Nested,
			About: "add to a 64-bit little-endian integer. The address must be a multiple of 8",
			Of: &input.Object{
				Name: "TransactionAdd",
				Fields: []input.Field{
					addressField,
					{Name: "delta", Kind: input.Delta, Required: true, About: "the number to add; it may be negative"},
				},
			},
		},
		{
			Name:    "malloc",
			Kind:    input.Nested,
			Example: `{"size": 100}`,
			About:   "allocate zero-filled memory within one company",
			Of: &input.Object{
				Name: "TransactionMalloc",
				Fields: []input.Field{
					{Name: "size", Kind: input.Count, Required: true, About: "the number of bytes, at least 1"},
					{Name: "as", Kind: input.Text, About: "a label that later changes can use in place of the address"},
				},
			},
		},
		{
			Name:  "free",
			Kind:  input.Nested,
			About: "free the allocation that starts at an address",
			Of:    &input.Object{Name: "TransactionFree", Fields: []input.Field{addressField}},
		},
		{
			Name:  "put",
			Kind:  input.Nested,
			About: "set a key in a table",
			Of: &input.Object{
				Name: "TransactionPut",
				Fields: []input.Field{
					input.TableField,
					input.KeyField,
					{Name: "value", Kind: input.Any, Required: true, Example: `{"balance": 100}`, About: "the new value"},
					{Name: "ttl", Kind: input.Text, About: input.TTLAbout},
				},
			},
		},
		{
			Name:  "remove",
			Kind:  input.Nested,
			About: "delete a key from a table",
			Of:    &input.Object{Name: "TransactionRemove", Fields: []input.Field{input.TableField, input.KeyField}},
		},
		{
			Name:  "increment",
			Kind:  input.Nested,
			About: "add to the integer at a key. The result has the key's version, but not the sum",
			Of: &input.Object{
				Name:   "TransactionIncrement",
				Fields: append([]input.Field{input.TableField, input.KeyField}, input.IncrementFields...),
			},
		},
		{
			Name:  "expire",
			Kind:  input.Nested,
			About: "give an existing key a new TTL",
			Of: &input.Object{
				Name:   "TransactionExpire",
				Fields: []input.Field{input.TableField, input.KeyField, input.NewTTLField},
			},
		},
		{
			Name:  "persist",
			Kind:  input.Nested,
			About: "remove the TTL of an existing key",
			Of:    &input.Object{Name: "TransactionPersist", Fields: []input.Field{input.TableField, input.KeyField}},
		},
	},
}

// maxBody is enough for the largest transaction, even if each byte is escaped as \u0000.
const maxBody = 6 * message.MaxTxBytes

// transactionResult is the response to a transaction.
type transactionResult struct {
	Changes   int                 `json:"changes"`
	Companies []message.CompanyID `json:"companies"`
	Done      []client.TxResult   `json:"done"` // one for each change
}

func transactionRoutes() []web.Route {
	return []web.Route{
		{
			Method: "POST",
			Path:   "/v1/transactions",
			Name:   "transact",
			About: "apply several changes atomically, across companies, if all conditions hold. " +
				"The guaranteed size is 16384 conditions and changes, and 4 MiB",
			Scope:       web.ScopeFull,
			Role:        message.ReadWrite,
			Keyed:       true,
			Basis:       true,
			Receipts:    true,
			MaxBody:     maxBody,
			RequestName: "TransactionRequest",
			Body: []input.Field{
				{
					Name:  "if",
					Kind:  input.Steps,
					About: "the conditions; each compares bytes or the version of a key, or requires a lock",
					Of:    conditionObject,
				},
				{
					Name:    "do",
					Kind:    input.Steps,
					Example: `[{"malloc": {"size": 100}}]`,
					About:   "the changes, in order; each is an object with exactly one field",
					Of:      changeObject,
				},
			},
			Status: http.StatusOK,
			Codes: []message.Code{
				message.Conflict,
				message.Missing,
				message.OutOfMemory,
				message.AlreadyFree,
				message.InUse,
				message.NotAllocated,
				message.OutOfBounds,
				message.Leased,
				message.Lost,
				message.Unsupported,
			},
			Handler: web.Handle(decodeTransaction, transact),
		},
	}
}

func decodeTransaction(d *web.Decoder) client.Transaction {
	// Bind the key first, because parsing modifies the body in place, and because a retry must resolve names as the first
	// attempt did. ResolveAddress can do that only if it knows the key.
	d.BindKey(web.JSONSum(d.Fields()["if"]), web.JSONSum(d.Fields()["do"]))

	p := &transactionParser{c: d.Call, labels: map[string]int{}}
	// each parses every element of an array in the body, up to the first error.
	each := func(name string, parse func(input.Members) error) {
		for i, x := range web.DecodeField(d, name, (*input.Field).Objects) {
			if err := parse(x); err != nil {
				d.Check(fmt.Errorf("%s[%d]: %w", name, i, err))
				return
			}
		}
	}
	each("if", p.check)
	each("do", p.change)
	return p.Transaction
}

func transact(ctx context.Context, c *web.Call, h web.Heap, t client.Transaction) (out transactionResult, err error) {
	err = c.OnBasis(ctx, tablesOf(t), func(ctx context.Context) error {
		done, results, err := h.Transact(ctx, t)
		out = transactionResult{done.Changes, web.NonNil(done.Companies), web.NonNil(results)}
		return err
	})
	return out, err
}

// tablesOf returns the names of the tables that a transaction uses, in alphabetical order.
func tablesOf(t client.Transaction) []string {
	names := map[string]bool{}
	for _, x := range t.If {
		names[x.Table] = true
	}
	for _, x := range t.Do {
		names[x.Table] = true
	}
	delete(names, "") // of the steps that concern memory or a lock
	return slices.Sorted(maps.Keys(names))
}

// transactionParser builds a transaction from a request.
type transactionParser struct {
	client.Transaction
	c      *web.Call
	labels map[string]int // the position of each malloc, from 1, by its "as" label
}

// check reads an element of "if".
func (p *transactionParser) check(members input.Members) (err error) {
	isVersionCheck := len(members) == 3 && members["table"] != nil && members["key"] != nil && members["version"] != nil
	isLockCheck := len(members) == 2 && members["lock"] != nil && members["token"] != nil
	isMemoryCheck := len(members) == 2 && members["address"] != nil // the other member is "value", "data" or "word"

	var x client.TxCheck
	switch {
	case isVersionCheck:
		x.Table, x.Key, err = p.entry(members)
		if err == nil {
			x.Version, err = input.VersionField.Uint(members)
		}
	case isLockCheck:
		x, err = lockCheck(members)
	case !isMemoryCheck:
		return message.Errorf(message.InvalidArgument,
			`a condition requires either "address" with one of "value", "data" and "word", or "table" with "key" and "version", or "lock" with "token"`)
	default:
		const inChange = false
		if x.Address, _, err = p.address(members, inChange); err != nil {
			return err
		}
		if members["word"] != nil {
			var n uint64
			n, err = wordField.Uint(members)
			x.Data = binary.LittleEndian.AppendUint64(nil, n)
		} else {
			x.Data, err = input.BytesIn(members)
		}
	}
	p.If = append(p.If, x)
	return err
}

// change reads an element of "do".
func (p *transactionParser) change(members input.Members) error {
	if len(members) != 1 {
		return message.Errorf(message.InvalidArgument,
			"a change must have exactly one field, not %d: write, add, malloc, free, put, remove, increment, expire or persist",
			len(members))
	}

	// Find the kind of change that the only member names, and parse its object.
	for i := range changeObject.Fields {
		f := &changeObject.Fields[i]
		v := members[f.Name]
		if v == nil {
			continue
		}
		fields, err := f.Object(v)
		if err != nil {
			return err
		}
		x, err := p.read(f, fields)
		p.Do = append(p.Do, x)
		return err
	}
	return nil
}

// read parses the members of one change. f is the kind of change, one of the fields of changeObject, and f.Of.Fields describes
// the members that this kind has.
func (p *transactionParser) read(f *input.Field, members input.Members) (x client.TxChange, err error) {
	if members["address"] != nil {
		const inChange = true
		if x.Address, x.Of, err = p.address(members, inChange); err != nil {
			return x, err
		}
	}
	if members["table"] != nil {
		if x.Table, x.Key, err = p.entry(members); err != nil {
			return x, err
		}
	}

	switch f.Name {
	case "write":
		x.Kind = client.TxWrite
		x.Data, err = input.BytesIn(members)
	case "add":
		x.Kind = client.TxAdd
		deltaField := &f.Of.Fields[1]
		x.Delta, err = deltaField.Uint(members)
	case "free":
		x.Kind = client.TxFree
	case "malloc":
		x.Kind = client.TxMalloc
		sizeField, labelField := &f.Of.Fields[0], f.Of.Fields[1]
		x.Size, err = sizeField.Uint(members)
		if err == nil && members["as"] != nil {
			err = p.label(labelField, members)
		}
	case "put":
		x.Kind = client.TxPut
		x.Data = members["value"]
		x.TTL, err = input.TTLIn(members, message.ParsePutTTL)
	case "remove":
		x.Kind = client.TxRemove
	case "increment":
		var delta int64
		delta, x.TTL, err = input.IncrementIn(members)
		x.Kind = client.TxIncrement
		x.Delta = uint64(delta)
	case "expire":
		x.Kind = client.TxExpire
		x.TTL, err = input.TTLIn(members, message.ParseTTL)
	case "persist":
		x.Kind = client.TxPersist
	}
	return x, err
}

// label records the label of the malloc that is about to be appended.
func (p *transactionParser) label(f input.Field, members input.Members) error {
	word, err := f.Text(members)
	if err == nil {
		err = message.CheckName(string(word))
	}
	if err == nil && p.labels[string(word)] != 0 {
		err = message.Errorf(message.InvalidArgument, "label %s is already used by an earlier malloc", message.Quote(string(word)))
	}
	p.labels[string(word)] = len(p.Do) + 1
	return err
}

// entry reads the fields "table" and "key".
func (p *transactionParser) entry(members input.Members) (table, key string, err error) {
	t, err := input.TableField.Text(members)
	if err != nil {
		return "", "", err
	}
	k, err := input.KeyField.Text(members)
	return string(t), string(k), err
}

// address parses the address of a check or a change. A change may instead give the label of an earlier malloc, whose address is
// not known yet. Then of is the position of that malloc, counted from 1, and a is an offset into its allocation. Otherwise of is
// 0.
func (p *transactionParser) address(members input.Members, inChange bool) (a message.Addr, of int, err error) {
	word, err := addressField.Address(members)
	if err != nil {
		return 0, 0, err
	}
	base, offset, err := input.CutOffset(word)
	if err != nil {
		return 0, 0, err
	}
	// In a change, a label hides an allocation name that is spelled the same.
	of = p.labels[base]
	if of != 0 && inChange {
		return message.Addr(offset), of, nil
	}

	a, err = p.c.ResolveAddress(base)
	if err != nil {
		return a, 0, err
	}
	// The address may have the form BASE+N, so add the offset N.
	if message.IsName(base) {
		a, err = p.c.NameOffset(a, offset)
	} else {
		a, err = input.AddOffset(a, offset)
	}
	return a, 0, err
}

// lockCheck reads a condition that requires a lock.
func lockCheck(members input.Members) (x client.TxCheck, err error) {
	name, err := lockField.Text(members)
	if err == nil && len(name) == 0 {
		err = message.Errorf(message.InvalidArgument, `"lock" is empty; give the name of the lock`)
	}
	if err == nil {
		x.Token, err = tokenField.Uint(members)
	}
	x.Lock = string(name)
	return x, err
}
