package matrix

import (
	"context"
	"errors"
	"fmt"
	"hash/crc32"
	"strings"

	"dmalloc/client"
)

// In this file, r.admin.Past opens a snapshot for reading, and its method Table iterates over the allocations. untrue is the kind
// of finding for output that contradicts the facts.

// checkSummary compares a snapshot's row in the listing with its contents.
func (r *run) checkSummary(ctx context.Context, id string) error {
	listed, findErr := r.admin.FindSnapshot(ctx, id)
	p, err := r.admin.Past(ctx, id)
	err = errors.Join(findErr, err)
	if err != nil {
		return err
	}

	found := listed // a copy of the row, in which the counts are computed again
	found.Allocations = 0
	found.Size = 0
	found.Registers = 0
	for a, failure := range p.Table(0) { // all allocations, from address 0 on
		found.Allocations++
		found.Size += a.Size
		err = errors.Join(err, failure)
	}
	for _, failure := range p.Registers() {
		found.Registers++
		err = errors.Join(err, failure)
	}
	if err == nil && found != listed {
		r.fail(untrue, "a snapshot is listed as %+v, but its contents give %+v", listed, found)
	}
	return err
}

// contents reads the allocations, keys and registers of a snapshot. The map has a fingerprint of each, by its address or by its
// table and key. A register counts as a key of the table "".
func (r *run) contents(ctx context.Context, id string) (*client.Past, map[string]string, error) {
	p, err := r.admin.Past(ctx, id)
	if err != nil {
		return nil, nil, err
	}

	all := map[string]string{}
	for a, failure := range p.Table(0) {
		data := make([]byte, a.Size)
		err = errors.Join(err, failure, p.ReadAt(data, a.Address))
		all[a.Address.String()] = fmt.Sprint(a.Size, crc32.ChecksumIEEE(data))
	}
	for _, t := range p.Tables() {
		if t.Pager != nil { // a namespace of documents
			continue
		}
		for x, failure := range r.admin.TableRows(client.WithPast(ctx, p), t.Name, client.TableQuery{Values: true}) {
			all[t.Name+"/"+x.Key] = "=" + string(x.Value)
			err = errors.Join(err, failure)
		}
	}
	for x, failure := range p.Registers() {
		all[fmt.Sprint("/", x.Address)] = "=" + string(x.Value)
		err = errors.Join(err, failure)
	}
	return p, all, err
}

// checkDiff compares what `snap diff` reports with a complete reading of both snapshots.
func (r *run) checkDiff(ctx context.Context, a, b string) error {
	from, before, err1 := r.contents(ctx, a)
	to, after, err2 := r.contents(ctx, b)
	if err := errors.Join(err1, err2); err != nil {
		return err
	}

	// Each entry of the diff must be a real change. What remains in the maps afterward must be unchanged.
	for c, err := range from.Diff(to) {
		if err != nil {
			return err
		}
		// Only changes of allocations, which have a size, of keys and of registers are checked.
		name := c.Name + "/" + c.Key
		if c.Size > 0 {
			name = c.Address.String()
		} else if !strings.HasPrefix(c.Kind, "key_") && !strings.HasPrefix(c.Kind, "register_") {
			continue
		}
		unchanged := before[name] == after[name] && before[name] != ""
		if unchanged && c.Detail == "" { // a detail describes a change that the fingerprints may not cover
			r.fail(untrue, "the diff of snapshots %.8s and %.8s has %+v, which has not changed", a, b, c)
		}
		delete(before, name)
		delete(after, name)
	}

	// What the diff has not mentioned must be the same in both snapshots.
	for _, side := range []map[string]string{before, after} {
		for name := range side {
			if before[name] != after[name] {
				r.fail(untrue, "the diff of snapshots %.8s and %.8s lacks %s, which went from %.40q to %.40q",
					a, b, name, before[name], after[name])
				return nil
			}
		}
	}
	return nil
}
