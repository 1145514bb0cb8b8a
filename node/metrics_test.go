package node_test

import (
	"encoding/json"
	"net/http/httptest"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"dmalloc/internal/server/observe/metrics"
	"dmalloc/internal/server/web"
	"dmalloc/internal/testing/testcluster"
	"dmalloc/message"
	"dmalloc/node"
)

// scrape returns the Prometheus metrics of a node that has served some requests.
func scrape(t *testing.T) string {
	n := testcluster.New(t, 2, testcluster.ReplaceAfter(time.Minute)).Any() // two nodes, so that the failure detector has a peer
	if _, err := n.Heap().Malloc(t.Context(), 100); err != nil {
		t.Fatal(err)
	}
	s, err := web.New(web.Config{Heap: node.WebHeap(n.Heap()), Metrics: n.AddMetrics})
	if err != nil {
		t.Fatal(err)
	}
	defer s.Close(t.Context())
	w := httptest.NewRecorder()
	for _, path := range []string{"/v1", "/metrics"} { // the first is a request to count
		w = httptest.NewRecorder()
		s.ServeHTTP(w, httptest.NewRequest("GET", "http://127.0.0.1"+path, nil))
	}
	return w.Body.String()
}

// Each metric family appears once, with a type and an explicit help text. Its samples are contiguous and unique.
func TestMetricsAreInFamilies(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		families, samples, family, kind := map[string]bool{}, map[string]bool{}, "", ""
		for line := range strings.Lines(scrape(t)) {
			line = strings.TrimSuffix(line, "\n")
			if text, ok := strings.CutPrefix(line, "# HELP "); ok {
				name, text, _ := strings.Cut(text, " ")
				if families[name] {
					t.Errorf("%s is there twice", name)
				}
				families[name], family, kind = true, name, ""
				if text == "" {
					t.Errorf("%s has no help: write it into internal/server/observe/metrics/help.go", name)
				}
				continue
			}
			if text, ok := strings.CutPrefix(line, "# TYPE "+family+" "); ok && kind == "" {
				kind = text
				continue
			}
			name := line[:strings.IndexAny(line, "{ ")]
			sample := line[:strings.LastIndex(line, " ")]
			if samples[sample] {
				t.Errorf("%s is there twice", sample)
			}
			samples[sample] = true
			own := []string{family}
			if kind == "histogram" {
				own = []string{family + "_bucket", family + "_sum", family + "_count"}
			} else if kind == "summary" {
				own = []string{family, family + "_sum", family + "_count"}
			}
			if kind == "" || !slices.Contains(own, name) {
				t.Errorf("%s is listed in the family %s, a %s", sample, family, kind)
			}
			if kind == "gauge" && strings.HasSuffix(family, "_total") || kind == "counter" && !strings.HasSuffix(family, "_total") {
				t.Errorf("%s is a %s", family, kind)
			}
		}
		if len(families) < 50 {
			t.Errorf("only %d families", len(families))
		}
	})
}

// An alert can name a company whose owners are all down only if the other nodes have a series for it.
func TestEveryNodeReportsEveryCompany(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		n := testcluster.New(t, 4).Any() // with three replicas, so it does not own every company
		var served strings.Builder
		n.WriteMetrics(&served)

		d, err := n.Heap().Directory(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		companies := len(d.Companies)
		if owned := len(n.Status().Replicas); owned == companies {
			t.Fatalf("the node owns all %d companies, want fewer", owned)
		}
		if got := strings.Count(served.String(), "\ndmalloc_company_leads{"); got != companies {
			t.Errorf("dmalloc_company_leads has %d series, want one for each of %d companies", got, companies)
		}
	})
}

// dashboard has the fields that Grafana needs to import a dashboard.
type dashboard struct {
	Title         string
	SchemaVersion int
	Templating    struct {
		List []struct {
			Name, Type string
			Query      json.RawMessage
		}
	}
	Panels []struct {
		ID         int
		Type       string
		Title      string
		Datasource struct{ UID string }
		Targets    []struct{ Expr string }
	}
}

// Grafana can import the dashboard, and a node serves every metric that it uses.
func TestGrafanaDashboard(t *testing.T) {
	testcluster.Run(t, func(t *testing.T) {
		file, err := os.ReadFile("../docs/grafana.json")
		if err != nil {
			t.Fatal(err)
		}
		var board dashboard
		if err := json.Unmarshal(file, &board); err != nil {
			t.Fatal(err)
		}
		source, queries := "", []string{}
		for _, v := range board.Templating.List {
			if v.Type == "datasource" && string(v.Query) == `"prometheus"` {
				source = "${" + v.Name + "}"
			} else {
				queries = append(queries, string(v.Query))
			}
		}
		if board.Title == "" || board.SchemaVersion == 0 || source == "" {
			t.Errorf("the dashboard has the title %q, schema version %d and the data source %q", board.Title, board.SchemaVersion, source)
		}
		ids := map[int]bool{}
		for _, p := range board.Panels {
			if p.ID == 0 || ids[p.ID] || p.Title == "" {
				t.Errorf("the panel %q has the id %d; want a title and a unique id", p.Title, p.ID)
			}
			ids[p.ID] = true
			if p.Type == "row" {
				continue
			}
			if p.Datasource.UID != source || len(p.Targets) == 0 {
				t.Errorf("the panel %q has the data source %q and %d queries; want %q and at least one", p.Title, p.Datasource.UID, len(p.Targets), source)
			}
			for _, q := range p.Targets {
				queries = append(queries, q.Expr)
			}
		}
		served, named := scrape(t), map[string]bool{}
		for _, q := range queries {
			names := regexp.MustCompile(`\b(dmalloc|go|process)_\w+`).FindAllString(q, -1)
			if len(names) == 0 {
				t.Errorf("%s names no metric", q)
			}
			for _, name := range names {
				named[name] = true
			}
		}
		for name := range named {
			if !strings.Contains(served, "\n"+name+" ") && !strings.Contains(served, "\n"+name+"{") {
				t.Errorf("the dashboard uses %s, which a node does not serve", name)
			}
		}
	})
}

// The tests of the alerts feed them invented series, so this checks that nodes export those metrics, and have those operations.
func TestAlertsUseRealMetrics(t *testing.T) {
	rules, err := os.ReadFile("../docs/alerts.yaml")
	if err != nil {
		t.Fatal(err)
	}
	testcluster.Run(t, func(t *testing.T) {
		served := scrape(t)
		for _, name := range regexp.MustCompile(`dmalloc_\w+`).FindAllString(string(rules), -1) {
			optional := metrics.Help[name] != "" && (strings.Contains(name, "_certificate_") || name == "dmalloc_backup_last_success_seconds")
			if !optional && !strings.Contains(served, "\n"+name+" ") && !strings.Contains(served, "\n"+name+"{") {
				t.Errorf("an alert uses %s, which a node does not serve", name)
			}
		}
	})
	var writes []string
	for op := message.NONE; op.Valid(); op++ {
		if s := op.Spec(); s.Target == message.ToCompany && s.Receipt || slices.Contains([]message.Op{message.BATCH, message.PREPARE, message.COMMITPREPARED, message.REGPUT}, op) {
			writes = append(writes, op.String())
		}
	}
	slices.Sort(writes)
	if want := `op=~"` + strings.Join(writes, "|") + `"`; !strings.Contains(string(rules), want) {
		t.Errorf("the alert on slow writes must select %s", want)
	}
}
