package past

import (
	"bytes"
	"encoding/hex"
	"encoding/json"
	"slices"
	"strings"

	"dmalloc/internal/core/tables"
	"dmalloc/message"
)

// tableDiff compares one table or namespace. from is nil if it was added, and to is nil if it was removed.
type tableDiff struct {
	from, to *message.Table
	keys     []keyDiff // in key order
	expired  uint64    // as in Change
}

// either returns the newer definition, or the older one if the table was removed.
func (t *tableDiff) either() *message.Table {
	if t.to != nil {
		return t.to
	}
	return t.from
}

// tables reports tables and namespaces by name, each followed by its keys or documents.
func (d *differ) tables(yield func(Change) error) error {
	all := pairTables(d.from.Tables(), d.to.Tables())
	// First collect the keys that may differ, from their entries alone. Then compare the values of all tables together, which
	// removes the keys that turn out to be equal (diff_keys.go).
	for _, t := range all {
		if err := d.findKeys(t); err != nil {
			return err
		}
	}
	if err := d.compareValues(all); err != nil {
		return err
	}
	for _, t := range all {
		if err := d.report(t, yield); err != nil {
			return err
		}
	}
	return nil
}

// pairTables matches tables by name, as users do. Tables with different types of keys (Table.Key) have nothing in common, and
// neither do a table and a namespace. Such a pair is listed as a removal and then an addition; the stable sort keeps that order.
func pairTables(from, to []message.Table) (all []*tableDiff) {
	byName := map[string]*tableDiff{}
	for i := range from {
		all = append(all, &tableDiff{from: &from[i]})
		byName[from[i].Name] = all[i]
	}

	for i := range to {
		b := &to[i]
		t := byName[b.Name]
		sameKeys := t != nil && t.from.Key == b.Key
		if sameKeys && (t.from.Pager == nil) == (b.Pager == nil) { // both are tables, or both are namespaces
			t.to = b
		} else {
			all = append(all, &tableDiff{to: b})
		}
	}
	slices.SortStableFunc(all, func(a, b *tableDiff) int { return strings.Compare(a.either().Name, b.either().Name) })
	return all
}

// report yields the change of a table or namespace, followed by one change for each key or document. It yields nothing if
// the table is unchanged.
func (d *differ) report(t *tableDiff, yield func(Change) error) error {
	tablePrefix, keyPrefix := "table_", "key_"
	if t.either().Pager != nil {
		tablePrefix, keyPrefix = "namespace_", "document_"
	}

	counts := map[string]uint64{} // by the result of action: "added", "removed" or "changed"
	for _, k := range t.keys {
		counts[action(k.from != nil, k.to != nil)]++
	}
	c := Change{
		Kind:    tablePrefix + action(t.from != nil, t.to != nil),
		Name:    t.either().Name,
		Added:   counts["added"],
		Removed: counts["removed"],
		Changed: counts["changed"],
		Expired: t.expired,
	}
	if t.from != nil && t.to != nil {
		c.Detail = t.definition()
		if c.Detail == "" && len(t.keys) == 0 {
			return nil
		}
	}

	kind, err := tables.ParseKey(t.either().Key) // the key type, which turns encoded keys into text
	if err != nil {
		return err
	}
	if err := yield(c); err != nil {
		return err
	}

	for _, k := range t.keys {
		key, err := kind.Text([]byte(k.key))
		if err != nil {
			return err
		}
		keyChange := Change{
			Kind:   keyPrefix + action(k.from != nil, k.to != nil),
			Name:   c.Name,
			Key:    key,
			Detail: k.detail,
		}
		if err := yield(keyChange); err != nil {
			return err
		}
	}
	return nil
}

// definition names the properties of the table itself that differ, separated by commas. It returns "" if none does.
func (t *tableDiff) definition() string {
	var differences []string
	if !slices.EqualFunc(t.from.Types, t.to.Types, func(a, b json.RawMessage) bool { return bytes.Equal(a, b) }) {
		differences = append(differences, "type")
	}
	a, b := t.from.Pager, t.to.Pager // pairTables ensures that both are nil or neither is
	if a != nil && (a.Kind != b.Kind || !bytes.Equal(a.Options, b.Options)) {
		differences = append(differences, "pager")
	}
	return strings.Join(differences, ", ")
}

// keyRange returns the bounds of the stored keys that start with a table's ID and the byte space, such as message.TableKeys.
func keyRange(t *message.Table, space byte) (from, before string, err error) {
	id, err := hex.DecodeString(t.ID)
	if err != nil {
		return "", "", message.Errorf(message.Corrupt, "table %s of the snapshot has the invalid ID %s", t.Name, message.Quote(t.ID))
	}
	return string(append(id, space)), string(append(id, space+1)), nil
}
