//go:build long

package launcher

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"testing"

	"dmalloc/message"
)

func TestPersistentCluster(t *testing.T) {
	setUpProcesses(t)
	data := filepath.Join(t.TempDir(), "a", "data")
	if _, found, err := StoredSettings(data); found || err != nil {
		t.Errorf("Kept of nothing: %v, %v", found, err)
	}
	made := Config{Nodes: 3, Replicas: 1, Companies: 7, Memory: 1 << 20, Data: data, Topology: []message.Edge{{A: 0, B: 1}, {A: 1, B: 2}}}
	l := start(t, made)
	_, err := Start(testContext(t), Config{Data: data})
	wantError(t, err, message.InvalidArgument, data, "process id "+strconv.Itoa(os.Getpid()))
	cluster := l.Settings().Cluster
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		config Config
		words  []string
	}{
		{Config{Nodes: 5}, []string{data, "3 nodes", "5 were requested", "-n 3"}},
		{Config{Companies: 3}, []string{"companies 7", "changed to 3"}},
		{Config{Tick: 50}, []string{"tick 30"}},
		{Config{Election: 50}, []string{"election ticks 10"}},
		{Config{Heartbeat: 9}, []string{"9"}},
		{Config{LogShards: 16}, []string{"16"}},
		{Config{Executors: 16}, []string{"16"}},
		{Config{Topology: []message.Edge{{A: 0, B: 2}, {A: 1, B: 2}}}, []string{"network"}},
		{Config{Hosts: []Host{{"localhost", 1, 0, ""}, {"b.example", 2, 0, ""}}, RemoteShell: "false"}, []string{"node 1", "host localhost", "on b.example", ""}},
	} {
		c.config.Data = data
		_, err := Start(testContext(t), c.config)
		wantError(t, err, message.InvalidArgument, c.words...)
	}
	if s, found, err := StoredSettings(data); !found || err != nil || s.Nodes != 3 {
		t.Errorf("%+v, %v, %v", s, found, err)
	}
	made.Acks = "all" // which may change
	l = start(t, made)
	if s := l.Settings(); s.Cluster != cluster || s.Replicas != 1 || s.Companies != 7 || len(s.Topology) != 2 || s.Acks != "all" {
		t.Errorf("%+v", s)
	}
	if s, _, err := StoredSettings(data); err != nil || s.Acks != "all" {
		t.Errorf("%+v, %v", s, err)
	}
}

func TestDamagedDirectory(t *testing.T) {
	setUpProcesses(t)
	data := filepath.Join(t.TempDir(), "data")
	if err := start(t, Config{Nodes: 2, Data: data}).Close(); err != nil {
		t.Fatal(err)
	}
	was, next := fmt.Sprintf(`"version": %d`, message.LatestFormat), fmt.Sprintf(`"version": %d`, message.LatestFormat+1)
	editClusterFile(t, data, was, next)
	_, err := Start(testContext(t), Config{Data: data})
	wantError(t, err, message.InvalidArgument, fmt.Sprintf("format %d", message.LatestFormat+1), fmt.Sprintf("formats %d to %d", message.OldestFormat, message.LatestFormat))
	editClusterFile(t, data, next, was)
	removeCopies(t, data)
	for _, c := range []struct {
		old, new string
		code     message.Code
		words    []string
	}{
		{was, `"version": 2`, message.InvalidArgument, []string{"format 2"}},
		{`{`, `[`, message.Corrupt, []string{clusterFile, "is corrupt"}},
		{`"nodes": 2`, `"nodes": 3`, message.Corrupt, []string{"is corrupt", "3 nodes, 2 hosts"}},
		{`"nodes": 2`, `"nodes": -1`, message.Corrupt, []string{"is corrupt"}},
		{`"formed"`, `"fromed"`, message.Corrupt, []string{"fromed"}},
		{`"formed"`, `"lost": [9], "formed"`, message.Corrupt, []string{"node 9 does not exist"}},
	} {
		editClusterFile(t, data, c.old, c.new)
		_, err := Start(testContext(t), Config{Data: data})
		wantError(t, err, c.code, c.words...)
		editClusterFile(t, data, c.new, c.old)
	}
	if err := os.Rename(filepath.Join(data, clusterFile), filepath.Join(data, "kept")); err != nil {
		t.Fatal(err)
	}
	_, err = Start(testContext(t), Config{Data: data})
	wantError(t, err, message.InvalidArgument, `"kept"`, "empty directory")
	if err := os.Rename(filepath.Join(data, "kept"), filepath.Join(t.TempDir(), "kept")); err != nil {
		t.Fatal(err)
	}
	_, err = Start(testContext(t), Config{Data: data})
	wantError(t, err, message.Corrupt, "node-0", clusterFile)
}

func TestDamagedNodesStayDead(t *testing.T) {
	setUpProcesses(t)
	data := filepath.Join(t.TempDir(), "data")
	if err := start(t, Config{Nodes: 4, Data: data}).Close(); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(data, "node-1", "corrupt"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := os.RemoveAll(filepath.Join(data, "node-2")); err != nil {
		t.Fatal(err)
	}
	var notices []string
	l := start(t, Config{Data: data, Notice: func(s string) { notices = append(notices, s) }})
	for id, want := range []string{Alive, Dead, Dead, Alive} {
		if s := state(l, id); s.State != want {
			t.Errorf("%+v; want %s", s, want)
		}
	}
	if len(notices) != 2 {
		t.Errorf("notices %q", notices)
	}
	wantError(t, l.Revive(testContext(t), 2, false, nil), message.Corrupt, "are missing", "--wipe")
	for id := range message.NodeID(2) {
		if err := l.Revive(testContext(t), id+1, true, nil); err != nil {
			t.Error(err)
		}
	}
	if err := l.Close(); err != nil {
		t.Fatal(err)
	}
	for id := range 4 {
		if err := os.WriteFile(filepath.Join(data, "node-"+strconv.Itoa(id), "corrupt"), nil, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	_, err := Start(testContext(t), Config{Data: data})
	wantError(t, err, message.Corrupt, "no node could be started")
}
