package raftlog

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"slices"
	"strings"

	"dmalloc/message"
)

// maxDescribed is how many requests of an entry, and how many changes of a request, a description lists.
const maxDescribed = 2

// Requests has the index of the first entry that contains each request, among the described entries of one log.
type Requests map[request]uint64

// request identifies a request, so that a retry of it can be recognized.
type request struct {
	client message.ClientID
	seq    uint64
	op     message.Op
}

// Describe says what the requests of a log entry ask for (RAFTLOG3). The company may still refuse them when it applies the entry.
// It marks a retry of a request that it has seen in an earlier entry.
func (seen Requests) Describe(d *message.Directory, index uint64, b *message.Batch) string {
	var parts []string
	for _, m := range b.Messages {
		id := request{m.Client, m.Seq, m.Op}
		text := ""
		if first, ok := seen[id]; ok {
			text = " (duplicate of entry " + message.IndexText(first) + ")"
		} else if m.Client != (message.ClientID{}) && m.Seq != 0 { // a request without an ID cannot be recognized again
			seen[id] = index
		}
		if len(parts) < maxDescribed {
			parts = append(parts, describe(d, m)+text)
		}
	}
	if more := len(b.Messages) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, "; ")
}

// describe says what one request asks for. An operation without a case of its own has a fixed text, the LogText of its Spec.
func describe(d *message.Directory, m *message.Message) string {
	switch m.Op {
	case message.TERM:
		return fmt.Sprintf("node %s takes the lead", m.Final) // in a TERM entry, Final is the new leader
	case message.WRITE:
		return fmt.Sprintf("write %s at %s", message.SizeText(uint64(len(m.Data))), m.Address)
	case message.MALLOC:
		return "allocate " + message.SizeText(m.Size)
	case message.CHANGE:
		return describeItems(d, m.Data)
	case message.PREPARE:
		return "prepare to " + describeItems(d, m.Data)
	case message.COMMITPREPARED:
		return "commit a prepared transaction"
	case message.MAP:
		return cmp.Or(mapSteps[m.Value], "update") + " the shared memory at " + m.Address.String() // Value is the step
	case message.TAG:
		return "update the names of allocations"
	case message.FREE, message.CAS, message.ADD, message.LEASE:
		return m.Op.Spec().LogText + " " + m.Address.String()
	}
	return m.Op.Spec().LogText
}

// mapSteps has the verb for each step of MAP.
var mapSteps = map[uint64]string{
	message.MapOpen:   "open",
	message.MapClose:  "close",
	message.MapAccept: "accept lost pages of",
	message.MapUnlink: "unlink",
	message.MapJoin:   "add a node to",
	message.MapLeave:  "remove a node from",
	message.MapLend:   "lend pages of",
	message.MapReturn: "take back pages of",
	message.MapSave:   "save pages of",
	message.MapExpire: "expire a node's lease on",
	message.MapCreate: "create",
	message.MapChange: "change the size or attributes of",
}

// itemVerbs has the verb for each kind of change in a transaction.
var itemVerbs = map[message.ItemKind]string{
	message.SetKey:    "set a key",
	message.DropKey:   "delete a key",
	message.EditKey:   "edit a document",
	message.ExtendKey: "extend a key",
	message.MoveKeys:  "move keys",
	message.SetBytes:  "write",
	message.AddWord:   "add to",
	message.DropKeys:  "delete keys",
	message.TakeBlock: "allocate",
	message.FreeBlock: "free",
}

// describeItems says what the encoded items of a transaction change.
func describeItems(d *message.Directory, data []byte) string {
	// The text is only for display, so malformed data is not an error. Items that only check something are left out.
	items, _ := message.ParseItems(data)
	items = slices.DeleteFunc(items, func(x message.Item) bool { return !x.Changes() })
	if len(items) == 0 {
		return "check a transaction's reads"
	}

	var parts []string
	for _, x := range items[:min(len(items), maxDescribed)] {
		verb := itemVerbs[x.Kind]
		switch t := TableOf(d, string(x.Key)); {
		case x.Length() > 0: // the item concerns bytes of memory
			verb += fmt.Sprintf(" %s at %s", message.SizeText(x.Length()), x.Address)
		case t != nil:
			verb += " in " + t.Name
		}
		parts = append(parts, verb)
	}
	if more := len(items) - len(parts); more > 0 {
		parts = append(parts, fmt.Sprintf("and %d more", more))
	}
	return strings.Join(parts, ", ")
}

// GenerationNote explains the notation of a term such as 1:12. It returns "" for a term of generation 0, which has no prefix.
func GenerationNote(term uint64) string {
	generation, number, ok := strings.Cut(message.TermText(term), ":")
	if !ok {
		return ""
	}
	return fmt.Sprintf("%[1]s:%[2]s means %[2]s in generation %[1]s; each restore or recovery starts a new generation of terms and indexes",
		generation, number)
}

// TableOf returns the table or namespace to which a stored key belongs, or nil if there is none.
func TableOf(d *message.Directory, key string) *message.Table {
	if len(key) < message.TableID { // a stored key begins with the ID of its table, which has this many bytes
		return nil
	}
	id := hex.EncodeToString([]byte(key[:message.TableID]))
	if i := slices.IndexFunc(d.Tables, func(t message.Table) bool { return t.ID == id }); i >= 0 {
		return &d.Tables[i]
	}
	return nil
}
