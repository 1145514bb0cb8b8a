//go:build long

package launcher

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"dmalloc/message"
)

func TestRenamedHosts(t *testing.T) {
	setUpProcesses(t)
	root := t.TempDir()
	data, agent := filepath.Join(root, "data"), filepath.Join(root, "agent")
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	// Simulate a separate disk per host: the remote shell rewrites the data directory in the launcher's requests.
	script := fmt.Sprintf("#!/bin/sh\nhost=$1; shift\n[ -d %[1]s/$host ] || exit 255\nsed -u \"s,%[2]s,%[1]s/$host,\" | \"$@\"\n", root, data)
	must(os.WriteFile(agent, []byte(script), 0o700))
	binary, err := os.Executable()
	must(err)
	config := func(names string) Config {
		c := Config{Nodes: 3, Data: data, RemoteShell: agent, RemoteBinary: binary, Bind: func(string) string { return "127.0.0.1" }}
		for name := range strings.FieldsSeq(names) {
			c.Hosts = append(c.Hosts, Host{name, 1, 0, ""})
		}
		return c
	}
	rename := func(from, to string) { must(os.Rename(filepath.Join(root, from), filepath.Join(root, to))) }
	starts := func(names, want string) {
		t.Helper()
		c := config(names)
		c.Nodes = 0
		l := start(t, c)
		var got []string
		for _, s := range l.States() {
			got = append(got, s.Host+":"+s.State)
		}
		if strings.Join(got, " ") != want || strings.Join(l.Hosts(), " ") != "h-a h-b h-c" {
			t.Errorf("with %s: %v, created on %v", names, got, l.Hosts())
		}
		must(l.Close())
	}
	fails := func(names, text string) {
		t.Helper()
		c := config(names)
		c.Nodes = 0
		_, err := Start(testContext(t), c)
		wantError(t, err, message.InvalidArgument, text)
	}
	for _, host := range strings.Fields("h-a h-b h-c h-d empty-1 empty-2") {
		must(os.Mkdir(filepath.Join(root, host), 0o700))
	}
	l := start(t, config("h-a h-b h-c"))
	must(l.Close())
	// Two nodes were added: one beside node 1, and one on a host of its own.
	l.state.Added = []addedNode{{ID: 3, Host: "h-b", Formed: true}, {ID: 4, Host: "h-d", Formed: true}}
	must(l.store.save(&l.state))
	for _, dir := range []string{"h-b/node-3", "h-d/node-4"} {
		must(os.Mkdir(filepath.Join(root, dir), 0o700))
		must(os.WriteFile(filepath.Join(root, dir, "file"), nil, 0o600))
	}

	rename("h-b", "h-x")
	rename("h-d", "h-y")
	starts("h-a h-x h-c h-y", "h-a:alive h-x:alive h-c:alive h-x:alive h-y:alive")
	var c NodeConfig
	b, err := os.ReadFile(filepath.Join(root, "h-x/node-1/config.json"))
	must(err)
	if must(json.Unmarshal(b, &c)); c.Host != "h-x" || c.Hosts[1] != "h-b" {
		t.Errorf("node 1 was told host %s of %v", c.Host, c.Hosts)
	}

	fails("h-x h-a h-c", "the files of node 0 are on host h-a")
	fails("h-a empty-1 empty-2", "node 1 was created on host h-b")
	fails("", "node 0 was created on host h-a")
	fails("h-a off-1 off-2", "its files cannot be checked")

	// A host that is down does not stop the start, even if it has a new name, or only an added node.
	rename("h-x", "off-x")
	rename("h-y", "off-y")
	starts("h-a h-x h-c", "h-a:alive h-x:dead h-c:alive h-x:dead h-y:dead")
	rename("off-x", "h-x")
	rename("off-y", "h-y")

	rename("h-x", "h-z")
	starts("h-a h-z empty-1", "h-a:alive h-z:alive empty-1:dead h-z:alive h-y:alive")
}
