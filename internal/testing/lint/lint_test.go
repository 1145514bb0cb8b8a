package lint

import (
	"os"
	"strings"
	"testing"
	"testing/fstest"
)

func TestRepository(t *testing.T) {
	all, err := read(os.DirFS("../../.."))
	if err != nil {
		t.Fatal(err)
	}
	if len(all) == 0 {
		t.Fatal("no Go file was found; the test must run in internal/testing/lint")
	}
	for _, r := range rules() {
		for _, complaint := range r.check(all) {
			t.Errorf("%s: %s", r.name, complaint)
		}
	}
}

// tree makes a source tree of paths and texts.
func tree(files map[string]string) fstest.MapFS {
	m := fstest.MapFS{}
	for name, text := range files {
		m[name] = &fstest.MapFile{Data: []byte(text)}
	}
	return m
}

// validTree is a tree that no rule complains about.
func validTree() map[string]string {
	return map[string]string{
		"message/doc.go":                           "// Package message is said.\npackage message\n",
		"message/code.go":                          "package message\nimport \"time\"\nconst Second = time.Second\nfunc f(time clock) { time.Now() }\ntype clock struct{}\nfunc (clock) Now() {}\n",
		"message/code_test.go":                     "package message\nimport (\n\"dmalloc/client\"\n\"os\"\n\"sync\"\n_ \"github.com/lni/dragonboat/v4\"\n)\nfunc g() { go client.Run(os.Args, sync.Mutex{}) }\n",
		"message/testdata/x.go":                    "not Go at all",
		"internal/core/company/doc.go":             "// Package company applies.\npackage company\nimport \"dmalloc/message\"\n",
		"internal/server/company/owner/doc.go":     "// Package owner owns.\npackage owner\nimport (\n_ \"dmalloc/internal/core/company\"\n_ \"dmalloc/internal/server/company/owner/log\"\n_ \"github.com/lni/dragonboat/v4\"\n)\n",
		"internal/server/company/owner/log/doc.go": "// Package log keeps.\npackage log\nimport _ \"github.com/lni/dragonboat/v4/config\"\n",
		"client/names.go":                          "package client\nimport \"dmalloc/internal/core/cluster/ring\"\ntype Move = ring.Move\nfunc F(*Move, ring.Move) { f(ring.Plan{}) }\nfunc f(ring.Plan) {}\ntype t struct{}\nfunc (t) F(ring.Plan) {}\n",
		"client/doc.go":                            "// Package client calls.\npackage client\n",
		"node/host.go":                             "package node\ntype Node struct{}\ntype host struct{ n *Node }\ntype row struct {\nNode message.Node\ndo func(*Node)\n}\n",
		"certs/doc.go":                             "// Package certs certifies.\npackage certs\n",
		"repl/doc.go":                              "// Package repl reads.\npackage repl\n",
		"repl/features/doc.go":                     "// Package features lists.\npackage features\nimport _ \"dmalloc/repl/tables\"\n",
		"internal/server/web/doc.go":               "// Package web serves.\npackage web\n",
		"node/doc.go":                              "// Package node runs.\n//\n//\tNODE1  It runs.\npackage node\nimport (\n\"sync\"\n_ \"dmalloc/internal/server/company/owner\"\n)\nfunc f() { go f() }\nvar mu sync.Mutex\n",
		"cmd/dmalloc/main.go":                      "// Command dmalloc starts it.\npackage main\nimport _ \"dmalloc/node\"\n",
		"internal/testing/lint/doc.go":             "// Package lint judges.\npackage lint\n",
		".git/hook.go":                             "not Go either",
		"other/go.mod":                             "module other\n",
		"other/util/util.go":                       "package util\n",
		"internal/server/company/sqlview/doc.go":   "// Package sqlview shows.\npackage sqlview\nimport _ \"github.com/mattn/go-sqlite3\"\n",
		"dotgen/doc.go":                            "// Package dotgen draws.\npackage dotgen\nimport _ \"github.com/emicklei/dot\"\n",
		"election/doc.go":                          "// Package election remembers.\npackage election\nimport \"time\"\nvar at = time.UnixMilli(0).UTC()\n",
		"internal/testing/lint/x_test.go":          "package lint\nimport _ \"dmalloc/client\"\n",
		"internal/daemon/doc.go":                   "// Package daemon hosts.\npackage daemon\nimport _ \"dmalloc/node\"\n",
		"internal/integration/x_test.go":           "package integration_test\nimport _ \"dmalloc/internal/daemon\"\n",

		"internal/server/web/features/doc.go": "// Package features lists.\npackage features\nimport _ \"dmalloc/internal/server/web/tables\"\n",
	}
}

// Each rule complains about what breaks it, and only that rule.
func TestRulesFire(t *testing.T) {
	for _, broken := range []struct {
		rule, path, text string
		says             string
	}{
		{"imports", "message/x.go", "package message\nimport _ \"dmalloc/internal/core/company\"\n", "message/x.go: imports dmalloc/internal/core/company, which is not further in"},
		{"imports", "node/x.go", "//go:build planted\n\npackage node\nimport _ \"dmalloc/cmd/dmalloc\"\n", "not further in"},
		{"imports", "internal/core/company/x.go", "package company\nimport _ \"dmalloc/internal/transport\"\n", "not further in"},
		{"imports", "internal/server/web/x.go", "package web\nimport _ \"dmalloc/internal/lab/drill\"\n", "not further in"},
		{"imports", "repl/x.go", "package repl\nimport _ \"dmalloc/node\"\n", "not further in"},
		{"imports", "internal/core/company/x.go", "package company\nimport _ \"dmalloc/nowhere\"\n", "not further in"},
		{"imports", "internal/testing/lint/x.go", "package lint\nimport _ \"dmalloc/message\"\n", "not further in"},
		{"imports", "attic/doc.go", "// Package attic is new.\npackage attic\n", "the package attic belongs to no group"},
		{"aliases", "client/x.go", "package client\nimport \"dmalloc/internal/core/cluster/ring\"\nfunc F() ring.Change { panic(0) }\n", "names dmalloc/internal/core/cluster/ring.Change"},
		{"aliases", "client/x.go", "package client\nimport r \"dmalloc/internal/core/cluster/ring\"\ntype T struct { C []r.Change; d r.Plan }\n", "names dmalloc/internal/core/cluster/ring.Change"},
		{"aliases", "client/tables/doc.go", "// Package tables stores.\npackage tables\nimport \"dmalloc/internal/core/cluster/ring\"\ntype Config struct{ P ring.Plan }\ntype Row struct{ C ring.Change }\n", "ring.Change"},
		{"aliases", "certs/x.go", "package certs\nimport \"dmalloc/internal/core/cluster/ring\"\ntype T struct{}\nfunc (*T) F(ring.Change) {}\n", "names dmalloc/internal/core/cluster/ring.Change"},
		{"labels", "node/doc.go", "// Package node runs.\n//\n//\tN1  It runs.\npackage node\n", "the invariant N1 is not named after its package; call it NODE1"},
		{"labels", "internal/server/node/doc.go", "// Package node runs, too.\n//\n//\tNODE1  It runs.\npackage node\n", "has an invariant NODE1, too"},
		{"pure", "internal/core/company/x.go", "package company\nfunc f() { go f() }\n", "go statement"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"os\"\n", "imports os"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"os/exec\"\n", "imports os/exec"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"net\"\n", "imports net"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"sync/atomic\"\n", "imports sync/atomic"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"math/rand/v2\"\n", "imports math/rand/v2"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"crypto/rand\"\n", "imports crypto/rand"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"context\"\n", "imports context"},
		{"pure", "internal/core/company/x.go", "package company\nimport _ \"log/slog\"\n", "imports log/slog"},
		{"pure", "internal/core/company/x.go", "package company\nimport \"net/http\"\nconst OK = http.StatusOK\n", "imports net/http"},
		{"pure", "internal/core/company/x.go", "package company\nimport \"time\"\nvar now = time.Now\n", "uses time.Now"},
		{"pure", "internal/core/company/x.go", "package company\nimport clock \"time\"\nfunc f() { clock.Sleep(1) }\n", "uses time.Sleep"},
		{"pure", "internal/core/company/x.go", "package company\nimport . \"time\"\nvar now = Now()\n", "uses time.."},
		{"pure", "internal/core/company/span/doc.go", "// Package span keeps.\npackage span\nimport _ \"sync\"\n", "internal/core/company/span is pure"},
		{"pure", "internal/core/leases/cache/doc.go", "// Package cache keeps.\npackage cache\nimport _ \"sync\"\nfunc f() { go f() }\n", "go statement"},
		{"pure", "internal/core/leases/cache/doc.go", "// Package cache keeps.\npackage cache\nimport (\n\"sync\"\n\"time\"\n)\nvar now, mu = time.Now, sync.Mutex{}\n", "uses time.Now"},
		{"pure", "internal/core/cluster/directory/doc.go", "// Package directory knows.\npackage directory\nimport _ \"os\"\n", "internal/core/cluster/directory is pure"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/lni/dragonboat/v4/config\"\n", "only internal/server/company/owner may import"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/mattn/go-sqlite3\"\n", "internal/server/company/sqlview"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/chzyer/readline\"\n", "repl"},
		{"heavy", "node/x.go", "package node\nimport _ \"charm.land/bubbletea/v2\"\n", "repl"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/olekukonko/tablewriter/tw\"\n", "repl"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/emicklei/dot\"\n", "dotgen"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/hashicorp/memberlist\"\n", "internal/server/cluster/member"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/tetratelabs/wazero\"\n", "internal/server/programs/job"},
		{"heavy", "node/x.go", "package node\nimport _ \"github.com/spf13/cobra\"\n", "only cmd may"},
		{"heavy", "node/x.go", "package node\nimport _ \"google.golang.org/grpc/codes\"\n", "only cmd/dmalloc-bench may import"},
		{"heavy", "node/x.go", "package node\nimport _ \"google.golang.org/protobuf/proto\"\n", "only cmd/dmalloc-bench may import"},
		{"heavy", "internal/core/tables/slots/doc.go", "// Package slots places.\npackage slots\nimport _ \"github.com/fxamacker/cbor/v2\"\n", "only internal/core/tables may import"},
		{"comment", "internal/server/programs/job/job.go", "// Package job is not in doc.go.\npackage job\n", "internal/server/programs/job: no package comment in doc.go"},
		{"comment", "client/doc.go", "// Something else.\npackage client\n", "client: no package comment"},
		{"comment", "client/doc.go", "//go:build linux\n\npackage client\n", "client: no package comment"},
		{"comment", "cmd/dmalloc/main.go", "package main\n", "cmd/dmalloc: no package comment"},
		{"name", "node/util/doc.go", "// Package util has everything.\npackage util\n", "package util says nothing"},
		{"name", "node/x_test.go", "package utils_test\n", "package utils says nothing"},
		{"node", "node/x.go", "package node\ntype cache struct{ n *Node }\n", "cache holds the whole Node"},
		{"node", "node/x.go", "package node\ntype cache struct{ host }\n", "cache holds the whole Node"},
		{"tests", "client/x_test.go", "package client_test\nimport _ \"dmalloc/node\"\n", "move the tests to internal/integration"},
		{"routes", "internal/server/web/locks/doc.go", "// Package locks locks.\npackage locks\nimport _ \"dmalloc/internal/server/web/tables\"\n", "imports the feature"},
		{"shell", "repl/locks/doc.go", "// Package locks locks.\npackage locks\nimport _ \"dmalloc/repl/tables\"\n", "imports the feature"},
		{"tests", "repl/x_test.go", "package repl\nimport _ \"dmalloc/internal/daemon\"\n", "the test binary of repl contains a node"},
		{"node", "node/x.go", "package node\ntype cache Node\n", "cache holds the whole Node"},
	} {
		files := validTree()
		files[broken.path] = broken.text
		all, err := read(tree(files))
		if err != nil {
			t.Fatal(err)
		}
		for _, r := range rules() {
			got := strings.Join(r.check(all), "\n")
			if (r.name == broken.rule) != (got != "") || r.name == broken.rule && !strings.Contains(got, broken.says) {
				t.Errorf("%s with %q: %s says %q; want %s to say %q", broken.path, broken.text, r.name, got, broken.rule, broken.says)
			}
		}
	}
}

func TestValidTree(t *testing.T) {
	all, err := read(tree(validTree()))
	if err != nil {
		t.Fatal(err)
	}
	if len(all) != len(validTree())-4 {
		t.Errorf("%d of %d files were read; 4 are not to be looked at", len(all), len(validTree()))
	}
	for _, r := range rules() {
		for _, complaint := range r.check(all) {
			t.Errorf("%s: %s", r.name, complaint)
		}
	}
	if _, err := read(tree(map[string]string{"node/x.go": "package"})); err == nil {
		t.Error("a file that does not parse is not reported")
	}
}
