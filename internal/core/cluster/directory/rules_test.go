package directory

import (
	"reflect"
	"testing"

	"dmalloc/message"
)

// The texts are those of the release with format 9. They are stored, so a newer message.LatestFormat must not change them.
func TestOldRefusalsNameFormat9(t *testing.T) {
	for _, c := range []struct {
		format int
		m      *message.Message
		want   string
	}{
		{4, setNameMessage("config", somewhere), "this cluster keeps format 4, which has no names; the command upgrade raises it to 9"},
		{5, valueMessage(message.UPGRADE, 10), "this program keeps formats up to 9, and 10 was asked for; install the newer program on every host first"},
		{8, valueMessage(message.UPGRADE, 10), "this program keeps formats up to 9, and 10 was asked for; install the newer program on every host first"},
		{9, valueMessage(message.UPGRADE, 99), "this program keeps formats up to 9, and 99 was asked for; install the newer program on every host first"},
	} {
		s := stateOfFormat(c.format)
		if r := apply(t, s, c.m); r.Code != message.Unsupported || r.Text != c.want || s.d.Format() != c.format {
			t.Errorf("%s in format %d = %s %q, and the format is %d; want Unsupported %q", c.m.Op, c.format, r.Code, r.Text, s.d.Format(), c.want)
		}
	}
}

// Up to format 9, a snapshot or a restore must declare that its client knows slot maps and the name index (DIRECTORY21, DIRECTORY22).
func TestUndeclaredSnapshotsAreRefusedUpToFormat9(t *testing.T) {
	states := map[string]func(*message.Directory){
		"moved keys":     func(d *message.Directory) { d.KeysMoved = true },
		"unlisted names": func(d *message.Directory) { d.MoreNames = true },
	}
	for name, prepare := range states {
		for _, op := range []message.Op{message.KEEP, message.RESTORE} {
			for _, c := range []struct {
				format   int
				declares uint64
				want     message.Code
			}{
				// The requests have no data, so one that passes the check is refused as invalid.
				{9, 0, message.Unsupported},
				{9, message.KnowsSlots, message.InvalidArgument},
				{10, 0, message.InvalidArgument},
				{10, message.KnowsSlots, message.InvalidArgument},
			} {
				d := stateOfFormat(c.format).d
				prepare(d)
				if r := change(d, &message.Message{Op: op, Size: c.declares}); r.Code != c.want {
					t.Errorf("%s, format %d: %s with size %d = %s, want %s", name, c.format, op, c.declares, r.Code, c.want)
				}
			}
		}
	}
}

// A switch that is missing from rulesByFormat would never be on, and one that is on in every format would have no purpose.
func TestEverySwitchIsOffAtFirstAndOnAtLast(t *testing.T) {
	oldest, latest := reflect.ValueOf(*rulesOf(message.OldestFormat)), reflect.ValueOf(*rulesOf(message.LatestFormat))
	for field, value := range latest.Fields() {
		if before := oldest.FieldByIndex(field.Index); before.Bool() || !value.Bool() {
			t.Errorf("%s is %v in the oldest format and %v in the latest, want false and true", field.Name, before.Bool(), value.Bool())
		}
	}
}
