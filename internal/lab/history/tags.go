package history

import (
	"fmt"

	"dmalloc/message"
)

// tags checks that the tags and values of each register correspond one to one (HISTORY7). A tag is the version by which replicas
// order a register's writes. It identifies one write (REGISTER3), and so does a value (HISTORY4). Two values under one tag mean
// that replicas may keep the wrong write. Two tags for one value mean that a write was applied twice, perhaps over later writes.
// Both are bugs, even if every read happened to return the right value.
func tags(ops []Op) []Finding {
	type tagged struct {
		key Key
		tag message.Tag
	}
	type valued struct {
		key   Key
		value uint64
	}

	byTag := map[tagged]Op{}
	byValue := map[valued]Op{}
	var out []Finding
	reported := map[Key]bool{} // one finding for each register is enough
	for _, o := range ops {
		succeeded := !o.Unknown && o.Code == message.Done && o.Torn == ""
		hasTag := o.Key.Space == Registers && !o.Tag.IsZero()
		if !succeeded || !hasTag || reported[o.Key] {
			continue
		}

		report := func(other Op, format string, args ...any) {
			reported[o.Key] = true
			out = append(out, Finding{
				Check: Tagged,
				Key:   o.Key.String(),
				Ops:   []Op{other, o},
				space: o.Key.Space,
				Text:  fmt.Sprintf(format, args...),
			})
		}

		tag := tagged{o.Key, o.Tag}
		value := valued{o.Key, o.carried()} // the value that o wrote or read
		sameTag, tagSeen := byTag[tag]
		sameValue, valueSeen := byValue[value]
		switch {
		case tagSeen && sameTag.carried() != o.carried():
			report(sameTag, "%s and %s have the same tag, %s; a tag must identify exactly one value", sameTag, o, o.Tag)
		case valueSeen && sameValue.Tag != o.Tag:
			report(sameValue, "%s has tag %s, but %s has tag %s; the same write was applied under two tags",
				sameValue, sameValue.Tag, o, o.Tag)
		}
		byTag[tag] = o
		byValue[value] = o
	}
	return out
}

// carried returns the value that a call to a register wrote or read.
func (o Op) carried() uint64 {
	if o.Do == Write {
		return o.Arg
	}
	return o.Got
}
