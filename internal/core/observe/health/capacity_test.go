package health

import (
	"strings"
	"testing"

	"dmalloc/message"
)

func TestNearlyFullCompanies(t *testing.T) {
	const MiB = 1 << 20
	type use struct{ used, room uint64 } // of 1000 MiB
	for name, c := range map[string]struct {
		companies        map[message.CompanyID]use
		verdict, warning string
	}{
		"below the threshold": {companies: map[message.CompanyID]use{1: {899 * MiB, 101 * MiB}}},
		"at the threshold": {map[message.CompanyID]use{2: {900 * MiB, 100 * MiB}},
			"; company 2 is nearly full; 1 warning", "company 2 is nearly full (100 MiB left of 1000 MiB)"},
		"every page is partly used": {map[message.CompanyID]use{3: {4 * MiB, 4080}},
			"; company 3 is nearly full; 1 warning", "company 3 is nearly full ("},
		"several": {map[message.CompanyID]use{1: {950 * MiB, 50 * MiB}, 4: {990 * MiB, 10 * MiB}},
			"; 2 companies are nearly full; 1 warning", "2 companies are nearly full (company 4 has 10 MiB left of 1000 MiB)"},
	} {
		t.Run(name, func(t *testing.T) {
			v := healthyView(5)
			v.Directory.Settings.ReplaceAfter = -1 // replacement has its own warnings
			for _, s := range v.Statuses {
				for i := range s.Replicas {
					r := &s.Replicas[i]
					r.Capacity, r.Used, r.Room = 1000*MiB, c.companies[r.Company].used, c.companies[r.Company].room
				}
			}
			r := Evaluate(v)
			warnings := strings.Join(r.Warnings, "\n")
			if r.State != Healthy || !strings.HasSuffix(r.Verdict, "all replicas available"+c.verdict) || !strings.HasPrefix(warnings, c.warning) || (warnings == "") != (c.warning == "") {
				t.Errorf("verdict %q, warnings %q", r.Verdict, warnings)
			}
		})
	}
}
