package launcher

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"testing"
)

func state(l *Launcher, id int) State { return l.States()[id] }

// nodeConfig returns the configuration that a node received at its latest start.
func nodeConfig(t *testing.T, dir string) (c NodeConfig) {
	t.Helper()
	b, err := os.ReadFile(filepath.Join(dir, "config.json"))
	if err == nil {
		err = json.Unmarshal(b, &c)
	}
	if err != nil {
		t.Fatal(err)
	}
	return c
}

func peersOf(dir string) (p Peers) {
	b, _ := os.ReadFile(filepath.Join(dir, "peers.json"))
	_ = json.Unmarshal(b, &p)
	return p
}

func containsInOrder(all, want []string) bool {
	for _, s := range all {
		if len(want) > 0 && s == want[0] {
			want = want[1:]
		}
	}
	return len(want) == 0
}

// freePorts finds n consecutive free ports below the ephemeral range, from which the kernel could assign them to others.
func freePorts(t *testing.T, n int) int {
	t.Helper()
	for port := 20000 + os.Getpid()%500*20; port < 32000; port += n {
		free := true
		for i := range n {
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port+i))
			if err != nil {
				free = false
				break
			}
			defer l.Close()
		}
		if free {
			return port
		}
	}
	t.Fatal("no free ports")
	return 0
}

func agentPid(l *Launcher) int {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.agents[localHost].cmd.Process.Pid
}
