package replay

import (
	"bytes"
	"encoding/json"
	"fmt"

	"dmalloc/internal/core/documents/document"
	"dmalloc/message"
)

// This file builds the requests that several scripts send to a company.

const (
	kib = 1 << 10
	mib = 1 << 20

	tableID = "table-id"
)

// filler returns n bytes that compress well.
func filler(n int) []byte { return bytes.Repeat([]byte{'x'}, n) }

// key returns the stored form of a user's key.
func key(name any) []byte { return fmt.Appendf([]byte(tableID), "%c%v", message.TableKeys, name) }

func malloc(size uint64) message.Message { return message.Message{Op: message.MALLOC, Size: size} }

func free(a message.Addr) message.Message { return message.Message{Op: message.FREE, Address: a} }

func write(a message.Addr, data []byte) message.Message {
	return message.Message{Op: message.WRITE, Address: a, Size: uint64(len(data)), Data: data}
}

func setCapacity(to uint64) message.Message { return message.Message{Op: message.CAPACITY, Value: to} }

func encodeItems(items ...message.Item) (data []byte) {
	for i := range items {
		data = message.AppendItem(data, &items[i])
	}
	return data
}

func change(items ...message.Item) message.Message {
	return message.Message{Op: message.CHANGE, Data: encodeItems(items...)}
}

// prepare returns the PREPARE of the nth transaction, whose home is otherCompany.
func prepare(n int, items ...message.Item) message.Message {
	return message.Message{Op: message.PREPARE, Txn: txnID(n), Value: uint64(otherCompany), Data: encodeItems(items...)}
}

func txnStep(op message.Op, n int) message.Message { return message.Message{Op: op, Txn: txnID(n)} }

func setKey(k []byte, size int) message.Item {
	return message.Item{Kind: message.SetKey, Key: k, Value: 1, Data: filler(size)}
}

func dropKey(k []byte) message.Item { return message.Item{Kind: message.DropKey, Key: k} }

func checkKey(k []byte, version uint64) message.Item {
	return message.Item{Kind: message.CheckKey, Key: k, Value: version}
}

// lockRange returns the item with which a listing locks all keys of the table.
func lockRange() message.Item {
	afterKeys := append([]byte(tableID), message.TableKeys+1)
	return message.Item{Kind: message.CheckKeys, Key: key(""), Last: afterKeys, Data: make([]byte, message.MaxPlain)}
}

func freeBlock(a message.Addr, size uint64) message.Item {
	return message.Item{Kind: message.FreeBlock, Address: a, Size: size}
}

// editKey returns an edit of the document at k. id must be new for each edit.
func editKey(k []byte, id any, changes ...document.Change) message.Item {
	e := document.Edit{ID: fmt.Sprint("edit-", id), Of: "doc", Changes: changes, Fresh: true}
	return message.Item{Kind: message.EditKey, Key: k, Value: 1, Data: document.AppendEdit(nil, &e)}
}

// changeEntry returns a change of a document's entry, whose text has the given size.
func changeEntry(kind document.Kind, id, sig any, size int) document.Change {
	e := document.Entry{ID: fmt.Sprint("entry-", id)}
	if kind == document.Insert || kind == document.Modify {
		e.Sig = fmt.Sprint("sig-", sig)
		e.Body = json.RawMessage(fmt.Sprintf(`{"text":"%s"}`, filler(size)))
	}
	c := document.Change{Kind: kind, Entry: e}
	if kind == document.Insert {
		c.Index = document.End
	}
	return c
}

func mapStep(step uint64, a message.Addr, epoch uint64, s message.MapStep) message.Message {
	return message.Message{Op: message.MAP, Value: step, Address: a, Length: epoch, Data: message.JSON(s)}
}

// createFile returns the request for a new shared memory object.
func createFile(f message.FileChange) message.Message {
	return mapStep(message.MapCreate, theCompany.Base()+message.PageSize, 0, message.MapStep{File: &f})
}

// lease returns node 1's request for a lease on the page at a.
func lease(a message.Addr, flags message.Flags) message.Message {
	return message.Message{Op: message.LEASE, Address: a, Size: 1, Final: 1, Value: 1, Length: 1000, Flags: flags}
}

// endLease returns node 1's request to release a lease.
func endLease(token uint64) message.Message {
	return message.Message{Op: message.RELEASE, Token: token, Final: 1, Value: 1}
}

// runStep returns a RUN, CLAIM or SETTLE of node 1.
func runStep[V message.View](op message.Op, v V) message.Message {
	m := message.Message{Op: op, Final: 1}
	message.Set(&m, v)
	return m
}
