package history

import (
	"fmt"

	"dmalloc/message"
)

// tags checks HISTORY7. A tag identifies one write (REGISTER3), and so does a value (HISTORY4). Two values under one tag mean that
// replicas may keep the wrong write. Two tags for one value mean that a write was applied twice, perhaps over later writes. Both are
// bugs, even if every read happened to return the right value.
func tags(ops []Op) []Finding {
	type tagged struct {
		key Key
		tag message.Tag
	}
	type valued struct {
		key   Key
		value uint64
	}
	byTag, byValue := map[tagged]Op{}, map[valued]Op{}
	var out []Finding
	reported := map[Key]bool{} // one finding for each register is enough
	for _, o := range ops {
		v := o.carried()
		if o.Key.Space != Registers || o.Unknown || o.Code != message.Done || o.Torn != "" || o.Tag.IsZero() || reported[o.Key] {
			continue
		}
		find := func(other Op, format string, args ...any) {
			reported[o.Key] = true
			out = append(out, Finding{Check: Tagged, Key: o.Key.String(), Ops: []Op{other, o}, space: o.Key.Space, Text: fmt.Sprintf(format, args...)})
		}
		t, w := tagged{o.Key, o.Tag}, valued{o.Key, v}
		first, had := byTag[t]
		second, was := byValue[w]
		switch {
		case had && first.carried() != v:
			find(first, "%s and %s have the same tag, %s; a tag must identify exactly one value", first, o, o.Tag)
		case was && second.Tag != o.Tag:
			find(second, "%s has tag %s, but %s has tag %s; the same write was applied under two tags", second, second.Tag, o, o.Tag)
		}
		byTag[t], byValue[w] = o, o
	}
	return out
}

func (o Op) carried() uint64 {
	if o.Do == Write {
		return o.Arg
	}
	return o.Got
}
