package format

import (
	"fmt"
	"iter"
	"slices"
	"strconv"
	"strings"
	"time"

	"dmalloc/client"
	"dmalloc/internal/core/plural"
	"dmalloc/message"
)

// Plain formats a value without quotes, for a cell of a table or of CSV.
func Plain(v any) string {
	switch v := v.(type) {
	case nil:
		return ""
	case string:
		return v
	case []byte:
		return string(v)
	case bool:
		return strconv.FormatBool(v)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case []message.Block:
		return blocksWith(v, func(n uint64) string { return strconv.FormatUint(n, 10) }, List)
	case fmt.Stringer:
		return v.String()
	}
	return strings.Trim(string(JSON(v)), `"`)
}

// List shows numbers as 0,1,2.
func List[T fmt.Stringer](xs []T) string {
	out := make([]string, len(xs))
	for i, x := range xs {
		out[i] = x.String()
	}
	return strings.Join(out, ",")
}

// BlocksText shows a block as "company 1 on 0,1,2". If there are several, it also shows their sizes.
func BlocksText(blocks []message.Block) string { return BlocksOn(blocks, List) }

// BlocksOn is BlocksText with a function that formats the owners of a block.
func BlocksOn(blocks []message.Block, owners func([]message.NodeID) string) string {
	return blocksWith(blocks, message.SizeText, owners)
}

func blocksWith(blocks []message.Block, size func(uint64) string, owners func([]message.NodeID) string) string {
	out := make([]string, len(blocks))
	for i, b := range blocks {
		out[i] = "company " + b.Company.String() + " on " + owners(b.Nodes)
		if len(blocks) > 1 {
			out[i] = size(b.Size) + " in " + out[i]
		}
	}
	return strings.Join(out, "; ")
}

// NonNil replaces nil with an empty slice, so that JSON has [] instead of null.
func NonNil[T any](xs []T) []T {
	if xs == nil {
		return []T{}
	}
	return xs
}

// GroupBy yields the elements of list that have the same key, in the order in which the keys first appear.
func GroupBy[T any, K comparable](list []T, key func(T) K) iter.Seq2[K, []T] {
	var keys []K
	groups := map[K][]T{}
	for _, x := range list {
		k := key(x)
		if groups[k] == nil {
			keys = append(keys, k)
		}
		groups[k] = append(groups[k], x)
	}

	return func(yield func(K, []T) bool) {
		for _, k := range keys {
			if !yield(k, groups[k]) {
				return
			}
		}
	}
}

// Map applies f to each element of list.
func Map[T, S any](list []T, f func(T) S) []S {
	out := make([]S, len(list))
	for i, x := range list {
		out[i] = f(x)
	}
	return out
}

// Blocks returns a copy of an allocation's blocks without nil slices, so that JSON has [] instead of null.
func Blocks(a message.Allocation) []message.Block {
	out := slices.Clone(NonNil(a.Blocks))
	for i := range out {
		out[i].Nodes = NonNil(out[i].Nodes)
	}
	return out
}

// Leader formats a leader, or "none" for nil.
func Leader(n *message.NodeID) string {
	if n == nil {
		return "none"
	}
	return n.String()
}

// Duration formats a duration without trailing zero units.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// Elapsed formats the time that an action took.
func Elapsed(d time.Duration) string { return fmt.Sprintf("%.2f s", d.Seconds()) }

// CompaniesText names companies in order: "companies 0 to 3, 7 and 9".
func CompaniesText(all []message.CompanyID) string {
	var parts []string
	for i := 0; i < len(all); {
		// Three or more consecutive numbers become a range.
		end := i
		for end+1 < len(all) && all[end+1] == all[end]+1 { // end becomes the index of the last consecutive number
			end++
		}
		if consecutive := end - i + 1; consecutive < 3 {
			parts = append(parts, all[i].String())
			i++
			continue
		}
		parts = append(parts, fmt.Sprintf("%s to %s", all[i], all[end]))
		i = end + 1
	}

	if len(all) == 1 {
		return "company " + parts[0]
	}
	if last := len(parts) - 1; last > 0 {
		parts = []string{strings.Join(parts[:last], ", "), parts[last]}
	}
	return "companies " + strings.Join(parts, " and ")
}

// TimeLeft describes when a fault expires, or returns "" if it does not.
func TimeLeft(f client.Fault) string {
	if f.LeftMS == 0 {
		return ""
	}
	return ", for another " + Duration(time.Duration(f.LeftMS)*time.Millisecond)
}

// Sizes returns a cell formatter that applies text to the numbers in the named columns.
func Sizes(text func(uint64) string, of ...string) func(column, cell string) string {
	return func(column, cell string) string {
		if n, err := strconv.ParseUint(cell, 10, 64); err == nil && slices.Contains(of, column) {
			return text(n)
		}
		return cell
	}
}

// Distance returns the edit distance from a to b, in insertions, deletions, replacements and swaps of adjacent letters.
func Distance(a, b string) int {
	// d[i][j] is the distance from a[:i] to b[:j].
	d := make([][]int, len(a)+1)
	for i := range d {
		d[i] = make([]int, len(b)+1)
		d[i][0] = i
	}
	for j := range d[0] {
		d[0][j] = j
	}

	for i := 1; i <= len(a); i++ {
		for j := 1; j <= len(b); j++ {
			replaceCost := 1
			if a[i-1] == b[j-1] {
				replaceCost = 0
			}
			d[i][j] = min(d[i-1][j]+1, d[i][j-1]+1, d[i-1][j-1]+replaceCost)

			swapped := i > 1 && j > 1 && a[i-1] == b[j-2] && a[i-2] == b[j-1]
			if swapped {
				d[i][j] = min(d[i][j], d[i-2][j-2]+1)
			}
		}
	}
	return d[len(a)][len(b)]
}

// OnOff formats a switch.
func OnOff(b bool) string {
	if b {
		return "on"
	}
	return "off"
}

// NodesText names nodes: "node 1" or "nodes 1,2".
func NodesText(all []message.NodeID) string {
	return plural.Noun(len(all), "node") + " " + List(all)
}
